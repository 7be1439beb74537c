/** Builds the guests' kernel and disks from Debian's packages. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { cached } from '../../machines/support/cache.ts';
import { type Distribution, unpackedPackages } from '../../machines/support/debian.ts';
import { shell } from '../../machines/support/shell.ts';

export type Suite = Distribution['suite'];

/** Debian testing. Older releases of User-Mode Linux lack the seccomp mode, or crash on new processors. */
export const currentSuite = 'forky';

const packages = [
  ...['base-files', 'base-passwd', 'bash', 'coreutils', 'dash', 'diffutils', 'findutils', 'grep'],
  ...['hostname', 'libc-bin', 'mawk', 'mount', 'procps', 'sed', 'tar', 'util-linux'],
  ...['dbus', 'kmod', 'libpam-systemd', 'systemd'],
  ...['bubblewrap', 'busybox', 'iproute2', 'python3', 'runc', 'slirp4netns', 'tini'],
];
/** The kernel, and programs that only the conformance suite and the tests of shares use. */
const currentPackages = [
  'user-mode-linux',
  ...['bindfs', 'bsdutils', 'e2fsprogs', 'openssl', 'perl-base', 'tini-static'],
];

/** The packages are only unpacked, which takes a third of the time of an installation. */
function filesOf(suite: Suite): Promise<string> {
  const more = suite === currentSuite ? currentPackages : [];
  return unpackedPackages('guest', { suite, architecture: 'amd64' }, [...packages, ...more]);
}

/** Returns a root directory with the kernel and its libraries, and a disk that guests must not write. */
export async function buildDisk(suite: Suite): Promise<{ kernel: string; disk: string }> {
  const kernel = await filesOf(currentSuite);
  const files = await filesOf(suite);
  const script = await readFile(join(import.meta.dirname, 'disk.sh'), 'utf8');
  const units = join(import.meta.dirname, '../../machines/guest');
  const inputs = [script, kernel, files, await shell('cat "$units"/test-shell*', { units })];
  const built = await cached(`guest-disk-${suite}`, inputs, (directory) =>
    shell(script, { directory, kernel, files, units }),
  );
  return { kernel, disk: join(built, 'disk') };
}
