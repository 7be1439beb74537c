# Stops writers while their lease is expired, even if the daemon is dead. Exits when none is left.
# $directory/lease holds the expiry time in hundredths of a second since boot, and then PID:START_TICKS for
# each known process, TASK.ATTEMPT for each attempt, and `starting` if an attempt has no process yet.
# $directory/stopped lists the processes that a guard has stopped. The file $frozen exists during a snapshot.
# shellcheck disable=SC2154 # The caller sets $directory and $frozen.
set -f

# Reads the state and start time of the process $1. Its name can contain spaces, parentheses and newlines.
inspect() {
  stat=
  while read -r line; do stat=$line; done <"/proc/$1/stat"
  set -- ${stat##*)}
  state=${1:-Z} parent=$2 start=${20}
}

# Whether the process PID:START_TICKS still exists.
is_alive() {
  inspect "${1%:*}"
  [ "$state" != Z ] && [ "$start" = "${1#*:}" ]
}

is_nsenter() {
  read -r name <"/proc/$1/comm" && [ "$name" = nsenter ]
}

# Adds the process $1 to `stopped`.
remember() {
  inspect "$1"
  case "$stopped " in
  *" $1:$start "*) ;;
  *) stopped=" $1:$start$stopped"; echo "$1:$start" >>"$directory/stopped" ;;
  esac
}

# Stops each generation of processes before it lists the next, so that no fork escapes. Adds them to `held`.
stop() {
  while [ $# -gt 0 ]; do
    parents=
    for pid; do
      case "$held " in *" $pid "*) continue ;; esac
      parents="$parents|$pid"
      case "$wrappers " in *" $pid "*) continue ;; esac
      is_nsenter "$pid" && continue
      held="$held $pid"
      inspect "$pid"
      [ "$state" = T ] || { remember "$pid"; kill -s STOP "$pid"; }
      # nsenter stops itself with its child. It must continue when that child is resumed or killed.
      [ "$state" != Z ] && is_nsenter "$parent" && held="$held $parent" && remember "$parent"
    done
    [ "$parents" ] || return
    # shellcheck disable=SC2046 # Each pid is one argument.
    set -- $(set +f; grep -lsE "^PPid:.(${parents#|})\$" /proc/[0-9]*/status | cut -d/ -f3)
  done
}

# Resumes the processes that are not held: children first, so that no shell finds a stopped job.
resume() {
  [ "$stopped" ] || return
  kept=
  for process in $stopped; do
    is_alive "$process" || continue
    case "$held " in
    *" ${process%:*} "*) kept="$kept $process" ;;
    *) kill -s CONT "${process%:*}" ;;
    esac
  done
  stopped=$kept
  [ "$stopped" ] || rm -f "$directory/stopped"
}

# Lists the processes that have the variable $1. The read blocks on a process that waits for a hung disk.
marked() {
  set +f
  timeout -s KILL 3 grep --line-buffered -lszxF "$1" /proc/[0-9]*/environ | cut -d/ -f3
}

# Stops the processes of the attempt $1 that descend from no known process. Its wrappers, such as runc, have
# no MUSTER_TASK. They keep running, because they must report its exit.
stop_attempt() {
  found=
  for pid in $(marked "MUSTER_TASK=${1%.*}"); do
    grep -qszxF "MUSTER_ATTEMPT_NUMBER=${1##*.}" "/proc/$pid/environ" && found="$found $pid"
  done
  for pid in $(marked "MUSTER_ATTEMPT=$1"); do
    case "$found " in *" $pid "*) ;; *) wrappers="$wrappers $pid" ;; esac
  done
  stop $wrappers $found
  wrappers=
}

while read -r process; do stopped=" $process$stopped"; done <"$directory/stopped"
# How long after the expiry a launch may still produce a process.
launch_time=12000
# If a failing disk makes the file unreadable, the last lease stays in force.
while [ -e "$directory/lease" ] || [ ! -e "${directory%/*}" ]; do
  read -r line <"$directory/lease" && lease=$line
  read -r uptime _ </proc/uptime
  overdue=$((${uptime%.*}${uptime#*.} - ${lease%% *}))
  alive='' attempts='' starting=''
  for word in ${lease#* }; do
    case $word in
    *:*) is_alive "$word" && alive="$alive ${word%:*}" ;;
    *.*) attempts="$attempts $word" ;;
    starting) [ $overdue -lt $launch_time ] && starting=1 ;;
    esac
  done
  if [ $overdue -ge 0 ]; then
    stop $alive
    for attempt in $attempts; do stop_attempt "$attempt"; done
  fi
  [ "$alive$held$starting" ] || break
  [ -e "$frozen" ] || resume
  held=
  sleep 1
done
resume
