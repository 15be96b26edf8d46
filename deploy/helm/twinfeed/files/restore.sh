#!/bin/sh
# Restores the newest backup in /backups. A restore changes nothing that exists, so it can be repeated.
set -eu

newest=$(printf '%s\n' "/backups/$NAME"-2*Z.backup | tail -n 1)
wsctl cluster restore "$newest" --yes
