{{- $name := include "twinfeed.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No pod is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.rollout.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    # A retired node cannot return with its old volume.
    whenScaled: Delete
    whenDeleted: Retain
  selector:
    matchLabels:
      {{- include "twinfeed.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "twinfeed.nodeSelector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- $checksum := dict "checksum/config" (include "twinfeed.nodeConfig" . | sha256sum) }}
        {{- merge $checksum .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "twinfeed.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # A Service called twinfeed-secret-… would otherwise set variables that connectors can read.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.rollout.terminationGracePeriodSeconds }}
      {{- $pods := dict "matchLabels" (include "twinfeed.nodeSelector" . | fromYaml) }}
      {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      {{- if eq .Values.spread.machines "required" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $machine | toYaml | nindent 12 }}
      {{- else if eq .Values.spread.machines "preferred" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $machine) | toYaml | nindent 12 }}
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
          env:
            - name: TWINFEED_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the node has no zone.
            - name: TWINFEED_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            # Below the volume's root, which the node does not own.
            - name: TWINFEED_DATA_DIR
              value: /var/lib/twinfeed/data
            - name: TWINFEED_LISTEN__ADVERTISE_INTERNAL
              value: $(TWINFEED_NAME).{{ .Release.Namespace }}.svc:7400
            - name: TWINFEED_LISTEN__ADVERTISE_ADMIN
              value: $(TWINFEED_NAME).{{ .Release.Namespace }}.svc:9090
            # Not references: a connector can read whatever a reference can.
            - name: TWINFEED_ACCESS__ROOT_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ include "twinfeed.rootTokenSecret" . | quote }}
                  key: token
            {{- with .Values.storeKeySecret }}
            - name: TWINFEED_SECRETS__STORE_KEY
              valueFrom:
                secretKeyRef:
                  name: {{ quote . }}
                  key: key
            {{- end }}
            {{- with .Values.backupKeySecret }}
            - name: TWINFEED_SECRETS__BACKUP_KEY
              valueFrom:
                secretKeyRef:
                  name: {{ quote . }}
                  key: key
            {{- end }}
            {{- include "twinfeed.wsctlEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.secrets.env }}
          envFrom:
            {{- range . }}
            - prefix: TWINFEED_SECRET_
              secretRef:
                name: {{ quote . }}
            {{- end }}
          {{- end }}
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
          volumeMounts:
            - {name: data, mountPath: /var/lib/twinfeed}
            - {name: config, mountPath: /etc/twinfeed/config, readOnly: true}
            - {name: tls, mountPath: /etc/twinfeed/tls, readOnly: true}
            {{- range $index, $secret := .Values.secrets.files }}
            - {name: secret-{{ $index }}, mountPath: /etc/twinfeed/secrets/{{ $secret }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: tls
          secret:
            secretName: {{ include "twinfeed.tlsSecret" . | quote }}
            defaultMode: 288 # 0440
        {{- range $index, $secret := .Values.secrets.files }}
        - name: secret-{{ $index }}
          secret:
            secretName: {{ quote $secret }}
            defaultMode: 288 # 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
