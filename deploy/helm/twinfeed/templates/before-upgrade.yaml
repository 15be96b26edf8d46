{{ include "twinfeed.job" (dict "root" . "script" "before-upgrade" "suffix" "pre-upgrade" "hooks" "pre-upgrade,pre-rollback") }}
