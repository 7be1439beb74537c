import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { access, constants, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import test from 'node:test';

/** Uid and gid of nobody, on every Linux that has one. */
const nobody = 65_534;
/** Side by side where each test has all for itself, as `npm test` runs them; else one after the other. */
const runs = [
  { more: ['--concurrent', '--max-concurrency=4'], files: ['driver-exec.test.ts'] },
  { more: [], files: ['driver-enter-escape.test.ts'] },
  { more: [], files: ['driver-exec-host.test.ts', 'driver-many.test.ts', 'worker.test.ts'] },
  {
    more: [],
    files: ['free-port', 'loopback-ports'].map(
      (name) => `../../src/drivers/network/${name}.integration.test.ts`,
    ),
  },
];

/** Can nobody reach this file? */
async function isOpen(path: string): Promise<boolean> {
  for (let at = dirname(path); at !== dirname(at); at = dirname(at)) {
    const { mode } = await stat(at);
    if ((mode & 0o001) === 0) return false;
  }
  return access(path, constants.R_OK).then(
    () => true,
    () => false,
  );
}

for (const { more, files } of runs) {
  test(`for a daemon of an ordinary user, too: ${files.map((file) => basename(file)).join(', ')}`, async (t) => {
    if (process.getuid?.() !== 0) return t.skip('it has just been tested');
    const paths = files.map((file) => join(import.meta.dirname, file));
    for (const path of [...paths, process.execPath]) {
      if (!(await isOpen(path))) return t.skip(`${path} is closed to other users`);
    }
    const child = spawn(process.execPath, ['test', '--timeout=300000', ...more, ...paths], {
      uid: nobody,
      gid: nobody,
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
