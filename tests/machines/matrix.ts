/** The supported kinds of machine, and the observed outcome of every step that does not work on them. */
import { helperPackages, type MachineKind } from './support/machine-kind.ts';
import type { Outcome } from './support/outcome.ts';

function rejected(remedy: string, summary: string): Outcome {
  return { type: 'rejected', remedy, summary };
}

function knownFailure(symptom: RegExp, summary: string): Outcome {
  return { type: 'known failure', symptom, summary };
}

const unexplainedLevels = knownFailure(
  /needs level 2( or 3)?, the node has 0, 1\n( .*\n)*Suggestion: (change the task|nothing was deployed)/,
  'The node has no sandbox. The error lists isolation levels, but not how to get a sandbox.',
);
const killedAtShutdown = knownFailure(
  /^the database was killed before it saved/,
  'A shutdown kills services in bubblewrap without a grace period, so they lose unsaved data. Stop them first.',
);
const noOutboundAccess = knownFailure(
  /^(?!.*needs level).*project networks require a current node with a sandbox/s,
  "On Linux 6.1 and 6.12, the system unit's `NoNewPrivileges=yes` breaks outbound access and project networks. " +
    'This also affects the other machines with a system unit, if they have such a kernel. ' +
    'Set `NoNewPrivileges=no` with `systemctl edit muster`.',
);
const tooFewIds = knownFailure(
  /the node cannot run commands: run muster doctor on it$/m,
  "Nothing runs, because the user ids for tasks are outside the container's range.",
);

const brokenSandbox = {
  task: knownFailure(
    /^bubblewrap is installed, but the task had no sandbox/,
    'bubblewrap is installed but does not work, and tasks run without a sandbox.',
  ),
  image: unexplainedLevels,
  auth: knownFailure(
    /^ERROR: no node.*on a node that has bubblewrap and was started as root/s,
    'The service is refused, but the error advises bubblewrap and root, which the node already has.',
  ),
  compose: unexplainedLevels,
  volumeBackup: unexplainedLevels,
};

const debian = {
  host: 'container',
  distribution: { suite: 'bookworm', architecture: 'amd64' },
  packages: helperPackages,
  installation: 'executable',
} as const;

/** Each key has a test file of the same name. */
export const matrix = {
  'debian-bare': {
    ...debian,
    title: 'Bare Debian',
    description: 'No optional package',
    packages: [],
    outcomes: {
      image: unexplainedLevels,
      auth: rejected('a node that has bubblewrap', 'Install bubblewrap.'),
      compose: rejected(
        'a sandbox, slirp4netns and nftables',
        'Install bubblewrap, iproute2, nftables and slirp4netns.',
      ),
      volumeBackup: unexplainedLevels,
    },
  },
  'debian-package': {
    ...debian,
    title: 'Debian package',
    description: 'The `.deb` with only the packages that it recommends',
    packages: [],
    installation: 'package',
    outcomes: {
      volumeBackup: rejected('apt install restic', 'The package does not install restic.'),
      reboot: killedAtShutdown,
    },
  },
  'no-root': {
    ...debian,
    title: 'No root',
    description: 'A user unit with lingering enabled',
    installation: 'user',
    // A container has no udev, which gives every user access to the TUN device.
    customise: `install -D -m 644 /dev/null /var/lib/systemd/linger/user
      echo 'z /dev/net/tun 0666' >/etc/tmpfiles.d/tun.conf`,
    outcomes: {
      auth: rejected(
        'sudo muster up',
        'Start the node as root, or deploy an image from a Compose file.',
      ),
      reboot: killedAtShutdown,
    },
  },
  docker: {
    ...debian,
    title: 'Docker',
    description: 'Docker 20.10',
    packages: [...helperPackages, 'docker.io'],
    engine: 'docker',
    outcomes: {},
  },
  podman: {
    ...debian,
    title: 'Podman',
    description: 'Podman 4.3, with cgroups disabled',
    packages: [...helperPackages, 'podman', 'crun', 'catatonit', 'iptables'],
    // The container has no cgroup controllers, and Podman's default ulimits exceed those of some hosts.
    customise: `printf '%s\\n' '[containers]' 'cgroups = "disabled"' 'default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]' \\
      >/etc/containers/containers.conf`,
    engine: 'podman',
    outcomes: {},
  },
  'restricted-namespaces': {
    ...debian,
    title: 'Restricted user namespaces',
    description: 'Wrappers make `bwrap` and `unshare` fail without root; AppArmor is not involved',
    imitates: 'Ubuntu 24.04',
    customise: `for program in /usr/bin/bwrap /usr/bin/unshare; do
        dpkg-divert --rename $program
        install /srv/guest/restricted.sh $program
      done`,
    outcomes: brokenSandbox,
  },
  'unprivileged-container': {
    ...debian,
    title: 'Unprivileged container',
    description: 'A user namespace with 65,536 ids',
    imitates: 'LXC on Proxmox',
    host: 'unprivileged container',
    outcomes: {
      task: tooFewIds,
      image: tooFewIds,
      auth: tooFewIds,
      compose: tooFewIds,
      volumeBackup: tooFewIds,
    },
  },
  'old-programs': {
    ...debian,
    title: 'Old programs',
    description: "Debian 11, with bubblewrap 0.4 and runc 1.0, but the host's kernel",
    imitates: 'Debian 11, Ubuntu 20.04',
    distribution: { suite: 'bullseye', architecture: 'amd64' },
    outcomes: brokenSandbox,
  },
  busybox: {
    ...debian,
    title: 'BusyBox tools',
    description: 'BusyBox replaces sh, coreutils, grep, sed and tar; glibc and systemd remain',
    imitates: 'Alpine',
    packages: [...helperPackages, 'busybox'],
    // GNU find remains, because Debian builds BusyBox without `find -delete`, unlike Alpine.
    customise: `for path in /bin/sh $(dpkg -L coreutils grep sed tar | grep bin/); do
        if busybox --list | grep -qxF "\${path##*/}"; then busybox ln -sf /bin/busybox "$path"; fi
      done`,
    outcomes: {
      volumeBackup: rejected('GNU tar is not installed', 'Exports and backups need GNU tar.'),
    },
  },
  'vm-cgroup-v2': {
    ...debian,
    title: 'cgroup v2',
    description: 'An emulated x86-64 VM with Linux 6.1, 1 GB and no AVX',
    host: 'vm',
    outcomes: { compose: noOutboundAccess },
  },
  'vm-arm64': {
    ...debian,
    title: 'ARM64',
    description: 'An emulated Cortex-A76 VM with Debian 13, Linux 6.12, 16 KiB pages and 1 GB',
    imitates: 'Raspberry Pi 5',
    host: 'vm',
    distribution: { suite: 'trixie', architecture: 'arm64' },
    outcomes: { compose: noOutboundAccess },
  },
} satisfies Record<string, MachineKind>;
