#!/bin/sh
# Creates or updates the connectors that the values declare. The job's deadline limits the wait for a cluster that is starting.
set -eu

while :; do
  status=0
  wsctl apply --file /etc/twinfeed/input/connectors.json || status=$?
  # 4: a concurrent change; 7: no node or no leader; 8: timed out.
  case $status in
  4 | 7 | 8) sleep 2 ;;
  *) exit "$status" ;;
  esac
done
