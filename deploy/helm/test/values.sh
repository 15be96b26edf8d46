# shellcheck shell=bash
# The steps that install nothing: `helm lint`, and good and bad values against the API server.

# Arguments of --set for the alternatives that docs/kubernetes.md names outside its examples.
GOOD_VALUES=(
  replicas=1 replicas=4 replicas=9
  'spread.machines=none,spread.zones=none'
  'service.type=LoadBalancer,service.annotations.a=b,serviceAccount.create=false,serviceAccount.name=default'
  'recovery.pod=twinfeed-1,recovery.confirm=true,commonLabels.team=feeds'
  'networkPolicy.enabled=false,podDisruptionBudget.enabled=false'
  'export.claimName=dataset,export.names={a,b}'
  'fullnameOverride=a-name-of-fifty-characters-which-is-the-most-there,connectors.a.connector\.class=a'
  "image.digest=sha256:$(printf '%064d' 0),image.pullPolicy=Always,image.pullSecrets={registry}"
  'podLabels.team=feeds,podAnnotations.team=feeds,serviceAccount.annotations.role=feeds,nodeSelector.pool=feeds'
  'tolerations[0].operator=Exists,priorityClassName=system-cluster-critical,extraEnv[0].name=AWS_REGION,extraEnv[0].value=eu-west-1'
  'extraVolumes[0].name=in,extraVolumes[0].configMap.name=in,extraVolumeMounts[0].name=in,extraVolumeMounts[0].mountPath=/in'
)
BAD_VALUES=(
  kafka.bootstrap=no-port kafka.bootstrap=kafka://kafka:9092 kafka.properties.sasl.mechanism=PLAIN
  replicas=0 replicas=2 replicas=10 replicas=three replica=3
  tls.source=none tls.source=secret tls.source=certManager tls.secretName=ignored tls.issuerRef.name=ignored
  config.cluster.members=a config.listen.allow_unprotected=true config.tls.internal=off config.access.root_token=a config.limit.a=1
  config.feeds.port=443 config.cluster.hearbeat=1s affinity.nodeAfinity.a=b service.type=ExternalName backup.keep=0 export.claim=a
  connectors.a.name=a connectors.a=a 'secrets.files={Not_A_Name}' 'networkPolicy.adminFrom[0].pods=a'
  image.pullPolicy=Sometimes image.digest=latest persistence.size=8GB resources.requests.memory=lots
  rollout.readinessPath=/livez rollout.terminationGracePeriodSeconds=5 spread.zones=yes fullnameOverride=Twinfeed
)
# The resources of operators that do not run here. Their stand-ins accept any `spec`.
CUSTOM_RESOURCES=(Certificate.cert-manager.io ServiceMonitor.monitoring.coreos.com PrometheusRule.monitoring.coreos.com)

render() { helm template twinfeed "$CHART" --set "kafka.bootstrap=$BOOTSTRAP" "$@"; }

# Writes each YAML block of the manual to a file, and prints the files' names.
documented_values() {
  awk -v prefix="$STEP/line-" '/^```/ { file = ($0 == "```yaml") ? prefix NR ".yaml" : ""; if (file) print file; next }
    file { print >file }' "$ROOT/docs/kubernetes.md"
}

step_lint() {
  local file
  helm lint --strict "$CHART" --set "kafka.bootstrap=$BOOTSTRAP"
  for file in $(documented_values); do
    helm lint --strict "$CHART" --set "kafka.bootstrap=$BOOTSTRAP" --values "$file"
  done
  helm package "$CHART" --destination "$WORK/package"
  tar -xOf "$WORK"/package/*.tgz twinfeed/files/alert-rules.yml | cmp - "$ROOT/deploy/alerts/alert-rules.yml"
  tar -xOf "$WORK"/package/*.tgz twinfeed/files/dashboard.json | cmp - "$ROOT/deploy/observability/dashboards/twinfeed.json"
}

define_custom_resources() {
  local resource
  for resource in "${CUSTOM_RESOURCES[@]}"; do
    jq -n --arg kind "${resource%%.*}" --arg group "${resource#*.}" '($kind | ascii_downcase + "s") as $plural | {
      apiVersion: "apiextensions.k8s.io/v1", kind: "CustomResourceDefinition", metadata: {name: "\($plural).\($group)"},
      spec: {$group, scope: "Namespaced", names: {$kind, $plural}, versions: [{name: "v1", served: true, storage: true,
        schema: {openAPIV3Schema: {type: "object", properties: {spec: {type: "object", "x-kubernetes-preserve-unknown-fields": true}}}}}]}}'
  done | kubectl apply -f -
  kubectl wait crd --all --for condition=Established
}

# accepts HELM_ARGUMENT...: the API server must accept the objects without a warning, and a node its configuration.
accepts() {
  render --namespace values "$@" >"$STEP/objects.yaml" &&
    kubectl create --namespace values --dry-run=server --validate=strict --warnings-as-errors -f "$STEP/objects.yaml" -o json \
      >"$WORK/objects.json" &&
    jq -r '.data["node.toml"] // empty' "$WORK/objects.json" >"$STEP/node.toml" &&
    TWINFEED_NAME=joining TWINFEED_ACCESS__ROOT_TOKEN=0123456789abcdef TWINFEED_LISTEN__ADVERTISE_INTERNAL=joining:7400 \
      TWINFEED_LISTEN__ADVERTISE_ADMIN=joining:9090 "$BINARIES/twinfeed" config check --config "$STEP/node.toml" && return
  problem "not accepted: $*"
}

step_values() {
  local file values files source together=() sources=() count
  define_custom_resources
  kubectl create namespace values
  kubectl label namespace values pod-security.kubernetes.io/{enforce,warn}=restricted
  wait_until 30 kubectl get serviceaccount default --namespace values
  mapfile -t files < <(documented_values)
  ((${#files[@]})) || abort "docs/kubernetes.md has no YAML block"

  accepts
  for file in "${files[@]}"; do
    accepts --values "$file"
    # The sources of TLS exclude each other.
    if grep -q '^tls:' "$file"; then sources+=("$file"); else together+=(--values "$file"); fi
  done
  for source in /dev/null "${sources[@]}"; do
    accepts "${together[@]}" --values "$source"
  done
  for values in "${GOOD_VALUES[@]}"; do
    accepts --set "$values"
  done
  count=$((1 + ${#files[@]} + 1 + ${#sources[@]} + ${#GOOD_VALUES[@]}))

  for values in "${BAD_VALUES[@]}"; do
    [[ $(render --set "$values" 2>&1 || true) == *"specifications of the schema"* ]] || problem "the schema does not refuse $values"
  done
  [[ $(render --set kafka.bootstrap= 2>&1 || true) == *"set kafka.bootstrap to"* ]] || problem "a missing kafka.bootstrap is not explained"
  note "tried $count good and ${#BAD_VALUES[@]} bad sets of values"
  kubectl delete namespace values --wait=false
}
