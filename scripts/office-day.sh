#!/usr/bin/env bash
# office-day.sh [HOURS]: prints the story of an office of 20 devices, by default for a day. make long NAME=office plays it.
set -euo pipefail
hours=${1:-24}

cat <<'END'
# Every five minutes a laptop sleeps, wakes, roams or restarts. Every half hour the power fails at the office, and its users must not wait.

servers a1 a2 a3
device files{1..2} with near=a1 nat=ordinary lan=office multicasts
device desk{1..6} with near=a1 nat=ordinary lan=office multicasts client=1.16
device laptop{1..10} with near=a2 nat=ordinary multicasts
device user{1..2} with near=a3 nat=ordinary pings=files{1..2} seldom

continue after 2m
END

for ((half = 0; half < 2 * hours; half++)); do
  sleeper=laptop$((1 + half % 10)) roamer=laptop$((1 + (half + 3) % 10)) restarter=laptop$((1 + (half + 7) % 10))
  cat <<END

sleep $sleeper
continue after 5m

renumber $roamer
continue after 5m

restart $restarter
continue after 5m

sleep $roamer $restarter
continue after 1m

stop-client files{1..2} desk{1..6}
restart-router files1
after 1s start-client
continue after 9m
expect user{1..2} served within 5s

wake
continue after 5m
END
done
