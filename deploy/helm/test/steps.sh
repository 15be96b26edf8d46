# shellcheck shell=bash
# The steps on a running release. When one ends, inside.sh applies the bounds to the traffic and the probes that it started.

under_load() {
  ensure_release
  start_traffic
  start_quorum_probes
}

# Waits until N nodes are ready voters and the stream is redundant.
settle() {
  wait_until 120 has_voters "$1" || abort "the cluster does not have exactly $1 living voters"
  kubectl rollout status statefulset/twinfeed --timeout "$TIMEOUT"
  ctl wait cluster --timeout 2m
  expect_no_restarts
}

step_install() {
  local began=$SECONDS
  install_default_release
  note "three nodes were ready after $((SECONDS - began)) s"
  under_load
  settle 3
  # The admin API must require the token.
  local status=0
  kubectl exec twinfeed-0 -- sh -c 'WSCTL_TOKEN= wsctl connector ls' || status=$?
  ((status == 6)) || problem "wsctl without a token exited with $status instead of 6"
  sleep 3
}

step_test() {
  under_load
  helm test twinfeed --logs --timeout "$TIMEOUT"
}

create_claim() {
  jq -n --arg name "$1" '{apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: {name: $name},
    spec: {accessModes: ["ReadWriteOnce"], resources: {requests: {storage: "1Gi"}}}}' | kubectl create -f -
}

has_dataset() { kubectl exec deployment/twinfeed-export -- twinfeed export "$CONNECTOR" --into /var/lib/twinfeed/dataset --verify; }

step_dataset() {
  under_load
  create_claim dataset
  upgrade_release --set export.claimName=dataset --set-json 'export.args=["--every", "10s"]' --wait
  wait_until 120 has_dataset || problem "the export has written no complete part"
  kubectl logs deployment/twinfeed-export
  upgrade_release --set export.claimName=
  kubectl delete pvc/dataset --timeout "$TIMEOUT"
}

step_rollouts() {
  local number began before
  under_load
  for ((number = 1; number <= ROLLOUTS; number++)); do
    began=$SECONDS before=$(pod_ids)
    upgrade_release --set-string "podAnnotations.rollout=$EPOCHSECONDS"
    (($(replaced_since "$before") == 3)) || abort "rollout $number did not replace all three pods"
    note "rollout $number took $((SECONDS - began)) s"
  done
  settle 3
  before=$(pod_ids)
  ! helm upgrade twinfeed "$CHART" --reuse-values --set config.cluster.heartbeat=often --timeout "$TIMEOUT" ||
    problem "an upgrade to an invalid configuration was accepted"
  (($(replaced_since "$before") == 0)) || problem "the invalid configuration restarted a pod"
  # Clears the refused upgrade from the release's status.
  upgrade_release
}

owner() { ctl connector describe "$CONNECTOR" -o json | jq -er '[.. | .owner? | strings][0]'; }

step_delete_owner() {
  local pod before
  under_load
  pod=$(owner) before=$(pod_ids)
  kubectl delete pod "$pod" --timeout "$TIMEOUT"
  wait_until 120 is_ready "$pod"
  settle 3
  (($(replaced_since "$before") == 1)) || problem "the owner's pod was not replaced"
  note "the stream moved from $pod to $(owner)"
}

# scale_to N: changes the number of replicas, and expects as many voters, pods and volumes.
scale_to() {
  local began=$SECONDS
  upgrade_release --set "replicas=$1"
  settle "$1"
  wait_until 60 has_objects pods "$1" || problem "there are not $1 pods"
  wait_until 60 has_objects pvc "$1" || problem "there are not $1 volumes"
  note "$1 voters after $((SECONDS - began)) s"
}

step_scale() {
  local before
  under_load
  before=$(pod_ids)
  scale_to 5
  # The hardest case: the nodes that go are the stream's owner and the leader.
  ctl connector failover "$CONNECTOR" --to-node twinfeed-4 || problem "the stream did not move to twinfeed-4"
  ctl cluster transfer-leader twinfeed-3 || problem "the leadership did not move to twinfeed-3"
  ctl wait cluster
  scale_to 3
  (($(replaced_since "$before") == 0)) || problem "scaling restarted a pod"
}

asks_for_removal() { [[ $(kubectl logs "$1") == *"wsctl node remove"* ]]; }

# The first pod loses its volume, because it is the one that could found a second cluster.
step_lost_volume() {
  local before
  under_load
  kubectl delete pvc/data-twinfeed-0 pod/twinfeed-0 --timeout "$TIMEOUT"
  wait_until 120 asks_for_removal twinfeed-0 || abort "the new pod does not ask for the old node's removal"
  ! kubectl wait pod/twinfeed-0 --for condition=Ready --timeout 0 || problem "the new pod is ready although it is no member"

  before=$(pod_ids)
  if helm upgrade twinfeed "$CHART" --reuse-values --set-string podAnnotations.rollout=refused --timeout "$TIMEOUT"; then
    problem "an upgrade was allowed to restart a second node"
  fi
  [[ $(kubectl logs job/twinfeed-pre-upgrade) == *"would end the quorum"* ]] || problem "the hook did not say why it refused"
  (($(replaced_since "$before") == 0)) || problem "the refused upgrade restarted a pod"

  ctl node remove twinfeed-0 --yes
  settle 3
  # Clears the refused upgrade from the release's status.
  upgrade_release
}

# Creates the Secrets of an operator who brings a CA, tokens and keys.
create_secrets() {
  local names=DNS:twinfeed.$NAMESPACE.svc node key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
  for node in twinfeed-{0,1,2}; do
    names+=,DNS:$node.$NAMESPACE.svc
  done
  openssl req -x509 "${key[@]}" -subj /CN=authority -keyout "$WORK/ca.key" -out "$WORK/ca.crt"
  openssl req -x509 "${key[@]}" -subj /CN=node -keyout "$WORK/tls.key" -out "$WORK/tls.crt" -CA "$WORK/ca.crt" -CAkey "$WORK/ca.key" \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth -addext "subjectAltName=$names"
  kubectl create secret generic own-tls --from-file="$WORK"/{ca.crt,tls.crt,tls.key}
  kubectl create secret generic own-root --from-literal "token=$(openssl rand -hex 32)"
  kubectl create secret generic own-store --from-literal "key=$(openssl rand -hex 32)"
  kubectl create secret generic feed-files --from-literal token=feed-token
  kubectl create secret generic feed-variables --from-literal FEED_PATH=b
}

# Also covers what the default values leave out: the operator's own Secrets, and a declared connector that refers to them.
step_upgrade() {
  local began before
  [[ -n $OLD_BINARIES ]] || abort "there are no binaries of $OLD_RELEASE"
  remove_release
  create_secrets
  start_feed --token feed-token
  cat >"$STEP/values.yaml" <<END
kafka: {bootstrap: "$BOOTSTRAP"}
tls: {source: secret, secretName: own-tls}
rootTokenSecret: own-root
storeKeySecret: own-store
secrets: {files: [feed-files], env: [feed-variables]}
connectors:
  $CONNECTOR:
    connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
    kafka.topic: $CONNECTOR
    websocket.url: ws://$FEED_ADDRESS/a
    twinfeed.websocket.secondary.url: ws://$FEED_ADDRESS/\${env:TWINFEED_SECRET_FEED_PATH}
    websocket.auth.token: \${file:/etc/twinfeed/secrets/feed-files/token}
    twinfeed.buffer.bytes.max: 134217728
END
  install_release --values "$STEP/values.yaml" --set-string "image.tag=$OLD_RELEASE" --set rollout.readinessPath=/readyz
  wait_for_traffic
  start_quorum_probes own-tls own-root

  began=$SECONDS before=$(pod_ids)
  upgrade_release --set image.tag= --set rollout.readinessPath=/rolloutz --wait
  (($(replaced_since "$before") == 3)) || abort "the upgrade did not replace all three pods"
  note "the upgrade from $OLD_RELEASE took $((SECONDS - began)) s"
  ctl cluster upgrade --yes
  settle 3
}

# Down to one node and back by a rollback. There is no traffic, because a single node's restart is a gap.
step_single() {
  ensure_release
  scale_to 1
  helm rollback twinfeed --wait --timeout "$TIMEOUT"
  settle 3
}
