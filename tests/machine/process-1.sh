#!/bin/sh
# PID 1 of the test machine. Overlays the machine's disk on the host's file system and starts systemd there.
set -e
PATH=/usr/sbin:/usr/bin:/sbin:/bin
insmod "/usr/lib/uml/modules/$(uname -r)/kernel/fs/overlayfs/overlay.ko"
mount /dev/ubda /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work overlay /mnt/root
cd /mnt/root
# Start only systemd's built-in units, not the host's services, and do not clean /tmp.
rm -rf etc/systemd/system/*.wants etc/rc?.d etc/fstab
ln -sf /dev/null etc/tmpfiles.d/tmp.conf
ln -sf /dev/null etc/systemd/system/getty@.service
mkdir etc/systemd/system/multi-user.target.wants
cat >etc/systemd/system/test-shell.service <<'END'
[Service]
ExecStart=/bin/sh -c 'stty raw -echo; echo the shell is ready; exec /bin/sh'
StandardInput=tty-force
StandardOutput=tty
StandardError=tty
TTYPath=/dev/tty1
Environment=PS1= PS2=
END
ln -s ../test-shell.service etc/systemd/system/multi-user.target.wants/
pivot_root . mnt
exec chroot . /lib/systemd/systemd
