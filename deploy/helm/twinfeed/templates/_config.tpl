{{/* node.toml: the user's `config` under the keys that the chart sets. What differs between pods is in their variables. */}}
{{- define "twinfeed.nodeConfig" -}}
{{- $name := include "twinfeed.name" . -}}
{{- $bootstrap := required "set kafka.bootstrap to the address of a Kafka broker, as in --set kafka.bootstrap=kafka:9092" .Values.kafka.bootstrap -}}
{{- $given := dict -}}
{{- range $table, $keys := .Values.config -}}
{{- $_ := set $given $table (include "twinfeed.strings" $keys | fromJson) -}}
{{- end -}}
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
  "kafka" (dict "bootstrap" $bootstrap "properties" (include "twinfeed.strings" .Values.kafka.properties | fromJson))
-}}
{{- mustMergeOverwrite $given $own | toToml -}}
{{- end -}}

{{/*
A map as JSON, with every value and every element of a list as a string. Helm reads each number as a float, which `toToml` would
write as 443.0, and `toString` with an exponent.
*/}}
{{- define "twinfeed.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . -}}
{{- if kindIs "slice" $value -}}
{{- $elements := list -}}
{{- range $value -}}
{{- $elements = append $elements (kindIs "string" . | ternary . (toJson .)) -}}
{{- end -}}
{{- $_ := set $strings $key $elements -}}
{{- else -}}
{{- $_ := set $strings $key (kindIs "string" $value | ternary $value (toJson $value)) -}}
{{- end -}}
{{- end -}}
{{- toJson $strings -}}
{{- end -}}
