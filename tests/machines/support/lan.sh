#!/bin/bash
# Holds the namespaces, the cgroup and the temporary directory of one machine until standard input closes,
# and then removes them. Prints the pid of a process in the namespaces, and the directory.
set -eu
trap '' HUP INT TERM

hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) ||
  { echo 'mount a cgroup2 file system: the machines need one for systemd' >&2; exit 1; }
directory=$(mktemp --directory --tmpdir muster-machine-XXXXXX)
cgroup=$hierarchy/${directory##*/}
trap 'rm -rf --one-file-system "$directory"; find "$cgroup" -depth -type d -delete' EXIT
mkdir "$cgroup"

# When cat exits, the kernel kills every process in its PID namespace.
unshare --net --mount --pid --fork sh -ec '
  read -r pid _ </proc/self/stat
  mount -t proc proc /proc
  mount -t tmpfs tmpfs /run
  mount -t sysfs sysfs /sys
  # A new cgroup2 mount in the initial cgroup namespace would reset the mount options of the host.
  echo 0 >/proc/self/fd/3/cgroup.procs
  exec unshare --cgroup sh -ec "
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    ip link set lo up
    ip link add lan up type bridge
    ip address add 10.45.0.1/24 dev lan
    echo $pid \"\$0\"
    exec cat" "$0"' "$directory" 3<"$cgroup"
