/** The supported kinds of machine, and the observed outcome of every step that does not work on them. */
import { helperPackages, type MachineKind } from './support/machine-kind.ts';
import type { Outcome } from './support/outcome.ts';

function rejected(remedy: string, summary: string): Outcome {
  return { type: 'rejected', remedy, summary };
}

const withoutRoot = {
  installation: 'user',
  // A container has no udev, which gives every user access to the TUN device.
  customise: `install -D -m 644 /dev/null /var/lib/systemd/linger/user
    echo 'z /dev/net/tun 0666' >/etc/tmpfiles.d/tun.conf`,
  outcomes: {
    auth: rejected(
      'sudo muster setup',
      'Start the node as root, or deploy an image from a Compose file.',
    ),
  },
} as const;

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
    description: 'No optional package before `muster setup`',
    packages: [],
    outcomes: {},
  },
  'debian-package': {
    ...debian,
    title: 'Debian package',
    description: 'The `.deb` with the packages that it recommends',
    packages: [],
    installation: 'package',
    outcomes: {},
  },
  'no-root': {
    ...debian,
    ...withoutRoot,
    title: 'No root',
    description: 'A user unit with lingering enabled',
  },
  docker: {
    ...debian,
    title: 'Docker',
    description: "Docker 20.10; `muster setup` adopts a user's cluster",
    hasQuickStart: true,
    packages: [...helperPackages, 'docker.io'],
    engine: 'docker',
    outcomes: {},
  },
  nas: {
    ...debian,
    title: 'Only Docker',
    description:
      'Docker 20.10 without CFS quota; no helper package, `unshare`, `nsenter` or package manager',
    imitates: 'A NAS',
    packages: ['docker.io'],
    customise: 'cd /usr/bin; rm -f apt-get unshare nsenter ip',
    engine: 'docker',
    outcomes: {
      auth: rejected('sudo muster setup', 'Install bubblewrap, or use an image.'),
      volumeBackup: rejected('sudo muster setup', 'Exports and backups need bubblewrap.'),
    },
  },
  podman: {
    ...debian,
    title: 'Podman',
    description:
      'Podman 4.3, with cgroups disabled, and a stand-in for SELinux that denies unlabelled mounts',
    imitates: 'Fedora',
    packages: [...helperPackages, 'podman', 'crun', 'catatonit', 'iptables'],
    // The container has no cgroup controllers, and Podman's default ulimits exceed those of some hosts.
    customise: `printf '%s\\n' '[containers]' 'cgroups = "disabled"' 'default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]' \\
      >/etc/containers/containers.conf
      for name in podman chcon stat; do install /srv/guest/selinux.sh /usr/local/bin/$name; done`,
    engine: 'podman',
    outcomes: {},
  },
  ufw: {
    ...debian,
    title: 'ufw',
    description: 'ufw is active',
    packages: [...helperPackages, 'ufw'],
    firewall: {
      enable: 'ufw allow 23/tcp; ufw default reject; ufw logging off; ufw --force enable',
      list: 'ufw status',
    },
    outcomes: {},
  },
  'unprivileged-container': {
    ...debian,
    title: 'Unprivileged container',
    description:
      'A user namespace with 65,536 ids, where `muster setup` refuses and advises a user unit',
    imitates: 'LXC on Proxmox',
    host: 'unprivileged container',
    ...withoutRoot,
  },
  'old-programs': {
    ...debian,
    title: 'Old programs',
    description: "Debian 11, with bubblewrap 0.4 and runc 1.0, but the host's kernel",
    imitates: 'Debian 11, Ubuntu 20.04',
    distribution: { suite: 'bullseye', architecture: 'amd64' },
    outcomes: {},
  },
  busybox: {
    ...debian,
    title: 'BusyBox tools',
    description:
      'BusyBox replaces sh, coreutils, grep, sed and tar; glibc and systemd remain, and firewalld is active',
    imitates: 'Alpine',
    packages: [...helperPackages, 'busybox', 'firewalld', 'netbase'],
    firewall: {
      enable: `firewall-offline-cmd --add-port=23/tcp
        systemctl enable --now firewalld; firewall-cmd --reload`,
      list: 'firewall-cmd --list-all; firewall-cmd --permanent --list-all',
    },
    // GNU find remains, because Debian builds BusyBox without `find -delete`, unlike Alpine.
    customise: `systemctl disable firewalld
      for path in /bin/sh $(dpkg -L coreutils grep sed tar | grep bin/); do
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
    outcomes: {},
  },
  'vm-arm64': {
    ...debian,
    title: 'ARM64',
    description: 'An emulated Cortex-A76 VM with Debian 13, Linux 6.12, 16 KiB pages and 1 GB',
    imitates: 'Raspberry Pi 5',
    host: 'vm',
    distribution: { suite: 'trixie', architecture: 'arm64' },
    unobserved: ['compose'],
    outcomes: {},
  },
} satisfies Record<string, MachineKind>;
