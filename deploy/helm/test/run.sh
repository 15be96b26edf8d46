#!/usr/bin/env bash
# Tests the Helm chart on a real Kubernetes of one node, which runs in namespaces of its own.
#
#   deploy/helm/test/run.sh --binaries DIR [OPTION]... [STEP]...
#
#   --binaries DIR       directory with twinfeed and wsctl, and with broker unless Kafka's jars are cached
#   --old-binaries DIR   twinfeed and wsctl of commit 4c02b68 (built from the Git history and cached)
#   --logs DIR           where to keep the logs (a temporary directory, kept if a step fails)
#   --rollouts N         number of rollouts (5)
#   --rate N             messages per second on each of the feed's two paths (2000)
#
# The steps, all by default: lint values install test dataset rollouts delete-owner scale lost-volume single scale-to-zero lost-majority restore upgrade
# docs/contributing/packaging-tests.md explains them. Exit code 0: every step passed; 1: a step failed; 2: the test could not run.
# Requires root, Debian 12, cgroup v1 and micromamba. Other tools are downloaded to ~/.cache/twinfeed.
set -euo pipefail
export LC_ALL=C TZ=UTC

HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=deploy/package/build.sh
. "$HERE/../../package/build.sh"
ROOT=$CHECKOUT
ALL_STEPS=(lint values install test dataset rollouts delete-owner scale lost-volume single scale-to-zero lost-majority restore upgrade)
BINARIES='' OLD_BINARIES='' LOGS='' ROLLOUTS=5 RATE=2000 STEPS=()
TEMPORARY_LOGS='' SANDBOX=''

# shellcheck source=deploy/helm/test/output.sh
. "$HERE/output.sh"
# shellcheck source=deploy/helm/test/tools.sh
. "$HERE/tools.sh"
# shellcheck source=deploy/helm/test/images.sh
. "$HERE/images.sh"
# shellcheck source=deploy/helm/test/sandbox.sh
. "$HERE/sandbox.sh"

usage() { sed -n '2,/^set /{/^set /!s/^# \{0,1\}//p;}' "${BASH_SOURCE[0]}"; }

parse_arguments() {
  while (($#)); do
    case $1 in
    --binaries | --old-binaries | --logs | --rollouts | --rate) (($# > 1)) || give_up "$1 needs a value" ;;&
    --binaries) BINARIES=$(realpath -m "$2") && shift ;;
    --old-binaries) OLD_BINARIES=$(realpath -m "$2") && shift ;;
    --logs) LOGS=$(realpath -m "$2") && shift ;;
    --rollouts) ROLLOUTS=$2 && shift ;;
    --rate) RATE=$2 && shift ;;
    -h | --help) usage && exit 0 ;;
    *)
      [[ " ${ALL_STEPS[*]} " == *" $1 "* ]] || give_up "unknown step or option $1; see --help"
      STEPS+=("$1")
      ;;
    esac
    shift
  done
  ((${#STEPS[@]})) || STEPS=("${ALL_STEPS[@]}")
  [[ $ROLLOUTS =~ ^[1-9][0-9]*$ && $RATE =~ ^[1-9][0-9]*$ ]] || give_up "--rollouts and --rate need a positive number"
  [[ -n $BINARIES ]] || give_up "--binaries is required; see --help"
  local directory
  for directory in "$BINARIES" ${OLD_BINARIES:+"$OLD_BINARIES"}; do
    [[ -x $directory/twinfeed && -x $directory/wsctl ]] || give_up "$directory must contain twinfeed and wsctl"
  done
}

# Undoes everything, however the test ends. A second Ctrl-C does not interrupt it.
clean_up() {
  local status=$?
  trap '' INT TERM
  stop_sandbox
  cp -r "$WORK/pod-logs/." "$WORK/log/pods/." "$LOGS/pods" || true
  rm -rf --one-file-system "$WORK"
  if ((status == 0)) && [[ -n $TEMPORARY_LOGS ]]; then
    rm -rf "$LOGS"
  else
    say "logs: $LOGS"
  fi
}

main() {
  parse_arguments "$@"
  ((EUID == 0)) || give_up "root is required, for namespaces and cgroups"
  [[ -d /sys/fs/cgroup/memory ]] || give_up "cgroup v1 is required: boot with systemd.unified_cgroup_hierarchy=0"
  install_tools
  if [[ -z $OLD_BINARIES && " ${STEPS[*]} " == *" upgrade "* ]]; then
    OLD_BINARIES=$CACHE/release-$OLD_RELEASE
    if ! cached "$OLD_BINARIES" compile_old_release; then
      # The upgrade step then fails, and the others still run.
      say "cannot build commit $OLD_RELEASE; pass its programs with --old-binaries"
      OLD_BINARIES=''
    fi
  fi

  [[ -n $LOGS ]] || { LOGS=$(mktemp -d "${TMPDIR:-/tmp}/twinfeed-helm-logs.XXXXXX") && TEMPORARY_LOGS=yes; }
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/twinfeed-helm.XXXXXX")
  mkdir -p "$LOGS/pods" "$WORK/pod-logs" "$WORK/log/pods"
  trap clean_up EXIT
  trap 'exit 130' INT TERM
  build_images

  local before status=0
  before=$(machine_settings)
  run_in_sandbox "$HERE/inside.sh" "${STEPS[@]}" || status=$?
  [[ $(machine_settings) == "$before" ]] || give_up "a setting of the machine has changed; the values before were: $before"
  say "total: $SECONDS s"
  return "$status"
}

# Everything runs from main, so bash parses the whole file first and it can be edited during a run.
main "$@"
