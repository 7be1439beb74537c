#!/bin/sh
# A command provider that runs workers as processes on the provider's node. Use it to try pools, and as a
# starting point for your own provider:
#
#   muster pools add local --provider command --max 2 -- ./local.sh ~/local-pool
#
# On a node that was started as root, the provider runs as the daemon's unprivileged user. That user must be
# able to read this script and to write to the state directory.
set -eu
[ $# -ge 2 ] || { echo 'the state directory is missing; use: -- ./local.sh DIRECTORY' >&2; exit 2; }
umask 077
state=$1 operation=$2 worker=${3:-}
mkdir -p "$state"

is_running() {
  # The worker holds a lock on its log, so a reused process id cannot be mistaken for it.
  ! flock --nonblock --shared "$state/$1.log" true
}

case $operation in
  start)
    # The script on stdin contains the join code. It goes through a pipe, and never into a file.
    script=$(cat)
    exec 3>"$state/$worker.log"
    flock 3
    printf '%s\n' "$script" | setsid sh >&3 2>&3 3>&- &
    echo $! >"$state/$worker.pid"
    ;;
  list)
    for file in "$state"/*.pid; do
      worker=$(basename "$file" .pid)
      if [ -e "$file" ] && is_running "$worker"; then echo "$worker"; fi
    done
    ;;
  stop)
    [ -e "$state/$worker.pid" ] || exit 0
    tail -n 40 "$state/$worker.log"
    if is_running "$worker"; then
      kill "$(cat "$state/$worker.pid")" || true
    else
      rm -f "$state/$worker.pid" "$state/$worker.log"
    fi
    ;;
esac
