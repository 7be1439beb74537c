#!/bin/sh
# Replaces apparmor_parser. It accepts only a profile that allows user namespaces, and records its name.
set -e
[ $# = 2 ]
grep -qx 'abi <abi/4.0>,' "$2"
grep -qx ' *userns,' "$2"
case $1 in
  --replace) sed -n 's/^profile \([a-z]*\) flags=(unconfined) {$/\1/p' "$2" >/var/lib/loaded-profile ;;
  --remove) rm /var/lib/loaded-profile ;;
  *) exit 2 ;;
esac
