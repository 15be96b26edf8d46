{{- $names := include "twinfeed.certificateNames" . | fromJsonArray -}}
{{- if eq .Values.tls.source "generated" -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "twinfeed.metadata" (list . "-tls") | nindent 2 }}
type: kubernetes.io/tls
data:
  {{- with lookup "v1" "Secret" .Release.Namespace (include "twinfeed.tlsSecret" .) }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- /* Nothing renews this certificate, so it lasts ten years. The CA's key is discarded. */}}
  {{- $authority := genCA (include "twinfeed.name" .) 3650 }}
  {{- $certificate := genSignedCert "node" (list "127.0.0.1") (append $names "localhost") 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
  {{- end }}
{{- else if eq .Values.tls.source "certManager" -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "twinfeed.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "twinfeed.tlsSecret" . }}
  issuerRef:
    {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames:
    {{- concat $names .Values.tls.extraNames | toYaml | nindent 4 }}
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    rotationPolicy: Always
{{- end }}
