import { accessSync, constants, existsSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { run } from './run.js';

/**
 * What stages use from the system: the Debian package, and the program that shows it is there (so
 * that other systems, which call the package something else, count too).
 */
export const systemPackages = /** @type {const} */ ({
  bubblewrap: 'bwrap',
  busybox: 'busybox',
  'ca-certificates': 'update-ca-certificates',
  caddy: 'caddy',
  cargo: 'cargo',
  chromium: 'chromium',
  'chromium-headless-shell': 'chromium-headless-shell',
  'docker.io': 'dockerd',
  e2fsprogs: 'mkfs.ext4',
  faketime: 'faketime',
  fish: 'fish',
  'g++': 'g++',
  'golang-go': 'go',
  haproxy: 'haproxy',
  iproute2: 'ip',
  'libnss3-tools': 'certutil',
  nftables: 'nft',
  nginx: 'nginx',
  openssl: 'openssl',
  podman: 'podman',
  python3: 'python3',
  'python3-distributed': 'dask-scheduler',
  'redis-server': 'redis-server',
  serf: 'serf',
  slirp4netns: 'slirp4netns',
  'util-linux': 'setpriv',
  wrk: 'wrk',
  zsh: 'zsh',
});

/** @typedef {keyof typeof systemPackages} PackageName */

/** System programs stand in folders that are not on everybody's PATH. */
const systemDirectories = ['/usr/local/sbin', '/usr/sbin', '/sbin'];

/**
 * PATH with the folders of system programs, without those in which a version manager has a shell script for
 * each program: these take ten times as long as Python itself.
 */
export function systemPath() {
  const directories = (process.env.PATH ?? '').split(delimiter);
  return [
    ...directories.filter((directory) => basename(directory) !== 'shims'),
    ...systemDirectories,
  ].join(delimiter);
}

/** @param {readonly PackageName[]} names */
export function missingPackages(names) {
  return names.filter((name) => !isOnPath(systemPackages[name]));
}

/**
 * Installs packages where that is allowed: on Debian and its like, as root.
 *
 * @param {readonly PackageName[]} names
 * @returns {Promise<string | undefined>} why it did not work
 */
export async function installPackages(names) {
  if (!existsSync('/etc/debian_version') || !isOnPath('apt-get')) {
    return 'packages are installed by themselves only on Debian';
  }
  if (process.getuid?.() !== 0) return 'only root can install packages';
  const install = ['install', '-y', '--no-install-recommends', ...names];
  if ((await aptGet(install)).exitCode === 0) return undefined;
  // The package lists are missing or older than the archive.
  await aptGet(['update']);
  const second = await aptGet(install);
  if (second.exitCode === 0) return undefined;
  return /^E: .*/m.exec(second.output)?.[0] ?? `apt-get ended with ${second.exitCode}`;
}

/** @param {readonly string[]} args */
function aptGet(args) {
  return run('apt-get', ['-q', '-o', 'DPkg::Lock::Timeout=120', ...args], {
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' },
    minutesMax: 10,
  });
}

/** @param {string} program */
function isOnPath(program) {
  return systemPath()
    .split(delimiter)
    .some((directory) => {
      try {
        accessSync(join(directory, program), constants.X_OK);
        return true;
      } catch {
        return false;
      }
    });
}
