# Runs a privileged container as root on behalf of a runner, which has no privileges.
#   sh -c '…' sh DIRECTORY RUNC STATE JOIN_GROUP COMMAND…
# JOIN_GROUP is a script that joins the attempt's cgroup.
# The runner's command is a proxy. It writes its pid to the FIFO DIRECTORY/request and keeps that FIFO
# open, and it exits with the status that it reads from the FIFO DIRECTORY/reply. The container uses the
# proxy's standard streams, and is killed if the proxy dies, for example because its lease has expired.
directory=$1 runc=$2 state=$3 join_group=$4
shift 4
exec 5<>"$directory/reply"
echo
exec </dev/null >/dev/null 2>&1
proxy=$(timeout 120 head -n 1 "$directory/request") || exit
case $proxy in '' | *[!0-9]*) exit 1 ;; esac
(
  cat "$directory/request"
  # The container may not exist yet.
  until "$runc" --root "$state" kill --all container KILL || ! kill -0 $$; do sleep 0.2; done
) 5>&- &
watcher=$!
(
  # A temporary write descriptor keeps the open from blocking if stdin is a FIFO that has no writer.
  exec 6<>"/proc/$proxy/fd/0"
  exec <"/proc/$proxy/fd/0"
  exec 6>&- >>"/proc/$proxy/fd/1" 2>>"/proc/$proxy/fd/2"
  eval "$join_group"
  exec "$@"
) 5>&-
status=$?
kill "$watcher"
# A kill of the attempt's cgroup ends runc, but the container has a cgroup of its own.
[ "$status" -ne 137 ] || "$runc" --root "$state" kill --all container KILL
echo "$status" >&5
