# The runner: executes one attempt after the other and keeps their exit statuses. It belongs to no
# daemon: when the daemon dies, the running attempt goes on and its status is written all the same.
#
#   sh runner.sh UID     every process of this UID belongs to its attempts, and ends with them
#   sh runner.sh ''      attempts share the daemon's uid; who else runs there is none of its business
#
# In an attempt's folder it may read, and write only where the daemon has made room for that: `runner/`.
#
# It stands in the folder of all attempts. stdin: one line per attempt, `FOLDER FLAGS MARKER`; a flag
# `l` means that a lease ends it, `-` is no flag. stdout:
#   ready                  no process of an earlier attempt is left on this uid
#   refused                somebody else has claimed that attempt, or the disk is full
#   started PID            (printed by the start script) the command is about to be executed
#   exit STATUS WORDS      behind two lines of `times`: the attempt is over and its processes are gone
#
# Only builtins on this path: a process more per attempt would cost a third of the rate.

uid=$1
umask 022
# Handlers, not "ignore": an ignored signal would stay ignored in every command.
trap : HUP INT QUIT USR1 USR2 PIPE ALRM
# A machine that shuts down asks every process to end: what the attempt makes of that is not its result.
trap terminated=1 TERM

# Kills what is left on this uid. Once is enough: the kernel lets no fork slip through, and it says
# "done" in any case, so asking again would not tell whether somebody is left.
end_leftovers() {
  [ "$uid" ] && kill -s KILL -- -1
}

# Kills the attempt's processes by their marker, where no uid tells them from others.
end_marked() {
  rounds=0
  clean=
  while [ $rounds -lt 20 ]; do
    rounds=$((rounds + 1))
    # Its status tells of files that could not be read, which there always are.
    marked=$(grep -lszxF "MUSTER_ATTEMPT=$1" /proc/[0-9]*/environ)
    if [ ! "$marked" ]; then
      # Who executes a program just then shows no mark.
      [ "$clean" ] && return
      clean=1
      continue
    fi
    clean=
    for file in $marked; do
      pid=${file#/proc/}
      kill -s KILL "${pid%/environ}"
    done
  done
}

# Ends the attempt when its lease is over, or when the runner is gone. `lease` holds the end in
# hundredths of a second since boot, as in /proc/uptime, which also counts while the machine sleeps.
guard_lease() {
  trap : HUP INT QUIT TERM USR1 USR2 PIPE ALRM
  deadline=
  while kill -s 0 $$; do
    read -r line <"$1/lease"
    case $line in '' | *[!0-9]*) ;; *) deadline=$line ;; esac
    read -r uptime idle </proc/uptime
    left=$((${deadline:-0} - ${uptime%.*}${uptime#*.}))
    if [ $left -le 0 ]; then
      echo lease >"$1/runner/expired"
      break
    fi
    if [ $left -ge 100 ]; then
      sleep 1
    else
      [ $left -ge 10 ] || left=0$left
      sleep "0.$left" || sleep 1
    fi
  done
  end_leftovers
  end_marked "$2"
}

# Whoever creates the file `claim` owns the attempt: noclobber opens it with O_EXCL. The room for
# `status` is taken at once: if the disk is full at the end, that must be known all the same.
claim() {
  set -C
  { echo "$identity" && times; } >"$1/runner/claim" && echo "$blank" >"$1/runner/status"
  claimed=$?
  set +C
  return $claimed
}

execute() {
  if ! claim "$1"; then
    echo refused
    return
  fi
  guard=
  case $2 in *l*)
    guard_lease "$1" "$3" </dev/null >/dev/null &
    guard=$!
    ;;
  esac
  terminated=
  # In the foreground, because background commands would have SIGINT ignored.
  (. "./$1/start")
  words=$?
  if [ "$guard" ]; then
    kill -s KILL "$guard"
    wait "$guard"
    # The guard may have been about to end them, and there may be no daemon to do it.
    [ "$uid" ] || end_marked "$3"
  fi
  end_leftovers
  [ -e "$1/runner/failed" ] && words="$words failed"
  [ -e "$1/runner/expired" ] && words="$words lease"
  [ "$terminated" ] && words="$words terminated"
  # In place, as the file of a full disk could not be written again once it was emptied.
  { times && echo "exit $words"; } 1<>"$1/runner/status"
  times
  echo "exit $words"
}

# The uid must really be what the daemon meant, before anything is killed on it.
if [ "$uid" ]; then
  while read -r name real effective saved filesystem; do
    [ "$name" = Uid: ] && break
  done </proc/self/status
  [ "$real $effective $saved $filesystem" = "$uid $uid $uid $uid" ] && [ "$uid" -gt 0 ] || exit 1
  end_leftovers
fi
# Field 22 of stat is the start time; fields are counted behind the name, which may hold anything.
read -r stat </proc/self/stat
set -- ${stat##*) }
start_ticks=${20}
boot=-
read -r boot </proc/sys/kernel/random/boot_id
identity="$$ $start_ticks ${boot:--}"
# As long as the longest status: two lines of `times` and all words.
blank='          '
blank=$blank$blank$blank$blank
blank=$blank$blank$blank$blank
echo ready
while read -r folder flags marker; do
  execute "$folder" "$flags" "$marker"
done
