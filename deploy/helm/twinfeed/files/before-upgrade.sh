#!/bin/sh
# Runs before an upgrade or a rollback changes any pod. Retires the nodes that REPLICAS no longer includes, and refuses a change
# that would end the quorum. NAME is the StatefulSet's name.
set -eu

fail() {
  echo "error: $*" >&2
  exit 1
}

# The pod may start before the network admits it, and a leader may be changing.
list_members() {
  for _ in 1 2 3; do
    wsctl cluster members --output jsonl && return
    sleep 2
  done
  return 1
}

# Kubernetes sets a variable for each Service, and each pod of the previous release has one.
is_scaling_down() {
  variable=$(echo "${NAME}_${REPLICAS}_SERVICE_HOST" | tr 'a-z-' 'A-Z_')
  printenv "$variable" >/dev/null
}

if ! members=$(list_members); then
  ! is_scaling_down || fail "cannot retire nodes while the cluster does not respond; repair it with the present number of replicas first"
  echo "The cluster does not respond. The upgrade goes ahead, because it may be the repair."
  exit 0
fi

# ordinals PATTERN: prints the ordinals of the members whose JSON matches, highest first.
ordinals() { echo "$members" | grep "$1" | sed -n "s/.*\"name\":\"$NAME-\([0-9]*\)\".*/\1/p" | sort -rn; }

# Dead nodes go first: they would count against the quorum of the shrinking cluster.
surplus=''
for ordinal in $(ordinals '"up":false') $(ordinals '"up":true'); do
  [ "$ordinal" -lt "$REPLICAS" ] || surplus="$surplus $NAME-$ordinal"
done

staying_up=0 highest_up=''
for ordinal in $(ordinals '"up":true'); do
  [ "$ordinal" -lt "$REPLICAS" ] || continue
  staying_up=$((staying_up + 1))
  highest_up=${highest_up:-$ordinal}
done

if [ -n "$surplus" ]; then
  [ "$staying_up" -eq "$REPLICAS" ] ||
    fail "only $staying_up of the $REPLICAS nodes that stay are up; repair them before scaling down (wsctl cluster members)"
  for node in $surplus; do
    status=0
    wsctl node retire "$node" --yes --timeout 2m || status=$?
    # 3: it is no longer a member.
    [ "$status" -eq 0 ] || [ "$status" -eq 3 ] || fail "cannot retire $node; no pod was stopped, so repeat the upgrade"
  done
  exit 0
fi

# A StatefulSet with parallel pod management restarts its last pod first, even while another one is down.
voters=$(ordinals '"voter":true' | grep -c . || true)
if [ "$voters" -ge 3 ] && [ "$highest_up" = "$(ordinals . | head -n 1)" ] && [ $((staying_up - 1)) -le $((voters / 2)) ]; then
  fail "only $staying_up of $voters nodes are up, so restarting $NAME-$highest_up would end the quorum;" \
    "repair the cluster first, or accept that with --no-hooks"
fi
echo "$staying_up nodes are up, and none has to be retired."
