# Stops writers while their lease is expired, even if the daemon is dead. Exits when none is left.
#   sh -c '…' sh DIRECTORY FROZEN
# DIRECTORY/lease holds the expiry time in hundredths of a second since boot, then PID:START_TICKS for each
# process. DIRECTORY/stopped lists the pids that a guard has stopped. FROZEN exists during a snapshot.
set -f
directory=$1 frozen=$2

# Reads the state and start time of the process $1. Its name can contain spaces, parentheses and newlines.
inspect() {
  stat=
  while read -r line; do stat=$line; done <"/proc/$1/stat"
  set -- ${stat##*)}
  state=${1:-Z} start=${20}
}

# Stops each generation of processes before it lists the next, so that no fork escapes. Adds them to `held`.
stop() {
  while [ $# -gt 0 ]; do
    parents=
    for pid; do
      parents="$parents|$pid" held="$held $pid"
      inspect "$pid"
      [ "$state" = T ] && continue
      case "$stopped " in
      *" $pid "*) ;;
      *) stopped=" $pid$stopped"; echo "$pid" >>"$directory/stopped" ;;
      esac
      kill -s STOP "$pid"
    done
    set -- $(set +f; grep -lsE "^PPid:.(${parents#|})\$" /proc/[0-9]*/status | cut -d/ -f3)
  done
}

# Resumes the processes that are not held: children first, so that no shell finds a stopped job.
resume() {
  [ "$stopped" ] || return
  kept=
  for pid in $stopped; do
    case "$held " in
    *" $pid "*) kept="$kept $pid" ;;
    *) kill -s CONT "$pid" ;;
    esac
  done
  stopped=$kept
  [ "$stopped" ] || rm -f "$directory/stopped"
}

while read -r pid; do stopped=" $pid$stopped"; done <"$directory/stopped"
# If a failing disk makes the file unreadable, the last lease stays in force.
while [ -e "$directory/lease" ] || [ ! -e "${directory%/*}" ]; do
  read -r line <"$directory/lease" && lease=$line
  alive=
  for process in ${lease#* }; do
    inspect "${process%:*}"
    [ "$state" != Z ] && [ "$start" = "${process#*:}" ] && alive="$alive ${process%:*}"
  done
  [ "$alive" ] || break
  read -r uptime idle </proc/uptime
  [ "${lease%% *}" -gt "${uptime%.*}${uptime#*.}" ] || stop $alive
  [ -e "$frozen" ] || resume
  held=
  sleep 1
done
resume
