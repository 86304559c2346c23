#!/bin/sh
# Runs before a removal or an upgrade. An upgrade does not stop the service here: postinstall.sh replaces its process.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
# A root that was installed by hand has the same name of the unit, but another program.
if [ -d /run/systemd/system ] && systemctl show rootd --property ExecStart | grep -q "path=/usr/bin/rootd "; then
  systemctl disable --now rootd
fi
if [ -d /run/systemd/system ]; then
  for unit in $(systemctl list-units --plain --no-legend 'rootd@*' | cut -d' ' -f1); do
    ! systemctl show "$unit" --property ExecStart | grep -q "path=/usr/bin/rootd " || systemctl disable --now "$unit"
  done
fi
