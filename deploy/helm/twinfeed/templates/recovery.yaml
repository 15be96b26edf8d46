{{- with (.Values.recovery).pod -}}
{{- $pod := . -}}
{{- $action := $.Values.recovery.confirm | default false | ternary "recover" "plan" -}}
{{- $ordinal := trimPrefix (print (include "twinfeed.name" $) "-") $pod -}}
{{- if not (regexMatch "^[0-8]$" $ordinal) -}}
{{- fail (printf "recovery.pod must name a pod of this release, such as %s-0" (include "twinfeed.name" $)) -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "twinfeed.metadata" (list $ (printf "-%s-%s" $action $ordinal)) | nindent 2 }}
spec:
  # The command fails until the nodes have stopped.
  backoffLimit: 6
  template:
    metadata:
      {{- include "twinfeed.jobLabels" $ | nindent 6 }}
        twinfeed/recovery: {{ quote $pod }}
    spec:
      {{- include "twinfeed.pod" $ | nindent 6 }}
      restartPolicy: OnFailure
      enableServiceLinks: false
      containers:
        - name: {{ $action }}
          {{- include "twinfeed.container" $ | nindent 10 }}
          args: [recover, --config, /etc/twinfeed/config/node.toml, {{ eq $action "recover" | ternary "--yes" "--dry-run" }}]
          {{- include "twinfeed.nodeEnv" (list $ $pod) | nindent 10 }}
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          {{- include "twinfeed.nodeMounts" $ | nindent 10 }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $pod }}
        {{- include "twinfeed.nodeVolumes" $ | nindent 8 }}
{{- end }}
