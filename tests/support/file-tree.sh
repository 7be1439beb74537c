# Fills the current directory with every kind of file and metadata that Linux has. Requires root.
set -e
mkdir -p plain/empty plain/deep/er special
cd plain
echo text >file
: >nothing
printf '#!/bin/sh\n' >script
chmod 755 script
head -c 1200000 /dev/urandom >deep/large
for name in .hidden 'two words' -dash 'back\slash' 'é' "$(printf 'new\nline')" "$(printf 'latin\351')" "$(printf '%0200d' 0)"; do
  echo name >"./$name"
done
ln file deep/hard-link
truncate -s 8M sparse
echo end >>sparse
ln -s file link
ln -s deep directory-link
ln -s ../../link deep/er/chain
ln -s missing dangling
ln -s "$(printf '%0200d' 0)" long-link

cd ../special
ln -s /nonexistent/outside outer-link
mkfifo -m 640 fifo
mknod character-device c 1 3
mknod block-device b 7 0
python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind("socket")'
mkdir shared sticky read-only
for name in setuid owned attributes acl capability shared/before-acl read-only/file; do echo "$name" >"$name"; done
chown -h 999:70 owned outer-link fifo shared capability
chmod 4755 setuid
chmod 400 owned
chmod 2775 shared
chmod 1777 sticky
setfattr -n user.text -v value attributes sticky
setfattr -n user.binary -v 0x00ff0a3d attributes
setfacl -m u:1:rw,g:4321:r acl
setfacl -d -m u:1234:rwx shared
# cap_net_bind_service=ep
setfattr -n security.capability -v 0x0100000200040000000000000000000000000000 capability
chmod 555 read-only

cd ..
find . -exec touch -h -d @1500000000 {} +
touch -d @1000000000.25 plain/file
touch -d @1200000000 plain/deep plain/deep/large
touch -d @4000000000 plain/script
