# shellcheck shell=bash
# Installs, changes and inspects the release, with the commands of docs/kubernetes.md.

PODS=app.kubernetes.io/component=node
# Longer than a rollout in which every pod waits for limits.rollout_wait.
TIMEOUT=240s

ctl() { kubectl exec twinfeed-0 -- wsctl --no-input "$@"; }

install_release() {
  helm install twinfeed "$CHART" --timeout "$TIMEOUT" --wait "$@"
}

upgrade_release() {
  helm upgrade twinfeed "$CHART" --reuse-values --timeout "$TIMEOUT" "$@" && kubectl rollout status statefulset/twinfeed --timeout "$TIMEOUT"
}

remove_release() {
  rm -f "$WORK/default-release"
  helm uninstall twinfeed --ignore-not-found --no-hooks
  kubectl delete jobs --all
  kubectl delete pods --all --grace-period 1 --timeout "$TIMEOUT"
  kubectl delete pvc,secrets --all --timeout "$TIMEOUT"
}

install_default_release() {
  remove_release
  install_release --set "kafka.bootstrap=$BOOTSTRAP"
  touch "$WORK/default-release"
}

# has_voters N: succeeds if the cluster has exactly N members, all of them voters and up.
has_voters() {
  ctl cluster members -o json | jq -e --argjson n "$1" '.items | length == $n and all(.voter and .up)'
}

# has_objects KIND N: succeeds if the nodes have exactly N objects of this kind.
has_objects() { (($(kubectl get "$1" --selector "$PODS" -o name | wc -l) == $2)); }

is_intact() {
  [[ -e $WORK/default-release ]] && has_objects pods 3 && has_objects pvc 3 && has_voters 3 &&
    helm status twinfeed -o json | jq -e '.info.status == "deployed" and (.config.replicas // 3) == 3' &&
    kubectl rollout status statefulset/twinfeed --timeout 10s
}

# Provides three healthy nodes with the default values, whatever the step before has left.
ensure_release() {
  is_intact && return
  note "installing the release"
  install_default_release
}

pod_ids() { kubectl get pods --selector "$PODS" -o jsonpath='{range .items[*]}{.metadata.uid}{"\n"}{end}' | sort; }

# replaced_since IDS: prints how many of these pods no longer exist.
replaced_since() { comm -23 <(say "$1") <(pod_ids) | wc -l; }

is_ready() { kubectl wait "pod/$1" --for condition=Ready --timeout 5s; }

expect_no_restarts() {
  local restarts
  restarts=$(kubectl get pods --selector "$PODS" -o json | jq '[.items[].status.containerStatuses[]?.restartCount] | add')
  [[ $restarts == 0 ]] || problem "containers were restarted $restarts times"
}
