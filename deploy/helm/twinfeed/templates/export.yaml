{{- if (.Values.export).claimName -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "twinfeed.metadata" (list . "-export") | nindent 2 }}
spec:
  # Only one export may write a dataset.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "twinfeed.releaseSelector" . | nindent 6 }}
      app.kubernetes.io/component: export
  template:
    metadata:
      labels:
        {{- include "twinfeed.releaseSelector" . | nindent 8 }}
        app.kubernetes.io/component: export
        {{- include "twinfeed.commonLabels" . | indent 8 }}
      annotations:
        checksum/config: {{ include "twinfeed.nodeConfig" . | sha256sum }}
    spec:
      {{- include "twinfeed.pod" . | nindent 6 }}
      enableServiceLinks: false
      containers:
        - name: export
          {{- include "twinfeed.container" . | nindent 10 }}
          {{- $args := list "export" "--config" "/etc/twinfeed/config/node.toml" "--into" "/var/lib/twinfeed/dataset" "--watch" }}
          args: {{ concat $args (.Values.export.args | default list) (list "--") (.Values.export.names | default (list "*")) | toJson }}
          {{- /* It reads Kafka's address and login from the first node's configuration. */}}
          {{- include "twinfeed.nodeEnv" (list . (print (include "twinfeed.name" .) "-0")) | nindent 10 }}
          resources:
            {{- toYaml (.Values.export.resources | default dict) | nindent 12 }}
          {{- include "twinfeed.nodeMounts" . | nindent 10 }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: {{ quote .Values.export.claimName }}
        {{- include "twinfeed.nodeVolumes" . | nindent 8 }}
{{- end }}
