#!/bin/sh
# Writes a backup to /backups, and deletes all but the newest KEEP.
set -eu

# After the loss of all volumes, backups of the new and empty cluster must not displace those that are needed.
connectors=$(wsctl --quiet connector ls --output name)
if [ -z "$connectors" ]; then
  echo "The cluster has no connectors, so no backup is made."
  exit 0
fi
wsctl cluster backup "/backups/$NAME-$(date -u +%Y%m%dT%H%M%SZ).backup"
printf '%s\n' "/backups/$NAME"-2*Z.backup | head -n "-$KEEP" | while read -r old; do rm "$old"; done
