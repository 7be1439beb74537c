# Ends a container when its lease is over, whether there is a daemon or not.
#   sh -c '…' sh FOLDER ENGINE CONTAINER
# `lease` in the folder holds the end in hundredths of a second since boot, as in /proc/uptime. It is
# removed when the container has ended.
while [ -e "$1/lease" ]; do
  read -r end <"$1/lease"
  read -r uptime idle </proc/uptime
  if [ $((${end:-0} - ${uptime%.*}${uptime#*.})) -le 0 ]; then
    echo lease >"$1/expired"
    "$2" kill "$3"
  fi
  sleep 1
done
