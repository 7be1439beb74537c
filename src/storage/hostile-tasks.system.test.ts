/** Runs the attacks of testing/hostile-tasks.ts on each kind of node, and attacks the confined process. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../../tests/support/until.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import { FileAttemptDirectories } from './attempt-directories.ts';
import { attackFiles } from './testing/hostile-tasks.ts';
import { workProcessesMax, workStepTimeoutMs } from './work-processes.ts';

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
  t.after(() => directories.stop());
  const create = (taskId: string) =>
    directories.create({ taskId, attempt: 1, spec: { command: ['x'] }, leaseMs: 1 });
  const rootOf = (pid: string) => {
    try {
      return fs.readlinkSync(`/proc/${pid}/root`);
    } catch {
      return '';
    }
  };
  const confined = (within = root) =>
    fs
      .readdirSync('/proc')
      .filter((pid) => rootOf(pid).startsWith(within))
      .map(Number);
  return { directories, create, confined };
}

const content = (value: string) => Readable.from([Buffer.from(value)]);

test('one unprivileged process per phase handles all files, and sees only work/', {
  skip,
}, async (t) => {
  const { directories, create, confined } = await setUp(t);
  const directory = await create('a');
  const failed = { command: ['cargo'], files: [], exitCode: 127, neverRan: true };
  assert.match((await directories.explainStartFailure(directory, failed)) ?? '', /not found/);
  assert.deepEqual(confined(), [], 'an attempt without files needs no process');
  const pids = new Set<number>();
  for (const name of ['x', 'y']) {
    await directories.placeInput(directory, name, content(name), 0o600);
    for (const pid of confined()) pids.add(pid);
  }
  for (const file of await directories.collect(directory, ['*'])) {
    assert.equal(await text((await directories.stream(directory, [file], false)).body), file.path);
    for (const pid of confined()) pids.add(pid);
  }
  assert.equal(pids.size, 2);
  const proc = `/proc/${[...pids].at(-1)}`;
  assert.equal(fs.readlinkSync(`${proc}/root`), join(directory, 'work'));
  assert.notEqual(fs.readlinkSync(`${proc}/ns/net`), fs.readlinkSync('/proc/self/ns/net'));
  const status = fs.readFileSync(`${proc}/status`, 'utf8');
  assert.match(status, new RegExp(`^Uid:(\\t${serviceUids.files}){4}$`, 'm'));
  assert.match(status, /^CapPrm:\t0+$/m);
  const isDirectory = (fd: string) =>
    fs.statSync(`${proc}/fd/${fd}`, { throwIfNoEntry: false })?.isDirectory();
  assert.deepEqual(fs.readdirSync(`${proc}/fd`).filter(isDirectory), [], 'a way out of the chroot');
  await directories.retire({ taskId: 'a', attempt: 1 }, { output: false, work: false });
  await until('the process has ended', () => confined().length === 0);
});

test('a crash or a hang of a confined process fails only its own attempt', { skip }, async (t) => {
  const real = createSystemClock();
  const timeouts = new Set<() => void>();
  const after: Clock['after'] = (ms, act) => {
    if (ms !== workStepTimeoutMs) return real.after(ms, act);
    timeouts.add(act);
    return () => void timeouts.delete(act);
  };
  const { directories, create, confined } = await setUp(t, { ...real, after });
  const [victim, neighbour] = [await create('a'), await create('b')];
  for (const failure of ['exited unexpectedly', 'stopped responding']) {
    await directories.collect(victim, ['*']);
    const [pid] = confined(victim);
    assert.ok(pid);
    process.kill(pid, 'SIGSTOP');
    const failed = directories.collect(victim, ['*']).catch((error: unknown) => String(error));
    assert.deepEqual(await directories.collect(neighbour, ['*']), []);
    if (failure === 'exited unexpectedly') process.kill(pid, 'SIGKILL');
    else for (const expire of timeouts) expire();
    assert.match(JSON.stringify(await failed), new RegExp(failure));
    await until('the process has ended', () => confined(victim).length === 0);
  }
});

test('the number of confined processes is limited, and waiting attempts continue', {
  skip,
}, async (t) => {
  const { directories, create, confined } = await setUp(t);
  const bodies = Array.from({ length: workProcessesMax }, () => new PassThrough());
  const place = async (id: string, body: Readable) =>
    directories.placeInput(await create(id), 'x', body, 0o600);
  const stalled = bodies.map((body, index) => place(`stalled${index}`, body));
  await until('all slots are in use', () => confined().length === workProcessesMax);
  const last = await create('last');
  const waiting = directories.placeInput(last, 'x', content('last'), 0o600);
  assert.deepEqual(await directories.collect(await create('other'), ['*']), [], 'another phase');
  assert.deepEqual(confined(last), []);
  for (const body of bodies) body.end();
  await Promise.all([...stalled, waiting]);
  assert.equal(fs.readFileSync(join(last, 'work/x'), 'utf8'), 'last');
});
