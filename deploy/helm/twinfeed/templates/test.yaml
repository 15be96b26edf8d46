apiVersion: v1
kind: Pod
metadata:
  {{- include "twinfeed.metadata" (list . "-test") | nindent 2 }}
    app.kubernetes.io/component: job
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "twinfeed.scriptPod" (dict "root" . "script" "test") | nindent 2 }}
