# The job finds the root by its name if all addresses in the planet are gone. These functions set the command $undo_job, which ends with "; ".

quoted() { printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"; }

# job_text prints the job. It runs as root, so it is not kept in the directory of ZeroTier, which belongs to another user.
job_text() {
  echo '# Fetches a new planet for ZeroTier by the name of its root, when the root has been unreachable for a minute.'
  echo "# To remove it: sh $job_file remove"
  echo "self=$job_file label=zerotier-planet-$address scheduler=$scheduler roots='$roots'"
  program=${cli%% *} # a scheduler has a short PATH
  echo "cli=$(quoted "$(command -v "$program")${cli#"$program"}")"
  echo "home=$(quoted "$home") other_home=$(quoted "$other_home") restart=$(quoted "$restart")"
  cat <<'END_OF_JOB'
@JOB_BODY@
END_OF_JOB
}

find_scheduler() {
  if [ -d /var/run/systemd/system ]; then
    echo systemd
  elif [ -d /Library/LaunchDaemons ]; then
    echo launchd
  else
    command -v crontab >/dev/null && echo cron
  fi
}

# keep_job FLAGS... installs the job, or removes it after --no-job. The device also works without it.
keep_job() {
  job_file=/etc/zerotier-planet/$address
  case " $* " in *' --no-job '*)
    [ ! -e "$job_file" ] || sh "$job_file" remove
    return 0
    ;;
  esac
  [ -z "$guest" ] || return 0 # it finds the cluster through the roots of its own planet
  if ! scheduler=$(find_scheduler) || [ -z "$restart" ]; then
    echo 'No job can run here that finds the server by its name. If the server gets a new address, install the planet again.' >&2
  elif mkdir -p "${job_file%/*}" && job_text >"$job_file.new" && mv -f "$job_file.new" "$job_file" && sh "$job_file" install; then
    [ ! -f /etc/config/zerotier ] || keep_in_firmware_upgrade "${job_file%/*}/"
    undo_job="${sudo}sh $job_file remove; "
    echo "A job of $scheduler finds the server by the name @JOB_NAME@ if its address changes."
    echo 'To go without it, run the install command with this at its end: sh --no-job'
  else
    [ ! -e "$job_file" ] || sh "$job_file" remove
    echo "The job that finds the server by its name could not be added to $scheduler." >&2
  fi
}
