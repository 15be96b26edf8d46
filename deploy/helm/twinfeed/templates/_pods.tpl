{{/* The part of a pod's spec that nodes and jobs share. */}}
{{- define "twinfeed.pod" -}}
automountServiceAccountToken: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "twinfeed.container" -}}
image: {{ include "twinfeed.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The variables with which `wsctl` reaches the cluster as root. */}}
{{- define "twinfeed.wsctlEnv" -}}
- name: WSCTL_CONFIG
  value: /etc/twinfeed/config/contexts.json
- name: WSCTL_CONTEXT
  value: cluster
- name: WSCTL_TOKEN
  valueFrom:
    secretKeyRef:
      name: {{ include "twinfeed.rootTokenSecret" . | quote }}
      key: token
      # A pre-upgrade job starts before the upgrade has created a new Secret.
      optional: true
{{- end -}}

{{/*
A pod that runs a script from files/ with `wsctl`. Takes a dictionary of `root` and `script`, and optionally `input` (a Secret to
mount at /etc/twinfeed/input), `claim` (a volume to mount at /backups) and `env` (further variables). The script is inline, because
a pre-upgrade job would mount the previous release's copy.
*/}}
{{- define "twinfeed.scriptPod" -}}
{{- $root := .root -}}
{{ include "twinfeed.pod" $root }}
restartPolicy: Never
# before-upgrade.sh reads the Services' variables.
enableServiceLinks: true
containers:
  - name: {{ .script }}
    {{- include "twinfeed.container" $root | nindent 4 }}
    command:
      - /bin/sh
      - -c
      - |
        {{- $root.Files.Get (printf "files/%s.sh" .script) | trim | nindent 8 }}
    env:
      - name: NAME
        value: {{ include "twinfeed.name" $root | quote }}
      - name: REPLICAS
        value: {{ $root.Values.replicas | quote }}
      - name: WSCTL_ENDPOINTS
        value: {{ include "twinfeed.endpoints" $root | quote }}
      {{- include "twinfeed.wsctlEnv" $root | nindent 6 }}
      {{- range $name, $value := .env }}
      - name: {{ $name }}
        value: {{ quote $value }}
      {{- end }}
    resources:
      requests: {cpu: 50m, memory: 64Mi}
      limits: {memory: 256Mi}
    volumeMounts:
      - {name: config, mountPath: /etc/twinfeed/config, readOnly: true}
      - {name: tls, mountPath: /etc/twinfeed/tls, readOnly: true}
      {{- if .input }}
      - {name: input, mountPath: /etc/twinfeed/input, readOnly: true}
      {{- end }}
      {{- if .claim }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  {{- with .claim }}
  - name: backups
    persistentVolumeClaim:
      claimName: {{ quote . }}
  {{- end }}
  - name: config
    configMap:
      name: {{ include "twinfeed.name" $root }}
      optional: true
  - name: tls
    secret:
      secretName: {{ include "twinfeed.tlsSecret" $root | quote }}
      optional: {{ eq .script "before-upgrade" }}
      items:
        - {key: ca.crt, path: ca.crt}
  {{- with .input }}
  - name: input
    secret:
      secretName: {{ . }}
  {{- end }}
{{- end -}}

{{/* A hook's Job. Takes the dictionary of twinfeed.scriptPod, plus `hooks` and the name's `suffix`. A failed job stays for a day. */}}
{{- define "twinfeed.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "twinfeed.metadata" (list .root (print "-" .suffix)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      {{- include "twinfeed.jobLabels" .root | nindent 6 }}
    spec:
      {{- include "twinfeed.scriptPod" . | nindent 6 }}
{{- end -}}

{{- define "twinfeed.jobLabels" -}}
labels:
  {{- include "twinfeed.releaseSelector" . | nindent 2 }}
  app.kubernetes.io/component: job
  {{- include "twinfeed.commonLabels" . | indent 2 }}
{{- end -}}
