{{- $monitoring := .Values.monitoring -}}
{{- if $monitoring.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "twinfeed.releaseSelector" . | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
    - port: metrics
      interval: {{ $monitoring.serviceMonitor.interval }}
      # The labels that the alert rules and the dashboard expect.
      relabelings:
        - {action: replace, targetLabel: job, replacement: twinfeed}
        - action: replace
          targetLabel: cluster
          replacement: {{ $monitoring.cluster | default (printf "%s/%s" .Release.Namespace (include "twinfeed.name" .)) | quote }}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.rules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alert-rules.yml" | required "files/alert-rules.yml is missing" | trim | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "twinfeed.metadata" (list . "-dashboard") | nindent 2 }}
    {{- with $monitoring.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  twinfeed.json: |
    {{- .Files.Get "files/dashboard.json" | required "files/dashboard.json is missing" | trim | nindent 4 }}
{{- end }}
