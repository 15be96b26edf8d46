{{/* The variables of a node. Takes the root context and the node's name, or "" for the name of its pod. */}}
{{- define "twinfeed.nodeEnv" -}}
{{- $pod := last . -}}
{{- with first . -}}
env:
  - name: TWINFEED_NAME
    {{- if $pod }}
    value: {{ quote $pod }}
    {{- else }}
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
    {{- end }}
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
  {{- include "twinfeed.wsctlEnv" . | nindent 2 }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.secrets.env }}
envFrom:
  {{- range . }}
  - prefix: TWINFEED_SECRET_
    secretRef:
      name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "twinfeed.nodeMounts" -}}
volumeMounts:
  - {name: data, mountPath: /var/lib/twinfeed}
  - {name: config, mountPath: /etc/twinfeed/config, readOnly: true}
  - {name: tls, mountPath: /etc/twinfeed/tls, readOnly: true}
  {{- range $index, $secret := .Values.secrets.files }}
  - {name: secret-{{ $index }}, mountPath: /etc/twinfeed/secrets/{{ $secret }}, readOnly: true}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* The volumes of a node, except for its data. */}}
{{- define "twinfeed.nodeVolumes" -}}
- name: config
  configMap:
    name: {{ include "twinfeed.name" . }}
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
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end -}}
