#!/bin/bash
# Writes $directory/disk from the unpacked packages in $files, and does the work of their installation
# scripts. $kernel has the modules, and $units the test's shell.
set -eu
: "${directory:?}" "${files:?}" "${kernel:?}" "${units:?}"
cp -a "$files" "$directory/root"
cd "$directory/root"
rm -rf usr/lib/uml usr/share/{doc,man} var/{cache,lib}/apt
mkdir -p lib/modules etc/{modules-load.d,tmpfiles.d,systemd/system,systemd/system.conf.d} usr/local/bin mnt opt
cp -a "$kernel"/usr/lib/uml/modules/* lib/modules
printf '%s\n' overlay tun >etc/modules-load.d/guest.conf
# There is no udev.
echo 'c /dev/net/tun 0666 - - - 10:200' >etc/tmpfiles.d/guest.conf
echo 'none /mnt hostfs ro' >etc/fstab
echo guest >etc/hostname
echo '127.0.0.1 localhost guest' >etc/hosts
echo 'nameserver 10.45.0.1' >etc/resolv.conf
: >etc/machine-id
ln -s mawk usr/bin/awk
ln -sfn /run var/run

for name in passwd group; do cp "usr/share/base-passwd/$name.master" "etc/$name"; done
echo 'user:*:1000:1000::/home/user:/bin/sh' >>etc/passwd
echo 'user:*:1000:' >>etc/group
install -d -o 1000 -g 1000 home/user
# shellcheck disable=SC2016 # The guest expands the variables.
echo 'PATH=$HOME/.local/bin:$PATH' >home/user/.profile
for kind in auth account password session session-noninteractive; do
  echo "${kind%-*} required pam_permit.so" >"etc/pam.d/common-$kind"
done
# shellcheck disable=SC2016 # The guest expands the variables.
printf '%s\n' '#!/bin/sh' 'exec env -i HOME=/root PATH="$PATH" "$@"' | install /dev/stdin usr/bin/sudo

cp "$units"/test-shell* etc/systemd/system
cat >etc/systemd/system/test-lan.service <<'UNIT'
[Unit]
Before=network-online.target

[Service]
Type=oneshot
ExecStart=/bin/sh -ec 'ip link set vec0 up; ip address add $$ADDRESS/24 dev vec0; ip route add default via 10.45.0.1'

[Install]
WantedBy=multi-user.target
UNIT
# The guest's clock keeps running while a busy host gives it no CPU time.
printf '%s\n' '[Manager]' DefaultTimeoutStartSec=infinity >etc/systemd/system.conf.d/guest.conf
chroot . sh -ec 'ldconfig; systemd-sysusers
  systemctl --root=/ enable test-shell.socket test-lan.service
  systemctl --root=/ mask getty.target timers.target tmp.mount ldconfig.service \
    systemd-journal-catalog-update.service systemd-firstboot.service'

cd ..
mkfs.ext4 -q -d root disk 4G
rm -rf --one-file-system root
