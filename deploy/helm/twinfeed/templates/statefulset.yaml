{{- $name := include "twinfeed.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ if (.Values.recovery).pod }}0{{ else }}{{ .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-headless
  # No pod is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.rollout.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    # Scaling to 0 must lose nothing. retired-volumes.yaml deletes the volumes of retired nodes.
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      {{- include "twinfeed.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "twinfeed.nodeSelector" . | fromYaml) .Values.podLabels (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- $checksum := dict "checksum/config" (include "twinfeed.nodeConfig" . | sha256sum) }}
        {{- merge $checksum .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "twinfeed.pod" . | nindent 6 }}
      serviceAccountName: {{ include "twinfeed.serviceAccount" . }}
      # A Service called twinfeed-secret-… would otherwise set variables that connectors can read.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.rollout.terminationGracePeriodSeconds }}
      {{- $pods := dict "matchLabels" (include "twinfeed.nodeSelector" . | fromYaml) }}
      {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      {{- $spread := dict
        "required" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $machine))
        "preferred" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $machine))) }}
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- if and (hasKey $spread .Values.spread.machines) (not $affinity.podAntiAffinity) }}
      {{- $_ := set $affinity "podAntiAffinity" (get $spread .Values.spread.machines) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if ne .Values.spread.zones "none" }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            {{- toYaml $pods | nindent 12 }}
      {{- end }}
      containers:
        - name: twinfeed
          {{- include "twinfeed.container" . | nindent 10 }}
          args: [node, --config, /etc/twinfeed/config/node.toml]
          {{- include "twinfeed.nodeEnv" (list . "") | nindent 10 }}
          ports:
            - {name: internal, containerPort: 7400}
            - {name: admin, containerPort: 9090}
            - {name: connect, containerPort: 8083}
            - {name: metrics, containerPort: 9464}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Three failures outlast an election.
          readinessProbe:
            httpGet: {path: {{ .Values.rollout.readinessPath }}, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          {{- include "twinfeed.nodeMounts" . | nindent 10 }}
      volumes:
        {{- include "twinfeed.nodeVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
