# Makes a privileged job container behave like the machine that the tests expect.
name: Prepare the container
description: Allow user namespaces, and enable the cgroup controllers
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # The runner's Ubuntu kernel would deny bubblewrap its user namespace, also in a container.
        setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        [ ! -e "$setting" ] || echo 0 >"$setting"
        # A cgroup with processes cannot enable controllers. Later steps join the cgroup of process 1.
        cd /sys/fs/cgroup
        mkdir job
        mapfile -t pids <cgroup.procs
        for pid in "${pids[@]}"; do echo "$pid" >job/cgroup.procs || [ ! -e "/proc/$pid" ]; done
        sed -E 's/[^ ]+/+&/g' cgroup.controllers >cgroup.subtree_control
