# Runs keepalived for the address $1 on the interface $2 as the uid $3, with the configuration $4, until stdin
# closes. It then removes the address, also if keepalived or the process that started this script has crashed.
trap : HUP INT TERM PIPE
exec 3<&0
# This script has its own mount namespace.
mount -t tmpfs -o "size=1m,mode=700,uid=$3" vrrp /tmp || exit
printf '%s\n' "$4" >/tmp/config
chmod 644 /tmp/config
capabilities=+net_admin,+net_raw
setpriv --reuid="$3" --regid="$3" --clear-groups --no-new-privs --pdeathsig=TERM \
  --inh-caps="-all,$capabilities" --ambient-caps="$capabilities" -- \
  keepalived --dont-fork --dont-respawn --vrrp --log-console --no-syslog \
  --use-file=/tmp/config --pid=/tmp/pid --vrrp_pid=/tmp/vrrp &
keepalived=$!
{ read -r _ <&3; kill $keepalived; } &
wait $keepalived
kill $! 2>/dev/null
ip address delete "$1/32" dev "$2" 2>/dev/null
