#!/usr/bin/env bash
# The first process of the sandbox: starts Kubernetes and Kafka, and runs the steps in its arguments. Only run.sh calls it.
set -euo pipefail

HERE=$ROOT/deploy/helm/test
CHART=$ROOT/deploy/helm/twinfeed

# shellcheck source=deploy/helm/test/output.sh
. "$HERE/output.sh"
# shellcheck source=deploy/helm/test/machine.sh
. "$HERE/machine.sh"
# shellcheck source=deploy/helm/test/kubernetes.sh
. "$HERE/kubernetes.sh"
# shellcheck source=deploy/helm/test/kafka.sh
. "$HERE/kafka.sh"
# shellcheck source=deploy/helm/test/report.sh
. "$HERE/report.sh"
# shellcheck source=deploy/helm/test/release.sh
. "$HERE/release.sh"
# shellcheck source=deploy/helm/test/traffic.sh
. "$HERE/traffic.sh"
# shellcheck source=deploy/helm/test/quorum.sh
. "$HERE/quorum.sh"
# shellcheck source=deploy/helm/test/values.sh
. "$HERE/values.sh"
# shellcheck source=deploy/helm/test/steps.sh
. "$HERE/steps.sh"
# shellcheck source=deploy/helm/test/outages.sh
. "$HERE/outages.sh"

# Measures what can still be measured, however the step ended.
end_step() {
  set +e
  stop_quorum_probes
  stop_traffic
  { kubectl get pods,pvc,jobs && kubectl get events --sort-by .lastTimestamp; } >"$STEP/kubernetes.txt" 2>&1
}

# Runs a step in a subshell, which its first failed command ends. The commands' output goes to the step's log.
run_step() {
  local began=$SECONDS
  STEP=$LOGS/$1
  rm -rf "$STEP" && mkdir -p "$STEP"
  say
  say "== $1"
  set +e
  (
    set -eE
    shopt -s inherit_errexit
    trap 'failed_command "$BASH_COMMAND"' ERR
    trap 'trap - ERR; end_step' EXIT
    "step_${1//-/_}"
    touch "$STEP/completed"
  ) 3>&1 >"$STEP/step.log" 2>&1
  set -e
  report_step "$1" $((SECONDS - began))
}

main() {
  local step
  (($$ == 1)) || give_up "inside.sh changes mounts and the network, so only run.sh may start it"
  trap 'give_up "cannot set up the sandbox: $BASH_COMMAND failed"' ERR
  set -E
  set_up_machine
  if [[ $* != lint ]]; then
    start_kafka
    start_kubernetes
    wait_for_kafka
    say "Kubernetes $(kubectl version -o json | jq -r .serverVersion.gitVersion) and ${KAFKA##*/} are ready after $SECONDS s"
  fi
  trap - ERR
  for step in "$@"; do
    run_step "$step"
  done
  report_all
}

main "$@"
