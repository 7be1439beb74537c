# The runner executes attempts one at a time and records their exit statuses. It does not depend on the
# daemon: if the daemon dies, the current attempt continues and its status is still written.
#
#   sh runner.sh UID     all processes of this UID belong to its attempts and are killed when they end
#   sh runner.sh ''      attempts share the daemon's uid, so other processes of that uid are left alone
#
# Its working directory is the attempts directory. stdin has one line per attempt:
# `FLAGS DIRECTORY MARKER HOME`. FLAGS is `l` for a leased attempt and `-` otherwise. The runner sources
# `HOME/start` and appends to `HOME/journal` (see journal.ts). stdout:
#   ready         no process of an earlier attempt is left on this uid
#   started PID   (printed by the start script) the command is about to be executed
#   ended         the attempt and all its processes have ended
#
# Use only builtins on the per-attempt path. One extra process per attempt cuts throughput by a third.

uid=$1
umask 022
# Use handlers instead of ignoring the signals, because commands would inherit ignored signals.
trap : HUP INT QUIT USR1 USR2 PIPE ALRM
# Record SIGTERM. At system shutdown every process gets it, and the attempt then counts as interrupted.
trap terminated=1 TERM

# Kills all other processes of this uid. One call is enough, because no fork can race with it. It always
# reports success, so repeating it would not show whether any process remains.
end_leftovers() {
  [ "$uid" ] && kill -s KILL -- -1
}

# For attempts that share a uid: kills the processes whose environment has MUSTER_ATTEMPT=$1.
end_marked() {
  rounds=0
  clean=
  while [ $rounds -lt 20 ]; do
    rounds=$((rounds + 1))
# Ignore grep's exit status, because some files are always unreadable.
    marked=$(grep -lszxF "MUSTER_ATTEMPT=$1" /proc/[0-9]*/environ)
    if [ ! "$marked" ]; then
# A process shows no marker during exec, so require two empty scans in a row.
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

# Kills the attempt when its lease expires or the runner dies. `lease` holds the expiry time in hundredths
# of a second since boot, as in /proc/uptime, which keeps counting while the machine is suspended.
guard_lease() {
  trap : HUP INT QUIT TERM USR1 USR2 PIPE ALRM
  deadline=
  while kill -s 0 $$; do
    read -r line <"$1/lease"
    case $line in '' | *[!0-9]*) ;; *) deadline=$line ;; esac
    read -r uptime _ </proc/uptime
    left=$((${deadline:-0} - ${uptime%.*}${uptime#*.}))
    if [ $left -le 0 ]; then
      echo expired >>"$journal"
      break
    fi
    if [ $left -ge 100 ]; then
      sleep 1
    else
      [ $left -ge 10 ] || left=0$left
      sleep "0.$left" || sleep 1
    fi
  done
# AppArmor can deny the signals below, but not this write.
  [ -e "$1/leased-group" ] && read -r group <"$1/leased-group" && [ -w "$group/cgroup.kill" ] &&
    echo 1 >"$group/cgroup.kill"
  end_leftovers
  end_marked "$2"
}

execute() {
  journal=$home/journal
  { echo "claim $directory" && times; } >>"$journal" || return
  guard=
  case $flags in l)
    guard_lease "$directory" "$marker" </dev/null >/dev/null &
    guard=$!
    ;;
  esac
  terminated=
# Run in the foreground, because the shell ignores SIGINT in background commands.
  # shellcheck source=/dev/null
  (. "./$home/start")
  status=$?
  if [ "$guard" ]; then
    kill -s KILL "$guard"
    wait "$guard"
# Finish the guard's work in case it was about to kill the processes. There may be no daemon to do so.
    [ "$uid" ] || end_marked "$marker"
  fi
  end_leftovers
  uptime=
  read -r uptime _ </proc/uptime
  { times && echo "exit $status ${uptime:--}${terminated:+ terminated}"; } >>"$journal"
}

# Verify that this process really has the expected uid before killing anything.
if [ "$uid" ]; then
  while read -r name real effective saved filesystem; do
    [ "$name" = Uid: ] && break
  done </proc/self/status
  [ "$real $effective $saved $filesystem" = "$uid $uid $uid $uid" ] && [ "$uid" -gt 0 ] || exit 1
  end_leftovers
fi
echo ready
while read -r flags directory marker home; do
# These lines were meant for a shared sandbox that has just died.
  case $flags in item | leave) continue ;; esac
  execute
  echo ended
done
