{ tr -d '\r' | $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') env ${ZEROTIER_HOME:+"ZEROTIER_HOME=$ZEROTIER_HOME"} sh; } <<'END_OF_SCRIPT'
# Puts the planet of your own root on this device, restarts ZeroTier, and prints how to undo it.
# For Linux, OpenWrt, macOS and FreeBSD. Paste all of it into a terminal, or run it with sh.

@CLIENT@
main() {
  begin
  replace_planet
  echo 'The planet is installed. This command undoes it:'
  echo
  echo "  $undo_planet"
  echo
  [ -n "$restart" ] || fail 'ZeroTier uses the planet after its next start: restart it, or its container.'
  restart_client || fail "ZeroTier did not restart: run $restart"

  echo 'Waiting for the root...'
  tries=30
  while [ "$tries" -gt 0 ]; do
    if root_answers; then
      echo 'The root answers. This device uses it now.'
      exit 0
    fi
    sleep 1
    tries=$((tries - 1))
  done
  explain_silence
  exit 1
}

main
END_OF_SCRIPT
