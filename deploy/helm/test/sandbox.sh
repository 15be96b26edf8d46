# shellcheck shell=bash
# Runs a script in namespaces and cgroups of its own. When the script ends, so does every process that it started.

CGROUPS=()

# Prints the machine-wide settings that a kubelet or kube-proxy would change if it could.
machine_settings() {
  (cd /proc/sys && grep -s . vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,hostname} \
    kernel/keys/root_max{keys,bytes} net/ipv4/ip_forward | xargs)
}

# Creates a child cgroup in each hierarchy.
create_cgroups() {
  local controllers path parent name=${WORK##*/}
  while IFS=: read -r _ controllers path; do
    parent=/sys/fs/cgroup/${controllers#name=}$path
    [[ -n $controllers && -d $parent ]] || continue
    mkdir "$parent/$name" || return
    CGROUPS+=("$parent/$name")
    [[ $controllers != cpuset ]] || cp "$parent"/cpuset.{cpus,mems} "$parent/$name" || return
  done </proc/self/cgroup
}

run_in_sandbox() {
  local path cgroup
  for path in "$ROOT" "$BINARIES" "$CACHE" "$LOGS" "$WORK"; do
    [[ ! $path =~ ^/(run|var/lib|var/log)/ ]] || give_up "$path is not visible in the sandbox, which replaces ${BASH_REMATCH[0]}"
  done
  create_cgroups || give_up "cannot create cgroups"
  (
    for cgroup in "${CGROUPS[@]}"; do
      echo "$BASHPID" >"$cgroup/cgroup.procs"
    done
    exec env -i LC_ALL=C TZ=UTC HOME="$WORK/home" ROOT="$ROOT" WORK="$WORK" LOGS="$LOGS" RUNTIME="$RUNTIME" KAFKA="$KAFKA" \
      BINARIES="$BINARIES" OLD_BINARIES="$OLD_BINARIES" OLD_RELEASE="$OLD_RELEASE" ROLLOUTS="$ROLLOUTS" RATE="$RATE" \
      PATH="$WORK/bin:$KUBERNETES/bin:$RUNTIME/usr/bin:$RUNTIME/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin:$(dirname "$(command -v java)")" \
      unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc bash "$@"
  ) &
  SANDBOX=$!
  local status=0
  wait "$SANDBOX" || status=$?
  SANDBOX=''
  return "$status"
}

remove_cgroup() { find "$1" -depth -type d -exec rmdir {} + 2>/dev/null; }

stop_sandbox() {
  local cgroup
  # unshare ignores gentler signals.
  [[ -z $SANDBOX ]] || { kill -KILL "$SANDBOX" && wait "$SANDBOX"; } 2>/dev/null || true
  for cgroup in "${CGROUPS[@]}"; do
    wait_until 30 remove_cgroup "$cgroup" || say "cannot remove $cgroup"
  done
}
