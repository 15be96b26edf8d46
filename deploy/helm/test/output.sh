# shellcheck shell=bash
# Messages and waiting, outside and inside the sandbox.

say() { printf '%s\n' "$*"; }

# Ends the whole test without a result.
give_up() {
  printf 'helm test: %s\n' "$*" >&2
  exit 2
}

# wait_until SECONDS COMMAND...: repeats the command until it succeeds. Fails at the deadline.
wait_until() {
  local deadline=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 0.5
  done
}
