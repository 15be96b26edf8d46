#!/bin/sh
# Runs before an upgrade or a rollback changes any pod. Retires the nodes that REPLICAS no longer includes, and refuses a change
# that would end the quorum or that a node would not start with. NAME is the StatefulSet's name, NODE_CONFIG the new node.toml, and
# SURPLUS_VOLUMES lists the volumes that are deleted if this script succeeds.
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

# The check reports files and variables that only the nodes have, but does not fail for them.
printf '%s\n' "$NODE_CONFIG" | TWINFEED_NAME=joining TWINFEED_ACCESS__ROOT_TOKEN=only-for-this-check \
  TWINFEED_LISTEN__ADVERTISE_INTERNAL=joining:7400 TWINFEED_LISTEN__ADVERTISE_ADMIN=joining:9090 \
  twinfeed config check --config /dev/stdin || fail "a node would refuse these values; no pod was changed"

if ! members=$(list_members); then
  [ -z "${SURPLUS_VOLUMES-}" ] || fail "cannot tell whether ${SURPLUS_VOLUMES}may be deleted while the cluster does not respond; use --no-hooks"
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
