# For clients: the ready pods.
apiVersion: v1
kind: Service
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector:
    {{- include "twinfeed.nodeSelector" . | nindent 4 }}
  ports:
    - {name: admin, port: 9090, targetPort: admin}
    - {name: connect, port: 8083, targetPort: connect}
---
# For the status page: all pods, because none is ready without a quorum.
apiVersion: v1
kind: Service
metadata:
  {{- include "twinfeed.metadata" (list . "-status") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "twinfeed.nodeSelector" . | nindent 4 }}
  ports:
    - {name: https, port: 8083, targetPort: connect, appProtocol: https}
---
# For the StatefulSet and for Prometheus: all pods.
apiVersion: v1
kind: Service
metadata:
  {{- include "twinfeed.metadata" (list . "-headless") | nindent 2 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "twinfeed.nodeSelector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 9464, targetPort: metrics}
{{- range until (int .Values.replicas) }}
---
# A fixed address for one pod. With a headless Service, DNS caches would keep a restarted pod's old address.
apiVersion: v1
kind: Service
metadata:
  {{- include "twinfeed.metadata" (list $ (printf "-%d" .)) | nindent 2 }}
spec:
  # A pod must be reachable to become ready, and to hand its streams over when it stops.
  publishNotReadyAddresses: true
  selector:
    {{- include "twinfeed.nodeSelector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "twinfeed.name" $ }}-{{ . }}
  ports:
    - {name: internal, port: 7400, targetPort: internal}
    - {name: admin, port: 9090, targetPort: admin}
    - {name: connect, port: 8083, targetPort: connect}
{{- end }}
