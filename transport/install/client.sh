roots='@ROOTS@'
relay='@RELAY@' # serves clients over TCP

planet() {
@PLANET@
}

fail() {
  echo "$1" >&2
  exit 1
}

# await SECONDS COMMAND... repeats a command until it succeeds.
await() {
  end=$(($(date +%s) + $1))
  shift
  until "$@"; do
    [ "$(date +%s)" -lt "$end" ] || return 1
    sleep 0.2 2>/dev/null || sleep 1
  done
}

zt() { $cli ${other_home:+"-D$other_home"} "$@"; }

@PROCESS@
# find_client finds the directory of ZeroTier, its command-line tool, and the command that restarts it. That is empty if there is none.
find_client() {
  cli=zerotier-cli other_home='' by_hand=''
  find_process "${ZEROTIER_HOME:-}"
  home=${process_home:-${ZEROTIER_HOME:-$usual_home}}
  [ "$home" = "$usual_home" ] || other_home=$home
  if [ -d '/Library/Application Support/ZeroTier/One' ]; then
    home=${other_home:-'/Library/Application Support/ZeroTier/One'}
    restart='launchctl kickstart -k system/com.zerotier.one'
  elif [ -d /var/db/zerotier-one ]; then
    home=${other_home:-/var/db/zerotier-one}
    restart='service zerotier restart'
  elif [ -f /etc/config/zerotier ]; then
    restart='/etc/init.d/zerotier restart'
    find_openwrt_home
  elif systemctl cat zerotier-one.service >/dev/null 2>&1 && { [ -z "$pid" ] || [ "$unit" = zerotier-one.service ]; }; then
    restart='systemctl restart zerotier-one'
  elif [ -x /etc/init.d/zerotier-one ] && [ -z "$other_home" ] && [ "$pid" != 1 ]; then
    restart='/etc/init.d/zerotier-one restart'
  elif [ -d /var/snap/zerotier/common ] && { [ -z "$other_home" ] || [ "$home" -ef /var/snap/zerotier/common ]; }; then
    home=/var/snap/zerotier/common
    restart='snap restart zerotier'
    cli=zerotier other_home=''
  elif [ -n "$pid" ]; then
    use_process
  elif container=$(docker ps --format '{{.Image}} {{.Names}}' 2>/dev/null | sed -n '/planet/d; s/^[^ ]*zerotier[^ ]* //p' | head -n 1) && [ -n "$container" ]; then
    home=$(docker inspect -f '{{range .Mounts}}{{if eq .Destination "/var/lib/zerotier-one"}}{{.Source}}{{end}}{{end}}' "$container")
    restart="docker restart $container"
    cli="docker exec $container zerotier-cli"
    [ -n "$home" ] || fail "The container $container has no volume for /var/lib/zerotier-one, so it would lose the planet. Nothing was changed."
  elif zt info 2>/dev/null | grep -q '^200 info'; then
    restart='' # it runs where this script cannot see it, such as in another container
  elif command -v zerotier-one >/dev/null; then
    fail "ZeroTier does not run: start it with zerotier-one -d${other_home:+ $other_home}. Nothing was changed."
  else
    fail 'No service of ZeroTier was found. Install ZeroTier first: https://www.zerotier.com/download/'
  fi
  [ -d "$home" ] || fail "The directory $home does not exist. Start ZeroTier once, then run this again."
}

restart_client() {
  if [ -n "$by_hand" ]; then restart_process; else $restart; fi
}

# OpenWrt empties the directory of ZeroTier at each start, except for what is in config_path.
find_openwrt_home() {
  section=$(uci -q show zerotier | sed -n "s/^zerotier\.\([^.]*\)\.enabled='1'/\1/p" | head -n 1)
  [ -n "$section" ] || section=$(uci -q show zerotier | sed -n 's/^zerotier\.\([^.]*\)\.config_path=.*/\1/p' | head -n 1)
  [ -n "$section" ] || fail 'ZeroTier is off: enable it in /etc/config/zerotier, then run this again.'
  configured=$(openwrt_option config_path)
  home=${configured:-/etc/zerotier}
  # A firmware upgrade keeps config_path but not its directory. ZeroTier does not start without the directory.
  keep_in_firmware_upgrade "${home%/}/" || fail "Cannot write $kept. Nothing was changed."
  if [ -z "$configured" ]; then
    # Without the copy, ZeroTier runs in this directory, and writes its metrics to flash every five seconds.
    if mkdir -p "$home" && uci set "zerotier.$section.config_path=$home" && uci set "zerotier.$section.copy_config_path=1"; then
      uci commit zerotier && return 0
    fi
    fail 'Cannot set config_path in /etc/config/zerotier.'
  elif [ "$(openwrt_option copy_config_path)" != 1 ]; then # the owner may rely on what ZeroTier stores there
    echo "ZeroTier writes to $home every few seconds. If that is flash memory, let it run in RAM:"
    echo "  uci set zerotier.$section.copy_config_path=1 && uci commit zerotier && $restart"
  fi
}

openwrt_option() {
  uci -q show zerotier | grep -F "zerotier.$section.$1=" | sed "s/^[^=]*='\(.*\)'/\1/" | tail -n 1
}

# keep_in_firmware_upgrade PATH adds a file or a directory to those that OpenWrt keeps.
keep_in_firmware_upgrade() {
  kept=/etc/sysupgrade.conf
  ! grep -qsxF -e "${1%/}" -e "${1%/}/" "$kept" || return 0
  [ -z "$(tail -c 1 "$kept" 2>/dev/null)" ] || echo >>"$kept"
  echo "$1" >>"$kept"
}

# begin checks the rights, and finds ZeroTier.
begin() {
  PATH=$PATH:/usr/sbin:/sbin:/usr/local/sbin:/usr/local/bin:/snap/bin
  [ "$(id -u)" = 0 ] || fail 'Run this as root.'
  umask 022
  trap '' HUP # the terminal may be connected through ZeroTier
  sudo=$(command -v sudo >/dev/null && echo 'sudo ')
  find_client
  [ -z "$other_home" ] || export ZEROTIER_HOME="$other_home"
  shown_cli="$sudo$cli${other_home:+ -D'$other_home'}"
  file=$home/planet
  backup=$home/planet.before
  undo_planet="${sudo}mv -f '$backup' '$file' && $sudo$restart"
  [ -n "$restart" ] || undo_planet="${sudo}mv -f '$backup' '$file' && echo 'Now restart ZeroTier.'"
}

replace_planet() {
  if grep -Eq "^($roots):" "$home/identity.public" 2>/dev/null; then
    fail "The ZeroTier in $home has the identity of the root itself, and must not run beside it. Nothing was changed."
  fi

  planet >"$file.new"
  if [ "$(wc -c <"$file.new")" -ne @SIZE@ ]; then
    rm -f "$file.new"
    fail "Cannot write $file.new: is the disk full? Nothing was changed."
  fi
  if [ ! -e "$backup" ]; then # a later run must keep the backup of the first run
    if [ -e "$file" ]; then cp -p "$file" "$backup"; else : >"$backup"; fi || fail "Cannot write $backup. Nothing was changed."
  fi
  mv -f "$file.new" "$file" || fail "Cannot replace $file. Nothing was changed."
}

root_answers() {
  zt listpeers 2>/dev/null | grep -Eq " ($roots) [^-].* PLANET"
}

explain_silence() {
  [ ! -S /var/lib/rootd/admin.sock ] || grep -qs primaryPort "$home/local.conf" ||
    fail 'The root does not answer. rootd runs on this machine: if it has the port of ZeroTier, set another "primaryPort" in local.conf.'
  echo "The root does not answer yet. Does a firewall block UDP to @ENDPOINTS@? To see it: $shown_cli peers" >&2
  [ -z "$relay" ] || fail "If UDP stays blocked, use TCP: put this into $home/local.conf, and restart ZeroTier:

  {\"settings\": {\"tcpFallbackRelay\": \"$relay\"}}
"
}
