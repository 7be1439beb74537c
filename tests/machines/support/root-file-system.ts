/** Creates the root file system of a machine, before Muster is installed. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Distribution, installedSystem, unpackedPackages } from './debian.ts';
import { helperPackages, type MachineKind } from './machine-kind.ts';
import { shell } from './shell.ts';

export const guestFiles = join(import.meta.dirname, '..', 'guest');

const basePackages = ['systemd', 'systemd-sysv', 'libpam-systemd', 'dbus', 'udev', 'kmod', 'sudo'];

/** The packages that a machine may add. One list lets machines share a base. */
const availablePackages = [
  ...helperPackages,
  'busybox',
  'curl',
  'python3',
  'docker.io',
  'podman',
  'crun',
  'catatonit',
  'iptables',
  'ufw',
  'firewalld',
  'netbase',
];

/** The part of Debian's essential packages that an unpacked system needs. */
const essentialPackages = [
  ...['base-files', 'base-passwd', 'bash', 'coreutils', 'dash', 'findutils', 'grep', 'libc-bin'],
  ...['mount', 'sed', 'tar', 'util-linux'],
];

/** Writes the file system to the new directory `root`. */
export async function createRoot(kind: MachineKind, root: string): Promise<void> {
  await (kind.distribution.architecture === 'amd64' ? install(kind, root) : unpack(kind, root));
  await shell(
    `cd "$root"
    mkdir -p etc/systemd/system usr/local/bin srv/{registry,release}
    install -m 644 "$guestFiles"/*.{service,socket} etc/systemd/system
    cp -r "$guestFiles" srv/guest
    chmod -R a+rX srv/guest
    echo box >etc/hostname
    echo '127.0.0.1 localhost box' >etc/hosts
    rm -f etc/resolv.conf
    echo 'nameserver 10.45.0.1' >etc/resolv.conf
    systemd-id128 new >etc/machine-id
    systemctl --root=. enable test-shell.socket test-registry.socket test-lan.service
    # A container shares binfmt_misc with the host. The other units only use CPU time.
    systemctl --root=. mask systemd-binfmt.service timers.target getty.target ldconfig.service \\
      systemd-hwdb-update.service systemd-journal-catalog-update.service systemd-udev-trigger.service \\
      modprobe@.service sys-kernel-{debug,tracing}.mount`,
    { root, guestFiles },
  );
  if (kind.customise !== undefined) await runIn(root, kind.customise);
}

async function install({ distribution, packages }: MachineKind, root: string): Promise<void> {
  if (distribution.suite === 'forky') return await installTesting(distribution, packages, root);
  const control = await readFile(
    new URL('../../../deploy/debian/control', import.meta.url),
    'utf8',
  );
  const recommended = /^Recommends: (.*)/m.exec(control)?.[1]?.split(', ') ?? [];
  const base = await installedSystem(distribution, basePackages, [
    availablePackages,
    ['--install-recommends', ...recommended],
  ]);
  await shell('cp -a "$base" "$root"', { base, root });
  await runIn(
    root,
    `useradd --create-home user
    DEBIAN_FRONTEND=noninteractive apt-get -qy --no-install-recommends install ${packages.join(' ')}`,
  );
}

/**
 * Only one machine has Debian testing, so its packages can be part of the cached base. rclone comes from
 * Debian 13, because testing has dropped it.
 */
async function installTesting(
  distribution: Distribution,
  packages: readonly string[],
  root: string,
): Promise<void> {
  const available = packages.filter((name) => name !== 'rclone');
  await shell('cp -a "$base" "$root"; cp "$stable/usr/bin/rclone" "$root/usr/bin"', {
    base: await installedSystem(distribution, [...basePackages, ...available], []),
    stable: await unpackedPackages('rclone', { ...distribution, suite: 'trixie' }, ['rclone']),
    root,
  });
  await runIn(root, 'useradd --create-home user');
}

/** Does the work of the packages' installation scripts, which the host's processor cannot run. */
async function unpack({ distribution, packages }: MachineKind, root: string): Promise<void> {
  const all = [...essentialPackages, ...basePackages, ...packages];
  await shell(
    `cp -a "$base" "$root"
    cd "$root"
    for name in passwd group; do cp "usr/share/base-passwd/$name.master" "etc/$name"; done
    # The real sudo needs a PAM configuration. Only root uses this machine.
    printf '%s\\n' '#!/bin/sh' 'exec env -i HOME=/root PATH="$PATH" "$@"' | install /dev/stdin usr/bin/sudo`,
    { base: await unpackedPackages('system', distribution, all), root },
  );
}

async function runIn(root: string, script: string): Promise<void> {
  await shell(
    `unshare --net --pid --kill-child --mount sh -ec '
      mount -t proc -o ro proc "$root/proc"
      exec chroot "$root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -ec "$script"'`,
    { root, script },
  );
}
