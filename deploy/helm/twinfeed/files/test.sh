#!/bin/sh
# `helm test`: every node is up and has caught up, every running stream is redundant, and there are REPLICAS voters.
set -eu

status=0
wsctl wait cluster --timeout 2m || status=$?
# Only for the log: it also fails for problems that are not the release's.
wsctl status || true
[ "$status" -eq 0 ] || exit "$status"

voters=$(wsctl cluster members --output jsonl | grep -c '"voter":true' || true)
if [ "$voters" -ne "$REPLICAS" ]; then
  echo "error: the cluster has $voters voters, but the release has $REPLICAS replicas; see wsctl cluster members" >&2
  exit 1
fi
