# Kills a container when its lease expires, even if the daemon is not running.
#   sh -c '…' sh DIRECTORY ENGINE CONTAINER
# DIRECTORY/lease holds the expiry time in hundredths of a second since boot, as in /proc/uptime. The
# daemon removes the file when the container has exited. DIRECTORY/leased-group names the container's cgroup.
while [ -e "$1/lease" ]; do
  read -r end <"$1/lease"
  read -r uptime _ </proc/uptime
  if [ $((${end:-0} - ${uptime%.*}${uptime#*.})) -le 0 ]; then
    echo lease >"$1/expired"
    # The engine may be down or hang while its container runs. Before Linux 5.14, a group can only be frozen.
    read -r group <"$1/leased-group" && { echo 1 >"$group/cgroup.kill" || echo 1 >"$group/cgroup.freeze"; }
    "$2" kill "$3"
  fi
  sleep 1
done
