/** Reruns the exec driver tests as an unprivileged user when the suite runs as root. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { access, constants, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import test from 'node:test';

/** The conventional uid and gid of the user `nobody` on Linux. */
const nobody = 65_534;
/** Also opens /dev/net/tun to all users, as udev does on an ordinary machine, in a private mount. */
const asNobody = `mount -t tmpfs -o mode=755 tmpfs /dev/net && mknod -m 666 /dev/net/tun c 10 200
exec setpriv --reuid ${nobody} --regid ${nobody} --clear-groups -- "$@"`;
/** As in the `drivers` stage, only tests that are isolated from each other run concurrently. */
const runs = [
  { more: ['--concurrent', '--max-concurrency=4'], files: ['driver-exec.test.ts'] },
  {
    more: [],
    files: ['driver-enter-escape.test.ts', 'driver-mounts.test.ts', 'driver-outbound.test.ts'],
  },
  {
    more: [],
    files: ['images/confinement', 'volumes/volumes', 'volumes/volume-jobs'].map(
      (name) => `../../src/execution/${name}.system.test.ts`,
    ),
  },
  { more: [], files: ['driver-exec-host.test.ts', 'driver-many.test.ts', 'worker.test.ts'] },
  {
    more: [],
    files: ['../../src/execution/network/loopback-ports.system.test.ts'],
  },
];

/** Returns whether the user `nobody` can reach the file. */
async function isAccessible(path: string): Promise<boolean> {
  for (
    let directory = dirname(path);
    directory !== dirname(directory);
    directory = dirname(directory)
  ) {
    const { mode } = await stat(directory);
    if ((mode & 0o001) === 0) return false;
  }
  return access(path, constants.R_OK).then(
    () => true,
    () => false,
  );
}

for (const { more, files } of runs) {
  test(`as an unprivileged user: ${files.map((file) => basename(file)).join(', ')}`, async (t) => {
    if (process.getuid?.() !== 0) return t.skip('the suite is already running unprivileged');
    const paths = files.map((file) => join(import.meta.dirname, file));
    for (const path of [...paths, process.execPath]) {
      if (!(await isAccessible(path))) return t.skip(`${path} is not accessible to other users`);
    }
    const command = [process.execPath, 'test', '--timeout=300000', ...more, ...paths];
    const child = spawn('unshare', ['--mount', 'sh', '-c', asNobody, 'sh', ...command], {
      env: { PATH: process.env['PATH'] ?? '', HOME: '/tmp' },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text;
      });
    }
    const status = await new Promise((resolve) => child.on('close', resolve));
    assert.equal(status, 0, output.slice(-10_000));
  });
}
