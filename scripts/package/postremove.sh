#!/bin/sh
# Runs after a removal, after "apt purge", and after an upgrade. It never deletes rootd's data: without the keys, every
# client of this root would have to be reconfigured by hand.
set -e
case "$1" in remove | purge | 0) ;; *) exit 0 ;; esac
[ ! -d /run/systemd/system ] || systemctl daemon-reload
rm -rf /var/cache/rootd # only copies of programs

if [ "$1" = purge ]; then
  rm -f /etc/rootd/rootd.toml
  for dir in /etc/rootd /var/lib/rootd-backups /var/lib/rootd; do
    [ ! -d $dir ] || rmdir --ignore-fail-on-non-empty $dir
  done
  if [ ! -e /var/lib/rootd ] && [ ! -e /var/lib/rootd-backups ]; then
    ! getent passwd rootd >/dev/null || userdel rootd
    exit 0
  fi
fi
# -L comes first: root does not follow a link in the directory of the service.
if [ -L /var/lib/rootd/identity.secret ] || [ -e /var/lib/rootd/identity.secret ]; then
  echo "rootd: /var/lib/rootd stays, with the keys of this root. Without a copy of them, devices must be changed by hand."
  echo "  To delete it for good: sudo rm -r /var/lib/rootd"
fi
