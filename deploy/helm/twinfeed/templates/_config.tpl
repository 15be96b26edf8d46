{{/* node.toml: the user's `config` under the keys that the chart sets. What differs between pods is in their variables. */}}
{{- define "twinfeed.nodeConfig" -}}
{{- $name := include "twinfeed.name" . -}}
{{- $members := list -}}
{{- range until (include "twinfeed.founders" . | int) -}}
{{- $members = append $members (printf "%s-%d=%s:7400" $name . (include "twinfeed.host" (list $ .))) -}}
{{- end -}}
{{- $own := dict
  "cluster" (dict "name" $name "members" $members)
  "listen" (dict "internal" "0.0.0.0:7400" "admin" "0.0.0.0:9090" "connect" "0.0.0.0:8083" "http" "0.0.0.0:9464")
  "tls" (dict
    "certificate" "/etc/twinfeed/tls/tls.crt" "key" "/etc/twinfeed/tls/tls.key" "authority" "/etc/twinfeed/tls/ca.crt"
    "internal" "required" "admin" "required")
  "access" (dict "metrics" "open")
  "kafka" (dict "bootstrap" .Values.kafka.bootstrap "properties" (include "twinfeed.strings" .Values.kafka.properties | fromJson))
-}}
{{- mustMergeOverwrite (deepCopy .Values.config) $own | toToml -}}
{{- end -}}

{{/* A map as JSON, with every value as a string. `toString` would write a large number with an exponent. */}}
{{- define "twinfeed.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . -}}
{{- $_ := set $strings $key (kindIs "string" $value | ternary $value (toJson $value)) -}}
{{- end -}}
{{- toJson $strings -}}
{{- end -}}
