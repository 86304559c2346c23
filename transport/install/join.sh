network='@NETWORK@'
controllers='@CONTROLLERS@'
links='@LINKS@'
wget_links='@WGET_LINKS@'
foreign_roots='@FOREIGN_ROOTS@' # a device with one of these keeps its planet
moon_id='@MOON_ID@' # such a device orbits this moon; empty: none
@CLIENT@
@BOOT@
@SERVER@
# These post the device to a URL, after the options that verify its server. They set $status and $answer.
post_by_curl() {
  reply=$(curl -gsS --connect-timeout 4 -m 40 -w '\n%{http_code}' -d "$form" --data-urlencode "host=$(uname -n)" "$@" 2>&1)
  answer=$(printf '%s\n' "$reply" | sed '$d')
  status=$(printf '%s\n' "$reply" | tail -n 1)
}

post_by_wget() {
  ! wget --help 2>&1 | grep -q content-on-error || set -- --content-on-error --connect-timeout=4 "$@" # not that of BusyBox
  reply=$(wget -qSO- -t 1 -T 40 --post-data "$form&host=$(uname -n | tr -cd 'A-Za-z0-9._-')" "$@" 2>&1)
  code=$?
  status=$(printf '%s\n' "$reply" | sed -n 's|^  HTTP/[^ ]* \([0-9]*\).*|\1|p' | tail -n 1)
  answer=$(printf '%s\n' "$reply" | grep -v '^  ') || answer="wget has failed with exit code $code."
}

# ask ACTION posts to the first member that can answer, and sets $answer. It fails if the answer is a refusal, or if none comes.
ask() {
  form="device=$address${subnets:+&subnets=$subnets}${former:+&planet=$former}"
  post=post_by_curl servers=$links
  command -v curl >/dev/null || post=post_by_wget servers=$wget_links
  last_round=$(($(date +%s) + 60)) # one round over a large cluster can take minutes
  for _ in 1 2 3 4 5; do
    while read -r link; do
      # shellcheck disable=SC2086 # the link has options before it
      $post $link/$1 </dev/null
      case $status in
      200) return 0 ;;
      403 | 404 | 409 | 410) return 1 ;;
      esac
    done <<END_OF_LINKS
$servers
END_OF_LINKS
    [ "$(date +%s)" -lt "$last_round" ] || break
    sleep 1
  done
  answer="No server could answer: $answer"
  return 1
}

networks() { zt listnetworks 2>/dev/null | sed -n 's/^200 listnetworks \([0-9a-f]\{16\}\) .*/\1/p'; }
is_joined() { networks | grep -q "$1"; }
has_planet() { [ -n "$1" ] && zt listpeers 2>/dev/null | grep -Eq " ($1) .* PLANET"; }

# row_of NETWORK prints its status, type, interface and addresses. Its name, before them, may have any words.
row_of() { zt listnetworks 2>/dev/null | sed -n "s/^200 listnetworks $1 .* \([^ ][^ ]* [^ ][^ ]* [^ ]* [^ ][^ ]*\)\$/\1/p"; }
is_configured() { row_of "$1" | grep -q '^OK '; }
addresses_in() { row_of "$1" | cut -d ' ' -f 4 | sed 's/^-$//'; }

has_address() {
  address=$(zt info 2>/dev/null | sed -n 's/^200 info \([0-9a-f]*\) .*/\1/p')
  [ -n "$address" ]
}

# identify finds ZeroTier, and its address.
identify() {
  begin
  set -f # an IPv6 address has brackets
  joined='' replaced='' guest='' stale='' subnets='' former='' undo_job=''
  if [ -n "$pid" ]; then await 20 has_address; else has_address; fi # a container may just have started it
  if [ -z "$address" ]; then
    rootd_is_here || fail "ZeroTier does not run: start it${restart:+ with $restart}. Nothing was changed."
    start_beside_rootd
  fi
  if has_planet "$foreign_roots"; then
    guest=1 roots=$foreign_roots
  elif ! has_planet "$roots"; then
    stale=1
  fi
}

# confirm_loss FLAG [NETWORK] asks before networks of other roots stop working, except for that one.
confirm_loss() {
  lost=$(networks | grep -Ev "^($controllers${2:+|$2})" | tr '\n' ' ')
  [ -n "$stale" ] && [ -n "$lost" ] && [ "$1" != --yes ] || return 0
  echo "This network has roots of its own. With them, this device loses its other networks: $lost"
  (: </dev/tty) 2>/dev/null || fail 'Nothing was changed. To go on without a question, add this to the command: sh --yes'
  printf 'Go on? [y/N] '
  read -r choice </dev/tty
  case $choice in [yY]*) ;; *) fail 'Nothing was changed.' ;; esac
}

install_planet() {
  planet | cmp -s - "$file" || rm -f "$backup" # it is from an earlier root
  replace_planet
  replaced=1
}

restore_planet() {
  [ -z "$replaced" ] || { mv -f "$backup" "$file" && restart_client; }
}

# reach_root returns when a root answers that knows the network. Otherwise it calls give_up.
reach_root() {
  if [ -n "$stale" ]; then
    install_planet
    restart_client || give_up 'ZeroTier did not restart.'
  fi
  echo 'Waiting for the root...'
  await 30 root_answers || { [ -n "$guest" ] || (explain_silence); give_up 'The root does not answer.'; }
}

has_tun() { [ -e /dev/net/tun ] || [ -e /dev/tun ] || [ "$(uname -s)" != Linux ] || [ "${cli%% *}" = docker ]; }

# Without an interface, ZeroTier still asks for the network, but does not list it. The tun device may be in another container.
has_interface() {
  row=$(row_of "$network")
  case $row in '' | PORT_ERROR*) return 1 ;; esac
  has_tun || grep -qsF "$(echo "$row" | cut -d ' ' -f 3):" /proc/net/dev
}

# join_network joins, or calls give_up.
join_network() {
  is_joined "$network" || joined=1
  zt join "$network" >/dev/null
  ! await 3 has_interface || return 0
  why='it needs a tun device (/dev/net/tun) and the capability NET_ADMIN'
  has_tun || why='there is no tun device (/dev/net/tun)'
  give_up "ZeroTier cannot create its network interface: $why. Start a container with --device /dev/net/tun --cap-add NET_ADMIN;
on a host, run modprobe tun."
}

# undo_after COMMANDS prints a line that runs them, and takes back what boot.sh has done.
# All networks of the cluster share the planet and the moon, so the line removes these and the job only if ZeroTier lists no such network.
undo_after() {
  shared=$undo_moon what=moon
  [ -n "$guest" ] || [ ! -e "$backup" ] || shared=$undo_planet what=planet
  [ -z "$undo_job" ] || shared="$undo_job${shared:-true}" what=planet
  is_needed="! $shown_cli info >/dev/null || $shown_cli listnetworks | grep -Eq 'listnetworks ($controllers)'"
  set -- "$undo_boot$1${shared:+; if $is_needed; then echo 'The $what stays, because another network may need it.'; else $shared; fi}"
  printf 'This command undoes it all:\n\n  %s\n\n' "$1"
}
