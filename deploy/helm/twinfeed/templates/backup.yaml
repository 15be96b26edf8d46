{{- if (.Values.backup).claimName }}
{{- $_ := required "backup.claimName needs backupKeySecret, because backups are encrypted" .Values.backupKeySecret }}
{{- $env := dict "KEEP" (.Values.backup.keep | default 48 | int) }}
{{- range $script := list "backup" "restore" }}
---
{{- if eq $script "restore" }}
# Never scheduled: it is the template for `kubectl create job --from`.
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* A CronJob's name has at most 52 characters. */}}
  name: {{ include "twinfeed.name" $ | trunc 44 | trimSuffix "-" }}-{{ $script }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "twinfeed.labels" $ | nindent 4 }}
spec:
  schedule: {{ $.Values.backup.schedule | default "17 * * * *" | quote }}
  suspend: {{ eq $script "restore" }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 900
      template:
        metadata:
          {{- include "twinfeed.jobLabels" $ | nindent 10 }}
        spec:
          {{- include "twinfeed.scriptPod" (dict "root" $ "script" $script "claim" $.Values.backup.claimName "env" $env) | nindent 10 }}
{{- end }}
{{- end }}
