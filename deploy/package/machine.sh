# shellcheck shell=bash
# A bare Debian machine for deploy/package/test.sh: a minimal root file system that systemd boots in namespaces of its
# own. Its only network interface is loopback, and it cannot change the kernel's settings.

MACHINE=
MACHINE_PARENT=
MACHINE_CGROUP=

# Unpacks the root file system into a directory. The first call on a host fetches it from a Debian mirror.
machine_unpack() {
  local cached=${XDG_CACHE_HOME:-$HOME/.cache}/twinfeed/debian-bookworm-systemd.tar
  if [[ -f $cached ]]; then
    mkdir "$1"
    tar -C "$1" --numeric-owner -xf "$cached"
    return
  fi
  unshare --mount --pid --fork debootstrap --variant=minbase --include=systemd,ca-certificates bookworm "$1" "$(debian_mirror)"
  rm "$1"/var/cache/apt/archives/*.deb
  # Fetched now, and installed only once the .deb has been tested without it.
  chroot "$1" apt-get install --download-only --yes --no-install-recommends rpm
  mkdir -p "${cached%/*}"
  tar -C "$1" --numeric-owner -cf "$cached.$$" .
  mv "$cached.$$" "$cached"
}

# Runs as the first process of the new namespaces.
machine_init() {
  local root=$1 device
  mount --bind "$root" "$root"
  cd "$root" || return
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom tty; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
  done
  mkdir dev/pts
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  echo twinfeed-test >etc/hostname
  pivot_root . mnt
  hash -r
  umount --lazy /mnt
  # systemd treats a machine whose first process has this variable as a container.
  exec env -i container=other /usr/bin/setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read \
    /lib/systemd/systemd --unit=basic.target
}

machine_boot() {
  local hierarchy
  hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || fail "this machine has no cgroup2 file system"
  MACHINE_CGROUP=$(mktemp -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/twinfeed-test.XXXXXX")
  chmod 0755 "$MACHINE_CGROUP"
  (
    echo "$BASHPID" >"$MACHINE_CGROUP/cgroup.procs"
    exec unshare --mount --net --uts --ipc --cgroup --pid --fork --kill-child \
      bash -ec "$(declare -f machine_init); machine_init \"\$1\"" bash "$1"
  ) </dev/null &
  MACHINE_PARENT=$!
  within 60 machine_is_up
}

machine_is_up() {
  MACHINE=$(pgrep --parent "$MACHINE_PARENT" --exact systemd) && inside systemctl --quiet is-active basic.target
}

# Runs a command on the machine, as root and with an empty environment.
inside() {
  nsenter --target "$MACHINE" --mount --net --uts --ipc --cgroup --pid --root --wd \
    /usr/bin/env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root DEBIAN_FRONTEND=noninteractive "$@"
}

# Ends the machine with all of its processes.
machine_stop() {
  if [[ -n $MACHINE_PARENT ]]; then
    kill -KILL "${MACHINE:-$MACHINE_PARENT}" 2>/dev/null || true
    wait "$MACHINE_PARENT" 2>/dev/null || true
  fi
  [[ -z $MACHINE_CGROUP ]] || within 10 find "$MACHINE_CGROUP" -depth -type d -delete
}
