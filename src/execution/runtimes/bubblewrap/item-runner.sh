# The item runner is process 1 of a shared sandbox. It executes the items of a job array one after another.
#
#   sh item-runner.sh private   the sandbox has its own network
#   sh item-runner.sh host      it is in the host's network
#
# It has taken over stdin and stdout from its runner, and descriptor 4 is the runner's journal. The runner
# has claimed a first, empty item. stdin then has the line `item DIRECTORY [LEASE]` for each further one, and
# anything else ends the sandbox. stdout has the line `item ended` for each. LEASE is as in runner.sh.
#
# If an item leaves anything behind, the item runner exits with the item's status. The kernel then destroys
# the sandbox, and the runner reports the status as it does for a sandbox that is not shared.
#
# The kernel protects process 1 from signals for which it has no handler. The shell's executable is not
# readable, so an item can neither trace this process nor reach its descriptors.

exec 2>/dev/null
trap : HUP INT QUIT TERM USR1 USR2 PIPE ALRM
network=$1
# Only builtins run here. Each item sets its own PATH.
# shellcheck disable=SC2123
PATH=/dev/null

has_entries() {
  # An item can hide entries by changing the directory's mode.
  [ -r "$1" ] && [ -w "$1" ] && [ -x "$1" ] || return 0
  for entry in "$1"/* "$1"/.*; do
    case $entry in */. | */..) continue ;; esac
    if [ -e "$entry" ] || [ -L "$entry" ]; then return 0; fi
  done
  return 1
}

# A socket in TIME_WAIT would block its port for the next item.
has_sockets() {
  while read -r protocol _ used _ _ _ waiting _; do
    if [ "$protocol" = TCP: ]; then
      [ "$used $waiting" != '0 0' ]
      return
    fi
  done </proc/net/sockstat
  return 1
}

# `read` makes one system call per byte, so first execute the table: its titles call `key`, and the line of an
# object, which has only numbers, fails.
key() { _titles=1; }
has_objects() {
  _titles=
  # shellcheck source=/dev/null
  command . "$1" && [ "$_titles" ] && return 1
  { read -r _ && read -r _; } <"$1"
}

has_leftovers() {
  kill -s 0 -- -1 && return
  has_entries /dev/shm && return
  has_entries /run/muster/mqueue && return
  for kind in shm sem msg; do
    has_objects /proc/sysvipc/$kind && return
  done
  [ "$network" = private ] && has_sockets
}

while :; do
  (
    exec 4>&-
    . /run/muster/start
  )
  status=$?
  has_leftovers && exit $status
  read -r uptime _ </proc/uptime
  { times && echo "exit $status ${uptime:--} idle"; } >&4 || exit $status
  echo item ended
  read -r request directory lease && [ "$request" = item ] || exit 0
  { echo "claim $directory" && times; } >&4 || exit 1
  [ "$lease" ] || continue
  read -r uptime _ </proc/uptime
  [ "$lease" -gt "${uptime%.*}${uptime#*.}" ] || { echo expired >&4; exit 1; }
done
