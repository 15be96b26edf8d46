# shellcheck shell=bash
# Turns the sandbox's fresh namespaces into a machine on which a kubelet can run without touching the real one.

# The address of the node, and of everything that runs beside the pods.
HOST=10.244.0.1
SERVICE_NETWORK=10.96.0.0/24

# daemon NAME COMMAND...: runs the command until the sandbox ends.
daemon() {
  "${@:2}" >"$LOGS/$1.log" 2>&1 &
  disown
}

mount_cgroups() {
  local controllers
  mount -t tmpfs tmpfs /sys/fs/cgroup
  while IFS=: read -r _ controllers _; do
    [[ -n $controllers ]] || continue
    mkdir "/sys/fs/cgroup/${controllers#name=}"
    mount -t cgroup -o "${controllers/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
  done </proc/self/cgroup
}

# The kubelet insists on these values, which have no namespace. It gets plain files that hold them.
mask_kernel_settings() {
  local setting file
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
}

set_up_network() {
  echo kubernetes >/proc/sys/kernel/hostname
  ip link set lo up
  # A bridge without an address of its own takes that of a port, which changes as pods come and go.
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add "$HOST/24" dev cni0
  ip link set cni0 up
  ip route add "$SERVICE_NETWORK" dev cni0
  echo 1 >/proc/sys/net/ipv4/ip_forward
}

# The unpacked packages find their libraries through wrappers, so that no other program does.
wrap_unpacked_programs() {
  local program libraries
  libraries=$(printf '%s:' "$RUNTIME"/{,usr/}lib/*-linux-gnu)
  for program in nft runc; do
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "${libraries%:}" "$(command -v "$program")" >"$WORK/bin/$program"
    chmod +x "$WORK/bin/$program"
  done
  hash -r
}

set_up_machine() {
  mkdir -p "$WORK"/{bin,home,lib}
  mount -t sysfs sysfs /sys
  mount_cgroups
  mount -t tmpfs tmpfs /run
  mount --bind "$WORK/lib" /var/lib
  mount --bind "$WORK/log" /var/log
  mask_kernel_settings
  mount --make-rshared /
  set_up_network
  wrap_unpacked_programs
}
