usual_home=/var/lib/zerotier-one

# read_process PID sets process_home, program and options. It fails for a process that is not the ZeroTier of this machine.
read_process() {
  # Any user can give a program this name, and root would start it again.
  owner=$(sed -n 's/^Uid:[^0-9]*\([0-9]*\).*/\1/p' "/proc/$1/status" 2>/dev/null)
  [ "$owner" = 0 ] || [ "${owner:-none}" = "$(id -u zerotier-one 2>/dev/null)" ] || return 1
  # In a container, root may not follow these links of another user's process.
  [ ! -e "/proc/$1/ns/net" ] || [ "/proc/$1/ns/net" -ef /proc/self/ns/net ] || return 1
  process_home=$({ tr '\0' '\n' <"/proc/$1/environ"; } 2>/dev/null | sed -n 's/^ZEROTIER_HOME=//p')
  program='' options=''
  while IFS= read -r word; do
    case $program:$word in
    :zerotier-one | :*/zerotier-one) program=$word ;;
    :*) ;;
    *:-q* | *:-i*) return 1 ;; # the command-line tools
    *:-U | *:-p[0-9]*) options="$options $word" ;;
    *:-* | *:) ;;
    *) process_home=$word ;;
    esac
  done <<END_OF_ARGUMENTS
$({ tr '\0' '\n' <"/proc/$1/cmdline"; } 2>/dev/null)
END_OF_ARGUMENTS
  [ -n "$program" ] || return 1
  process_home=$(path_of "$1" "${process_home:-$usual_home}")
  case $owner:$program in
  0:*/*) program=$(path_of "$1" "$program") ;;
  *) program=$(command -v zerotier-one) ;;
  esac
  # Its directory is another one if it runs in a container with the network of this machine.
  [ -d "$process_home" ] && { [ ! -e "/proc/$1/root" ] || [ "/proc/$1/root$process_home" -ef "$process_home" ]; }
}

# path_of PID PATH prints the path as that process means it.
path_of() {
  case $2 in
  /*) echo "${2%/}" ;;
  *) echo "$(cd -P "/proc/$1/cwd" 2>/dev/null && pwd)/${2%/}" ;;
  esac
}

# find_process HOME sets pid, unit and what read_process sets. If HOME is empty, it takes the usual one, or else the only one.
find_process() {
  others='' count=0
  for pid in $(set +f; grep -lsx zerotier-one /proc/[0-9]*/comm | sed 's|/comm$||; s|.*/||'); do
    read_process "$pid" || continue
    unit=$(sed -n 's|.*/\([^/]*zerotier[^/]*\.service\)$|\1|p' "/proc/$pid/cgroup" 2>/dev/null | head -n 1)
    [ ! "$process_home" -ef "${1:-$usual_home}" ] || return 0
    others="$others $process_home" only_home=$process_home count=$((count + 1))
  done
  pid='' process_home='' unit=''
  [ -z "$1" ] && [ "$count" -gt 0 ] || return 0
  [ "$count" = 1 ] || fail "ZeroTier runs in several directories:$others. Name one: export ZEROTIER_HOME=DIRECTORY. Nothing was changed."
  find_process "$only_home"
}

# use_process is the part of find_client for a ZeroTier without the usual service.
use_process() {
  command -v zerotier-cli >/dev/null || cli="$program -q"
  started_as=$program started_with=$options
  if [ -n "$unit" ] && systemctl cat "$unit" >/dev/null 2>&1; then
    restart="systemctl restart $unit"
  elif [ "$pid" = 1 ] || [ ! -x "$program" ]; then
    restart='' # a container ends with its first process
  else
    by_hand=1
    restart="kill \"\$(${sudo}cat '$home/zerotier-one.pid')\" && sleep 3 && $sudo'$program' -d$options '$home'"
  fi
}

process_runs() { find_process "$home" && [ -n "$pid" ]; }
process_is_gone() { ! read_process "$1"; }

restart_process() {
  if process_runs; then
    echo "Restarting ZeroTier (process $pid). If that ends this container, start it, and run this again."
    kill "$pid" && await 20 process_is_gone "$pid" || return 1
    ! await 3 process_runs || return 0 # a supervisor has started it
  fi
  # shellcheck disable=SC2046,SC2086 # setsid may be missing, and there may be several options
  $(command -v setsid) "$started_as" -d $started_with "$home" </dev/null >/dev/null 2>&1 &
  await 10 process_runs
}
