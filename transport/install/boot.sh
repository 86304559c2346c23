# A device must be in the network after a reboot, too. These functions set the commands $undo_moon and $undo_boot, which ends with "; ".

# listed_in_openwrt NETWORK. OpenWrt builds the home of ZeroTier again at each start, and joins only the networks of its configuration.
listed_in_openwrt() { uci -q show zerotier | grep -Eq "\.(id|join)=.*$1"; }

# Since version 1.14.1 the package has the section "global", and a section for each network. Before, a section had a list of networks.
list_in_openwrt() {
  if [ "$section" != global ]; then
    undo_boot="${sudo}uci del_list zerotier.$section.join=$network; ${sudo}uci commit zerotier; "
    listed_in_openwrt "$network" || { uci add_list "zerotier.$section.join=$network" && uci commit zerotier; }
    return
  fi
  entry=zerotier.zt_$network
  if ! listed_in_openwrt "$network"; then
    uci set "$entry=network" && uci set "$entry.id=$network" || return
    for option in allowManaged:allow_managed allowGlobal:allow_global allowDefault:allow_default allowDNS:allow_dns; do
      case $(zt get "$network" "${option%:*}" 2>/dev/null) in
      1 | true) uci set "$entry.${option#*:}=1" ;;
      0 | false) uci set "$entry.${option#*:}=0" ;;
      esac
    done
    uci commit zerotier || return
  fi
  # A section with another name is the owner's.
  ! uci -q show zerotier | grep -qF "$entry.id=" || undo_boot="${sudo}uci delete $entry; ${sudo}uci commit zerotier; "
}

# keep_after_reboot fails if it knows how to, but cannot. If nothing starts ZeroTier at boot, it can only warn.
keep_after_reboot() {
  undo_boot=''
  if [ -f /etc/config/zerotier ]; then
    list_in_openwrt || return
    [ ! -d /etc/rc.d ] || /etc/init.d/zerotier enabled || /etc/init.d/zerotier enable
  elif [ "${restart%% *}" = systemctl ]; then
    systemctl is-enabled --quiet "${restart##* }" || systemctl enable --quiet "${restart##* }"
  elif [ "${restart%% *}" = docker ]; then
    [ "$(docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' "$container")" != no ] ||
      echo "The container $container does not start after a reboot. To change that: docker update --restart unless-stopped $container" >&2
  elif [ -n "$by_hand" ]; then
    echo 'ZeroTier has no service here. This device is in the network after a reboot only if something starts ZeroTier.' >&2
  fi
}

lost_at_reboot='This device is in the network now, but will not be after a reboot: the settings of its service cannot be changed.'

moon() {
@MOON@
}

# orbit_moon lets a device with the foreign planet relay through the cluster. The device also works without that.
orbit_moon() {
  undo_moon=''
  [ -n "$guest" ] && [ -n "$moon_id" ] || return 0
  moon_file=moons.d/000000$moon_id.moon
  # With copy_config_path, OpenWrt runs ZeroTier in a copy of its home.
  running_home=$home
  [ ! -f /etc/config/zerotier ] || running_home=$usual_home
  if write_moon "$home" && write_moon "$running_home" && zt orbit "$moon_id" "$moon_id" >/dev/null; then
    undo_moon="$shown_cli deorbit $moon_id; ${sudo}rm -f '$home/$moon_file'"
  else
    echo "The moon of the cluster could not be added, so this device relays only through the roots of its planet." >&2
  fi
}

# write_moon HOME keeps a file that exists: it may be a moon that the operator has made.
write_moon() {
  [ ! -s "$1/$moon_file" ] || return 0
  mkdir -p "$1/moons.d" && moon >"$1/moon.new" && mv -f "$1/moon.new" "$1/$moon_file"
}
