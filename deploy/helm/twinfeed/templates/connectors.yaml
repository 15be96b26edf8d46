{{- if .Values.connectors -}}
{{- $connectors := list -}}
{{- range $name, $config := .Values.connectors -}}
{{- $connectors = append $connectors (dict "name" $name "config" (include "twinfeed.strings" $config | fromJson)) -}}
{{- end -}}
# A Secret, because a configuration may hold literal credentials.
apiVersion: v1
kind: Secret
metadata:
  {{- include "twinfeed.metadata" (list . "-connectors") | nindent 2 }}
data:
  connectors.json: {{ toPrettyJson $connectors | b64enc }}
---
{{ include "twinfeed.job" (dict "root" . "script" "apply-connectors" "suffix" "connectors"
  "hooks" "post-install,post-upgrade,post-rollback" "input" (print (include "twinfeed.name" .) "-connectors")) }}
{{- end }}
