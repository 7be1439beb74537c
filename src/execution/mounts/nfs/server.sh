#!/bin/sh
# Runs the kernel's NFS server for the working directory, in new network and mount namespaces, until
# SIGTERM or until $table no longer lists this process. It does the work of rpc.nfsd(8) and rpc.mountd(8).
set -eu
: "${stage:?}" "${table:?}" "${flags:?}" "${uid:?}" "${gid:?}" "${groups:?}" "${lease:?}" "${never:?}"
: "${port:?}"
ip link set lo up
# A new server would unregister the machine's own NFS server.
[ ! -e /run/rpcbind.sock ] || mount -n --bind /dev/null /run/rpcbind.sock
[ -d "$stage" ] || mkdir -m 711 "$stage"
mount -n -t tmpfs -o mode=700 tmpfs "$stage"
mkdir "$stage/share" "$stage/nfsd"
# The mount is neither recursive nor propagating, because a client would hang at a mount point below it.
mount -n --no-canonicalize --bind . "$stage/share"
mount -n --make-private "$stage/share"
mount -n -t nfsd nfsd "$stage/nfsd"
cd "$stage/nfsd"
trap 'echo 0 >threads; trap - TERM; kill 0' EXIT
trap exit TERM

echo '-3 +4' >versions
echo "$lease" >nfsv4leasetime
# The minimum. No client has locks to reclaim, but only nfsdcld(8) could end the period earlier.
echo 10 >nfsv4gracetime
# The threads need a listener. No client is ever connected to this one, which would trust the ids in a call.
echo 'tcp 2049' >portlist
echo 16 >threads

# A listener interprets ids in the user namespace of its creator. This one maps only root, so every caller
# is root or invalid (-1), and becomes $uid. Unlike all_squash, that keeps the groups that are set here.
unshare --user --map-root-user sh -c "echo 'tcp $port' >portlist"
for caller in 0 -1; do echo "$caller $never $groups" >/proc/net/rpc/auth.unix.gid/channel; done

add_domain() {
  # A domain exists only while an address belongs to it. These addresses are unreachable.
  echo "nfsd $2 $never $1" >/proc/net/rpc/auth.unix.ip/channel
  echo "$1 $stage/share $never $3 $uid $gid 0" >/proc/net/rpc/nfsd.export/channel
  printf '%s\n' "$1 1 \\x00000000 $never $stage/share" >/proc/net/rpc/nfsd.fh/channel
}
add_domain writers 192.0.2.1 "$flags"
add_domain readers 192.0.2.2 $((flags | 1)) # NFSEXP_READONLY

echo $$
exec >/dev/null 2>&1
while :; do
  sleep 60 &
  wait
  grep -q "\"pid\":$$," "$table" || exit
done
