{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicas) 1) -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
spec:
  # Also with five nodes: any two may be a stream's owner and standby.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "twinfeed.nodeSelector" . | nindent 6 }}
{{- end }}
