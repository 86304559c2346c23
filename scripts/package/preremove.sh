#!/bin/sh
# Runs before a removal or an upgrade. An upgrade does not stop the service here: postinstall.sh restarts it.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
if [ -d /run/systemd/system ]; then
  systemctl disable --now rootd
fi
