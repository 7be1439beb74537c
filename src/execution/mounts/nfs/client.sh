#!/bin/sh
# Supervises the mount at $place/mount, in new network and UTS namespaces. The arguments start the share
# helper. The mount works while its relay runs. When the relay exits, for any reason, the mount is
# abandoned: every call is refused until the kernel has released the mount.
set -eu
: "${place:?}" "${run:?}" "${uid:?}" "${id:?}" "${target:?}" "${mode:?}"
# The executable may have been replaced or removed by the time the refusals are needed.
exec 3<"$run" 9<"$1"
shift
set -- setpriv --reuid="$uid" --regid="$uid" --clear-groups --no-new-privs /proc/self/fd/9 "$@"
ip link set lo up
# The server identifies a client by its host name.
echo "$id" >/proc/sys/kernel/hostname
mkdir "$place" "$place/mount"
set +e
# A shutdown ends only the relay. Without the refusals, the machine could not flush its file systems.
trap : TERM PIPE

# These calls renew the lease, and let the relay detect an outage.
while sleep 20; do stat -f "$place/mount"; done >/dev/null 2>&1 &
"$@" relay "$mode" "$id $target"
exec >/dev/null 2>&1 3<&-
kill 0

(
  trap '' TERM
  until rmdir "$place/mount" || [ ! -e "$place" ]; do umount -nicl "$place/mount" || sleep 1; done
  rm -f "$place"/*
  rmdir "$place"
) &
until "$@" refuse || ! grep -q '^v4' /proc/net/nfsfs/servers; do sleep 1; done
wait
