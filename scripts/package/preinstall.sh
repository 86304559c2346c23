#!/bin/sh
# Runs before an installation or an upgrade. If the member goes back to the former version, the new rootctl runs this copy in its place.
# Without the copy it runs as itself, so a full disk does not stop the upgrade.
former=/var/cache/rootd/former-rootctl
[ -x /usr/bin/rootctl ] || exit 0
{ install -d -m 700 /var/cache/rootd && install -m 700 /usr/bin/rootctl $former.new && mv $former.new $former; } || rm -f $former.new
exit 0
