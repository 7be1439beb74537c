#!/bin/sh
# Replaces bwrap and unshare. As under Ubuntu's AppArmor policy, only root and a unit with a suitable profile
# can set up a user namespace.
name=${0##*/}
if [ "$(/usr/bin/id -u)" = 0 ] || [ "$1" = --version ] || [ "$1" = --help ]; then
  exec "/usr/bin/$name.distrib" "$@"
fi
read -r profile 2>/dev/null </var/lib/loaded-profile
if /bin/grep -q /muster.service /proc/self/cgroup &&
  /bin/grep -qsx "AppArmorProfile=-$profile" /etc/systemd/system/muster.service.d/*.conf; then
  exec "/usr/bin/$name.distrib" "$@"
fi
case $name in
  bwrap) echo 'bwrap: setting up uid map: Permission denied' ;;
  unshare) echo 'unshare: write failed /proc/self/uid_map: Operation not permitted' ;;
esac >&2
exit 1
