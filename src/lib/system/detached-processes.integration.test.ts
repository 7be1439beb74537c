/** Tests for discovering and supervising detached processes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { detachedProcesses } from './detached-processes.ts';
import { sameUserLauncher } from './server-process.ts';

/** A stub that listens like a detached process and reports when it is ready. */
const listener = `require('node:net').createServer().listen(
  require('node:path').join(process.argv.at(-1), 'mem-' + process.pid), () => console.log('ready'))`;

test('the socket file is removed if a process dies just as it is found', async (context) => {
  const home = await mkdtemp(join(tmpdir(), 'detached-'));
  const child = spawn(process.execPath, ['-e', listener, home], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  context.after(async () => {
    child.kill('SIGKILL');
    await rm(home, { recursive: true, force: true });
  });
  await once(child.stdout, 'data');
  // The stopped process accepts nothing, but the kernel still queues connections for it.
  child.kill('SIGSTOP');
  const [found, ...others] = await detachedProcesses(home, 'mem', sameUserLauncher(home)).find();
  assert.ok(found);
  assert.equal(others.length, 0);
  child.kill('SIGKILL');
  await until('the socket file is removed', async () => (await readdir(home)).length === 0);
});

for (const kind of ['gw', 'mem'] as const) {
  test(`the ${kind} process reports an uncaught exception and keeps running`, async (context) => {
    const home = await mkdtemp(join(tmpdir(), 'detached-'));
    context.after(() => rm(home, { recursive: true, force: true }));
    const processes = detachedProcesses<unknown, { kind: string; error?: string }>(
      home,
      kind,
      sameUserLauncher(home),
    );
    const child = await processes.start();
    context.after(() => child.end({ kind: 'end' }));
    const report = Promise.withResolvers<string | undefined>();
    child.listen(
      (message) => {
        if (message.kind === 'uncaught_error') report.resolve(message.error);
      },
      () => report.resolve('the connection closed'),
    );
    // The message handler throws because a field is missing or cannot be converted to a string.
    child.send(kind === 'gw' ? { kind: 'listen' } : { kind: 'holds', handle: { toString: 0 } });
    assert.match(String(await report.promise), /TypeError/);
    const found = await processes.find();
    for (const each of found) each.release();
    assert.equal(found.length, 1);
  });
}
