#!/bin/sh
# Holds a writable mount open for one attempt, because syncfs(2) reports every failed write since its
# descriptor was opened. On SIGHUP, runs the share helper in the arguments, and records its exit status.
set -u
: "${place:?}" "${relay:?}" "${uid:?}"
exec 3<"$place/mount" 9<"$1"
shift
trap 'trap "" HUP
  setpriv --reuid="$uid" --regid="$uid" --clear-groups --no-new-privs /proc/self/fd/9 "$@" flush
  echo $? >"$place/flush-$$"
  kill 0' HUP
echo $$
exec >/dev/null 2>&1
while kill -0 "$relay"; do
  sleep 10 3<&- &
  wait
done
