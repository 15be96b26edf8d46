# shellcheck shell=bash
# The steps that stop every node. Each connector must return, and missing messages must lie within a reported gap.

start_traffic_with_gap() {
  # shellcheck disable=SC2034 # traffic.sh reads it.
  EXPECTS_GAP=yes
  start_traffic
}

expect_recovered() {
  settle 3
  wait_for_traffic
}

step_scale_to_zero() {
  ensure_release
  start_traffic_with_gap
  kubectl scale statefulset/twinfeed --replicas 0
  wait_until 120 has_objects pods 0 || abort "the pods did not stop"
  has_objects pvc 3 || abort "scaling to 0 deleted a volume"
  kubectl scale statefulset/twinfeed --replicas 3
  expect_recovered
}

recovery_job() { helm upgrade twinfeed "$CHART" --reuse-values --no-hooks --wait --wait-for-jobs --timeout "$TIMEOUT" "$@"; }

status_page_answers() {
  local address
  address=$(kubectl get service twinfeed-status -o jsonpath='{.spec.clusterIP}')
  curl --silent --fail --insecure --max-time 3 --output /dev/null "https://$address:8083/ui/"
}

# The two lost pods are a majority of the founders, so they could found a second cluster.
step_lost_majority() {
  ensure_release
  start_traffic_with_gap
  kubectl delete pvc/data-twinfeed-{0,2} pod/twinfeed-{0,2} --timeout "$TIMEOUT"
  kubectl wait pod/twinfeed-1 --for condition=Ready=false --timeout "$TIMEOUT"
  wait_until 60 status_page_answers || problem "the status page does not answer without a quorum"

  recovery_job --set recovery.pod=twinfeed-1
  [[ $(kubectl logs job/twinfeed-plan-1) == *"will consist of node twinfeed-1 alone"* ]] || problem "the plan was not shown"
  recovery_job --set recovery.confirm=true
  kubectl delete pvc/data-twinfeed-{0,2} --timeout "$TIMEOUT"
  recovery_job --set recovery.pod= --set recovery.confirm=false
  expect_recovered
}

run_job() {
  kubectl create job "$2" --from "cronjob/twinfeed-$1"
  kubectl wait "job/$2" --for condition=Complete --timeout "$TIMEOUT"
  kubectl logs "job/$2"
}

step_restore() {
  remove_release
  kubectl create secret generic backup-key --from-literal "key=$(openssl rand -hex 32)"
  create_claim backups
  install_release --set "kafka.bootstrap=$BOOTSTRAP,backupKeySecret=backup-key,backup.claimName=backups,backup.keep=1"
  start_traffic_with_gap
  run_job backup first
  run_job backup second

  kubectl scale statefulset/twinfeed --replicas 0
  kubectl delete pvc --selector "$PODS" --timeout "$TIMEOUT"
  kubectl scale statefulset/twinfeed --replicas 3
  settle 3
  # A scheduled backup of the empty cluster must not replace the only good one.
  run_job backup empty
  run_job restore restore
  expect_recovered
}
