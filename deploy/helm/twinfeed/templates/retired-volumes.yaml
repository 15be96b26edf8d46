{{- /*
Deletes the volumes of retired nodes, which cannot rejoin with them. Helm deletes an object that has a hook's name before it creates
the hook, and the hook afterwards. It gets here only if the pre-upgrade job has confirmed that these nodes are no longer members.
*/ -}}
{{- range include "twinfeed.surplusVolumes" . | splitList " " | compact }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
# The claim's own spec: it does not conflict with a claim that is still terminating, and its volumeName prevents a new volume.
spec:
  {{- (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .).spec | toYaml | nindent 2 }}
{{- end }}
