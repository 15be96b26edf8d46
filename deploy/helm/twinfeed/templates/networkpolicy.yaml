{{- if .Values.networkPolicy.enabled -}}
{{- $namespace := list (dict "podSelector" dict) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "twinfeed.nodeSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 7400
      from:
        - podSelector:
            matchLabels:
              {{- include "twinfeed.nodeSelector" . | nindent 14 }}
    - ports:
        - port: 9090
        - port: 8083
      from:
        - podSelector:
            matchLabels:
              {{- include "twinfeed.releaseSelector" . | nindent 14 }}
        {{- .Values.networkPolicy.adminFrom | default $namespace | toYaml | nindent 8 }}
    - ports:
        - port: 9464
      from:
        {{- .Values.networkPolicy.metricsFrom | default $namespace | toYaml | nindent 8 }}
{{- end }}
