# docs/kubernetes.md explains these values, and values.schema.json checks them. Only kafka.bootstrap is required.

kafka:
  # Comma-separated brokers, as host:port.
  bootstrap: ""
  # librdkafka properties. Give passwords as references to `secrets`.
  properties: {}

# 1, or 3 to 9. Change it with `helm upgrade`: `kubectl scale` leaves the stopped nodes as voters.
replicas: 3

image:
  repository: twinfeed
  # Default: the chart's appVersion.
  tag: ""
  # If set, it is used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Further keys of a node (docs/configuration.md), nested as in node.toml. A change restarts the pods.
config: {}

# Connector configurations by name, applied after each install and upgrade. Removing an entry does not delete its connector.
connectors: {}

# Existing Secrets for feeds, databases and Kafka. config.secrets.scopes limits them to certain connectors.
secrets:
  # Key KEY of Secret NAME becomes ${file:/etc/twinfeed/secrets/NAME/KEY}, and follows changes of the Secret.
  files: []
  # Key KEY becomes ${env:TWINFEED_SECRET_KEY}, as it was when the pod started.
  env: []

tls:
  # generated: Helm creates a CA and a certificate at the first install. secret: use `secretName`. certManager: use `issuerRef`.
  source: generated
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # The name, and optionally the kind and group, of an issuer that serves only this cluster.
  issuerRef: {}
  # With certManager: further DNS names, for clients outside Kubernetes.
  extraNames: []

# A Secret whose key `token` is the root token. Default: Helm generates one at the first install.
rootTokenSecret: ""
# A Secret whose key `key` encrypts the cluster state on the volumes. Default: no encryption.
storeKeySecret: ""
# A Secret whose key `key` encrypts backups. Default: `wsctl cluster backup` is refused.
backupKeySecret: ""

persistence:
  # Kubernetes does not let these change after the install. Add room for twinfeed.spill.bytes.max if connectors spill.
  size: 8Gi
  # Default: the cluster's default class.
  storageClass: ""

# There is no CPU limit, because a throttled node misses heartbeats. Each connector may buffer 256 MiB while Kafka is down.
resources:
  requests:
    cpu: 250m
    memory: 512Mi

rollout:
  # Path of the readiness probe. /readyz is for images without /rolloutz, and needs `minReadySeconds`.
  readinessPath: /rolloutz
  minReadySeconds: 0
  # Must exceed 10 s plus limits.shutdown_grace.
  terminationGracePeriodSeconds: 40

podDisruptionBudget:
  enabled: true

# Whether pods are kept on different machines, and spread evenly over zones: required, preferred or none.
spread:
  machines: preferred
  zones: preferred

# Restricts incoming connections only. An empty list admits the pods of the release's namespace.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the admin API and the REST API.
  adminFrom: []
  # NetworkPolicy peers that may read the metrics.
  metricsFrom: []

monitoring:
  # The `cluster` label of the metrics. Default: NAMESPACE/NAME.
  cluster: ""
  # These two need the Prometheus operator.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  rules:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

service:
  # ClusterIP, NodePort or LoadBalancer. Callers outside the namespace also need networkPolicy.adminFrom.
  type: ClusterIP
  annotations: {}

# An Ingress for the status page and the REST API, if `host` is set. The controller must use HTTPS towards the pods.
ingress:
  host: ""
  className: ""
  # A Secret with the host's certificate. Default: the controller's own.
  tlsSecret: ""
  annotations: {}

# A CronJob that writes backups to an existing PersistentVolumeClaim, if `claimName` is set. It needs backupKeySecret.
backup:
  claimName: ""
  schedule: "17 * * * *"
  # The number of backups that are kept.
  keep: 48

# A Deployment that keeps a dataset (docs/datasets.md) on an existing PersistentVolumeClaim, if `claimName` is set.
export:
  claimName: ""
  # Markets or connectors. * matches any text.
  names: ["*"]
  # Further flags of `twinfeed export`, such as ["--every", "10m"].
  args: []
  resources:
    requests: {cpu: 250m, memory: 512Mi}

# After the loss of a majority: `pod` stops all nodes and shows the plan for that pod's volume, and `confirm` carries it out.
recovery:
  pod: ""
  confirm: false

serviceAccount:
  # If false, the account must exist.
  create: true
  # Default: the prefix of all object names.
  name: ""
  # For workload identity, such as an IAM role for Amazon MSK.
  annotations: {}

# The defaults satisfy the `restricted` pod security standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every start makes the node's private files readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Prefix of all object names, and the cluster's name. Default: the release name, plus `-twinfeed` unless it contains that.
fullnameOverride: ""
# Labels of all objects and pods.
commonLabels: {}
# For the nodes. A podAntiAffinity replaces that of spread.machines.
affinity: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
