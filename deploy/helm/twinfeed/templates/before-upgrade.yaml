{{- $job := dict "root" . "script" "before-upgrade" -}}
{{- $env := dict "NODE_CONFIG" (include "twinfeed.nodeConfig" .) -}}
{{- $surplus := merge (dict "SURPLUS_VOLUMES" (include "twinfeed.surplusVolumes" .)) $env -}}
{{ include "twinfeed.job" (merge (dict "suffix" "pre-upgrade" "hooks" "pre-upgrade" "env" $surplus) $job) }}
---
# A rollback deletes no volume.
{{ include "twinfeed.job" (merge (dict "suffix" "pre-rollback" "hooks" "pre-rollback" "env" $env) $job) }}
