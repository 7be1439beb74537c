/** Runs the attacks of testing/hostile-tasks.ts on each kind of node, and attacks the confined process. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../../../tests/support/until.ts';
import { accountPathOf } from '../../execution/mounts/work-overlay.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createSystemClock, nextTurn } from '../../lib/system/clock.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { FileAttemptDirectories } from './attempt-directories.ts';
import { checkIntervalMs } from './file-processes.ts';
import { attackFiles } from './testing/hostile-tasks.ts';
import { ProcessWorkFiles } from './work-files.ts';

const skip = process.getuid?.() !== 0 && 'only root can change users';
const nobody = 65_534;

function makeRoot(t: TestContext): string {
  const root = fs.mkdtempSync(join(tmpdir(), 'muster-hostile-'));
  fs.chmodSync(root, 0o777);
  t.after(() => void execFileSync('sh', ['-c', 'chmod -R u+rwX "$0"; rm -rf "$0"', root]));
  return root;
}

test('hostile files and requests reach nothing outside the working directory', async (t) => {
  await attackFiles(makeRoot(t));
});

for (const hasNamespaces of [true, false]) {
  const node = `a node without root ${hasNamespaces ? 'but with' : 'and without'} user namespaces`;
  test(`hostile files and requests reach nothing outside on ${node}`, { skip }, async (t) => {
    const root = makeRoot(t);
    const module = JSON.stringify(join(import.meta.dirname, 'testing/hostile-tasks.ts'));
    const program = `await (await import(${module})).attackFiles(${JSON.stringify(root)})`;
    const asNobody = ['setpriv', `--reuid=${nobody}`, `--regid=${nobody}`, '--clear-groups'];
    const hideUnshare = 'mount --bind /bin/false "$(command -v unshare)" && exec "$@"';
    const prefix = hasNamespaces ? [] : ['unshare', '--mount', 'sh', '-c', hideUnshare, 'sh'];
    const run = ([file = '', ...args]: readonly string[]) =>
      promisify(execFile)(file, args, { cwd: '/', env: { PATH: '/usr/bin:/bin', HOME: '/tmp' } });
    const command = [...prefix, ...asNobody, process.execPath, '-e'];
    const probe = `require('node:fs').accessSync(${module})`;
    if (!(await run([...command, probe]).catch(() => false)))
      return t.skip('other users cannot run this checkout');
    await run([...command, program]);
  });
}

/** Starts attempt directories, and lists the confined processes that work in them. */
async function setUp(t: TestContext, clock: Clock = createSystemClock()) {
  const root = makeRoot(t);
  const directories = new FileAttemptDirectories({ root, clock });
  await directories.start();
  const files = new ProcessWorkFiles({ directories, clock });
  t.after(() => {
    files.stop();
    directories.stop();
  });
  const create = async (taskId: string, account: string) => {
    const assignment = { taskId, attempt: 1, account, spec: { command: ['x'] }, leaseMs: 1 };
    await directories.create(assignment);
    return assignment;
  };
  const rootOf = (pid: string) => {
    try {
      return fs.readlinkSync(`/proc/${pid}/root`);
    } catch {
      return '';
    }
  };
  const confined = (account: string) =>
    fs
      .readdirSync('/proc')
      .filter((pid) => rootOf(pid) === join(root, accountPathOf(account)))
      .map(Number);
  return { directories, files, create, confined };
}

const content = (value: string) => Readable.from([Buffer.from(value)]);

test("one unprivileged process handles all of an account's attempts, and no others", {
  skip,
}, async (t) => {
  const { directories, files, create, confined } = await setUp(t);
  const failed = { command: ['cargo'], files: [], exitCode: 127, neverRan: true };
  const first = await create('first', 'ann');
  assert.match((await files.explainStartFailure(first, failed)) ?? '', /not found/);
  assert.deepEqual(confined('ann'), [], 'an attempt without files needs no process');
  const pids = new Set<number>();
  for (const name of ['x', 'y', 'z']) {
    const work = await create(name, 'ann');
    await files.placeStream(work, name, content(name), 0o600);
    assert.equal(
      await text(files.stream(work, await files.collect(work, ['*']), false).body),
      name,
    );
    for (const pid of confined('ann')) pids.add(pid);
  }
  assert.equal(pids.size, 1);
  await assert.rejects(files.collect({ taskId: 'x', attempt: 1, account: 'bob' }, ['*']), {
    code: 'NOT_FOUND',
  });
  const proc = `/proc/${[...pids].at(-1)}`;
  assert.notEqual(fs.readlinkSync(`${proc}/ns/net`), fs.readlinkSync('/proc/self/ns/net'));
  const status = fs.readFileSync(`${proc}/status`, 'utf8');
  assert.match(status, new RegExp(`^Uid:(\\t${serviceUids.files}){4}$`, 'm'));
  assert.match(status, /^CapPrm:\t0+$/m);
  const isDirectory = (fd: string) =>
    fs.statSync(`${proc}/fd/${fd}`, { throwIfNoEntry: false })?.isDirectory();
  assert.deepEqual(fs.readdirSync(`${proc}/fd`).filter(isDirectory), [], 'a way out of the chroot');
  await directories.retire({ taskId: 'x', attempt: 1 }, { output: false, work: false });
  assert.deepEqual(fs.readdirSync(`${proc}/root/work`).sort(), ['y.1', 'z.1']);
  files.stop();
  await until('the process has ended', () => confined('ann').length === 0);
});

test('a crash or a hang of a file process affects only its own account', { skip }, async (t) => {
  const real = createSystemClock();
  const checks = new Set<() => void>();
  const after: Clock['after'] = (ms, act) => {
    if (ms !== checkIntervalMs) return real.after(ms, act);
    checks.add(act);
    return () => void checks.delete(act);
  };
  const runChecks = () => {
    for (const check of Array.from(checks)) if (checks.delete(check)) check();
  };
  const { files, create, confined } = await setUp(t, { ...real, after });
  const victim = await create('a', 'ann');
  const neighbour = await create('b', 'bob');
  for (const failure of ['exited unexpectedly', 'stopped responding']) {
    await files.collect(victim, ['*']);
    const [pid] = confined('ann');
    assert.ok(pid);
    process.kill(pid, 'SIGSTOP');
    const failed = files.collect(victim, ['*']).catch((error: unknown) => String(error));
    for (let round = 0; round < 2; round++) {
      assert.deepEqual(await files.collect(neighbour, ['*']), []);
      if (failure === 'stopped responding') runChecks();
      else if (round === 0) process.kill(pid, 'SIGKILL');
      await nextTurn();
    }
    assert.match(JSON.stringify(await failed), new RegExp(failure));
    assert.deepEqual(await files.collect(victim, ['*']), []);
    await until('the process has been replaced', () => !confined('ann').includes(pid));
  }
});
