# shellcheck shell=bash
# A Kubernetes of one node, from plain processes: control plane, containerd, kubelet, kube-proxy and CoreDNS.

STATE=$WORK/kubernetes
POD_NETWORK=${HOST%.*}.0/24
NAMESPACE=feeds
# Volumes are not reused, and each install takes three.
VOLUMES=40
export KUBECONFIG=$STATE/kubeconfig

start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >"$STATE/tokens.csv"
  openssl genrsa -out "$STATE/accounts.key" 2048 2>/dev/null
  (umask 077 && cat >"$KUBECONFIG") <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$HOST:6443", certificate-authority: "$STATE/apiserver.crt"}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin, namespace: $NAMESPACE}}]
current-context: test
END
  # In memory, so that etcd does not compete with Kafka and the nodes for the disk.
  daemon etcd etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380
  daemon kube-apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$STATE" --bind-address "$HOST" \
    --advertise-address "$HOST" --service-cluster-ip-range "$SERVICE_NETWORK" --token-auth-file "$STATE/tokens.csv" \
    --authorization-mode RBAC --kubelet-preferred-address-types InternalIP --service-account-issuer test \
    --service-account-key-file "$STATE/accounts.key" --service-account-signing-key-file "$STATE/accounts.key"
  wait_until 120 kubectl get --raw /readyz &>/dev/null || give_up "the API server did not start; see kube-apiserver.log"

  local common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
  daemon kube-controller-manager kube-controller-manager "${common[@]}" --service-account-private-key-file "$STATE/accounts.key" \
    --root-ca-file "$STATE/apiserver.crt" --flex-volume-plugin-dir "$STATE/plugins" --pvclaimbinder-sync-period 2s
  daemon kube-scheduler kube-scheduler "${common[@]}"
}

start_containerd() {
  mkdir "$STATE/cni"
  cat >"$STATE/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$POD_NETWORK"}}]}
END
  cat >"$STATE/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$RUNTIME/usr/lib/cni", conf_dir = "$STATE/cni"}
END
  daemon containerd containerd --config "$STATE/containerd.toml"
}

import_images() {
  local archive
  wait_until 60 ctr version &>/dev/null || give_up "containerd did not start; see containerd.log"
  for archive in "$WORK"/images/*.tar; do
    ctr --namespace k8s.io images import "$archive" >/dev/null
  done
}

start_node() {
  cat >"$STATE/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: [$HOST]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
evictionHard: {memory.available: 100Mi}
failSwapOn: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
oomScoreAdj: 0
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: $STATE/plugins
END
  daemon kubelet kubelet --config "$STATE/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "$HOST"
  # The zeros keep kube-proxy from changing settings of the machine.
  daemon kube-proxy kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr "$POD_NETWORK" --masquerade-all \
    --oom-score-adj 0 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  # The cache times are those of a usual cluster.
  cat >"$STATE/Corefile" <<END
.:53 {
  bind $HOST
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
    ttl 30
  }
  cache 30
}
END
  daemon coredns coredns -conf "$STATE/Corefile"
}

namespace_and_volumes() {
  local number
  cat <<END
apiVersion: v1
kind: Namespace
metadata:
  name: $NAMESPACE
  labels: {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/warn: restricted}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
END
  for ((number = 0; number < VOLUMES; number++)); do
    mkdir -p "$WORK/volumes/$number"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 8Gi}
  storageClassName: local
  local: {path: "$WORK/volumes/$number"}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
  done
}

# The kubelet deletes a pod's log with the pod. A hard link keeps it.
keep_pod_logs() {
  while sleep 1; do
    cp --recursive --link --no-clobber "$WORK/log/pods/." "$WORK/pod-logs" || true
  done
}

is_schedulable() {
  kubectl get nodes -o json | jq -e '.items[0] | . != null and .spec.taints == null' && kubectl get serviceaccount default
}

start_kubernetes() {
  mkdir "$STATE"
  start_containerd
  start_control_plane
  start_node
  import_images
  namespace_and_volumes | kubectl create -f - >/dev/null
  daemon pod-logs keep_pod_logs
  wait_until 120 is_schedulable &>/dev/null || give_up "the node did not become ready; see kubelet.log"
}
