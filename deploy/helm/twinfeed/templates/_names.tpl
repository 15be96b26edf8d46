{{/* The limit leaves room for suffixes and for the revision hash that Kubernetes appends to a StatefulSet's name. */}}
{{- define "twinfeed.name" -}}
{{- $release := contains "twinfeed" .Release.Name | ternary .Release.Name (printf "%s-twinfeed" .Release.Name) -}}
{{- .Values.fullnameOverride | default $release | replace "." "-" | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "twinfeed.releaseSelector" -}}
app.kubernetes.io/name: twinfeed
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "twinfeed.nodeSelector" -}}
{{ include "twinfeed.releaseSelector" . }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "twinfeed.labels" -}}
{{ include "twinfeed.releaseSelector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- include "twinfeed.commonLabels" . }}
{{- end -}}

{{/* The user's labels, each on a new line. They cannot replace those that select the chart's objects. */}}
{{- define "twinfeed.commonLabels" -}}
{{- range $key, $value := .Values.commonLabels }}
{{- if has $key (list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "app.kubernetes.io/version" "app.kubernetes.io/managed-by" "helm.sh/chart") }}
{{- fail (printf "the chart sets the label %s itself; remove it from commonLabels" $key) }}
{{- end }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end -}}

{{- define "twinfeed.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "twinfeed.name" .) -}}
{{- end -}}

{{/* The names of the volumes that belong to no replica, separated by spaces. Empty without access to the API server. */}}
{{- define "twinfeed.surplusVolumes" -}}
{{- range $ordinal := untilStep (int .Values.replicas) 9 1 -}}
{{- $claim := printf "data-%s-%d" (include "twinfeed.name" $) $ordinal -}}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}{{ $claim }} {{ end -}}
{{- end -}}
{{- end -}}

{{/* The start of an object's metadata. Takes the root context and a suffix for the name. */}}
{{- define "twinfeed.metadata" -}}
{{- $root := first . -}}
name: {{ include "twinfeed.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "twinfeed.labels" $root | nindent 2 }}
{{- end -}}

{{- define "twinfeed.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end -}}
{{- end -}}

{{- define "twinfeed.tlsSecret" -}}
{{- $name := include "twinfeed.name" . -}}
{{- $secrets := dict "generated" (print $name "-tls") "certManager" (print $name "-certificate") "secret" .Values.tls.secretName -}}
{{- get $secrets .Values.tls.source -}}
{{- end -}}

{{- define "twinfeed.rootTokenSecret" -}}
{{- .Values.rootTokenSecret | default (print (include "twinfeed.name" .) "-root-token") -}}
{{- end -}}

{{/* The host of a pod's own Service. Takes the root context and the pod's ordinal. */}}
{{- define "twinfeed.host" -}}
{{- $root := first . -}}
{{ include "twinfeed.name" $root }}-{{ last . }}.{{ $root.Release.Namespace }}.svc
{{- end -}}

{{/*
The number of nodes in cluster.members. Further nodes join these, so scaling above three changes no pod's configuration.
*/}}
{{- define "twinfeed.founders" -}}
{{- min 3 .Values.replicas -}}
{{- end -}}

{{/* The founders' admin addresses, separated by commas. */}}
{{- define "twinfeed.endpoints" -}}
{{- range $ordinal := until (include "twinfeed.founders" . | int) -}}
{{ if $ordinal }},{{ end }}https://{{ include "twinfeed.host" (list $ $ordinal) }}:9090
{{- end -}}
{{- end -}}

{{/* A certificate's names as a JSON list. They cover the schema's maximum of replicas, so scaling needs no new certificate. */}}
{{- define "twinfeed.certificateNames" -}}
{{- $names := list (printf "%s.%s.svc" (include "twinfeed.name" .) .Release.Namespace) -}}
{{- $names = append $names (printf "%s-status.%s.svc" (include "twinfeed.name" .) .Release.Namespace) -}}
{{- range until 9 -}}
{{- $names = append $names (include "twinfeed.host" (list $ .)) -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}
