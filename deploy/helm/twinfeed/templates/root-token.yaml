{{- if not .Values.rootTokenSecret -}}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "twinfeed.rootTokenSecret" .) -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "twinfeed.metadata" (list . "-root-token") | nindent 2 }}
data:
  token: {{ dig "data" "token" (randAlphaNum 48 | b64enc) $existing }}
{{- end }}
