{{- $context := dict "endpoints" (include "twinfeed.endpoints" . | splitList ",") "authority" "/etc/twinfeed/tls/ca.crt" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
data:
  node.toml: |
    {{- include "twinfeed.nodeConfig" . | trim | nindent 4 }}
  contexts.json: |
    {{- dict "contexts" (dict "cluster" $context) | toPrettyJson | nindent 4 }}
