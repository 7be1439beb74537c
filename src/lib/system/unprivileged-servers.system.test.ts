/** Tests the users, limits and control sockets of the servers on a node that was started as root. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import {
  chmod,
  chown,
  lchown,
  link,
  lstat,
  mkdtemp,
  readdir,
  rm,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../../../tests/support/until.ts';
import { findCgroups } from '../../execution/exec-driver/host/daemon-cgroups.ts';
import { readControl } from '../linux/cgroups.ts';
import { readProcessLimits } from '../linux/process-limits.ts';
import { createSystemClock } from './clock.ts';
import { watchMemoryLimit } from './current-process.ts';
import { readProcessStat, sendSignal } from './process-table.ts';
import { controlSocketPath, restartDirectory } from './server-process.ts';
import { serviceUids } from './service-users.ts';
import { testServers } from './testing.ts';

const options = { skip: process.getuid?.() !== 0 && 'needs root' };
const clock = createSystemClock();
const gibibyte = 2 ** 30;

async function testHome(t: TestContext): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), 'servers-'));
  await chown(home, 0, serviceUids.daemon);
  await chmod(home, 0o1771);
  t.after(() => rm(home, { recursive: true, force: true }));
  return home;
}

/** Runs a Perl expression as the user, and returns whether it is true. */
async function canDo(uid: number, expression: string, path: string): Promise<boolean> {
  const user = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
  const perl = ['perl', '-MIO::Socket', '-e', `print 1 if ${expression}`, path];
  return (await promisify(execFile)('setpriv', [...user, ...perl])).stdout === '1';
}

test('each server has its own user, and only the daemon can control it', options, async (t) => {
  const home = await testHome(t);
  const servers = await testServers(home);
  const { daemon, gateway, memory } = serviceUids;
  const expected = [
    ['gw', gateway, '400', '100'],
    ['mem', memory, '0', '200'],
  ] as const;
  for (const [kind, uid, capabilities, oomScore] of expected) {
    const pid = await servers.start(kind);
    t.after(() => sendSignal(pid, 'SIGKILL'));
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    assert.match(status, new RegExp(`^Uid:(\t${uid}){4}\nGid:(\t${uid}){4}$`, 'm'));
    assert.match(status, new RegExp(`^CapPrm:\t0+${capabilities}$`, 'm'));
    assert.match(status, /^Groups:\s*\n[^]*^NoNewPrivs:\t1$/m);
    assert.equal(readFileSync(`/proc/${pid}/oom_score_adj`, 'latin1').trim(), oomScore);
    const path = controlSocketPath(home, kind, pid);
    const reach = (user: number) => canDo(user, 'IO::Socket::UNIX->new($ARGV[0])', path);
    assert.deepEqual(await Promise.all([daemon, gateway, memory].map(reach)), [true, false, false]);
    assert.equal(await canDo(uid, 'mkdir $ARGV[0]', join(home, 'planted')), false);
  }
  const list = (user: number) => canDo(user, 'opendir D, $ARGV[0]', join(home, 'memory'));
  assert.deepEqual(await Promise.all([daemon, gateway, memory].map(list)), [false, false, true]);
});

test(
  'the memory limit of a server rises with the lent memory, and never falls',
  options,
  async (t) => {
    const home = await testHome(t);
    const cgroups = await findCgroups(basename(home), clock);
    if (cgroups === undefined || readProcessLimits().memoryBytes < 2 * gibibyte)
      return t.skip('needs cgroups');
    const lending = (mem: number) => testServers(home, { cgroups, lentBytes: { mem, gpu: 0 } });
    const pid = await (await lending(gibibyte / 4)).start('mem');
    t.after(async () => {
      sendSignal(pid, 'SIGKILL');
      await until('the server has exited', () => readProcessStat(pid) === undefined);
      await cgroups.clean();
    });
    const limit = () =>
      readProcessLimits((path) => readControl('/', path.replace('self', String(pid)))).memoryBytes;
    assert.equal(limit(), 1.5 * gibibyte);
    await lending(gibibyte / 2);
    assert.equal(limit(), 2 * gibibyte);
    await lending(0);
    assert.equal(limit(), 2 * gibibyte);
  },
);

test('without a cgroup, a process notices that it exceeds its memory limit', () => {
  const timers: (() => void)[] = [];
  const manual = {
    ...clock,
    after: (_ms: number, run: () => void) => (timers.push(run), () => {}),
  };
  const state = { bytesMax: Number.POSITIVE_INFINITY, exceeded: 0 };
  watchMemoryLimit(
    manual,
    () => state.bytesMax,
    () => void state.exceeded++,
  );
  timers.shift()?.();
  assert.equal(state.exceeded, 0);
  state.bytesMax = 1;
  timers.shift()?.();
  assert.equal(state.exceeded, 1);
});

test('the daemon can resume only its own servers', options, async (t) => {
  const home = await testHome(t);
  const servers = await testServers(home);
  const { pid: other = 0 } = spawn('sleep', ['600']);
  const pids = [other, await servers.start('gw')];
  t.after(() => pids.map((pid) => sendSignal(pid, 'SIGKILL')));
  for (const pid of pids) sendSignal(pid, 'SIGSTOP');
  const stopped = () => pids.map((pid) => readProcessStat(pid)?.isStopped);
  await until('both processes are stopped', () => stopped().every(Boolean));
  for (const pid of pids) servers.wake(pid);
  assert.deepEqual(stopped(), [true, false]);
});

test('a server that keeps crashing is restarted with backoff', options, async (t) => {
  const home = await testHome(t);
  let nowMs = 0;
  const servers = await testServers(home, { clock: { ...clock, now: () => nowMs } });
  assert.equal(await servers.restartCrashed(), false);
  // A replacement exits, because it cannot read this file. Each start creates a socket in `run`.
  await writeFile(join(restartDirectory(home, 'gw'), '9999999'), '');
  const starts: number[] = [];
  for (; nowMs <= 7000; nowMs += 500) {
    await utimes(join(home, 'run'), 0, 0);
    assert.equal(await servers.restartCrashed(), true);
    if ((await lstat(join(home, 'run'))).mtimeMs > 0) starts.push(nowMs);
  }
  assert.deepEqual(starts, [0, 1000, 3000, 7000]);
  await servers.forgetCrashes();
  assert.equal(await servers.restartCrashed(), false);
});

test('links that a service user plants do not redirect root', options, async (t) => {
  const home = await testHome(t);
  const outside = await testHome(t);
  const server = createServer().listen(join(outside, 'socket'));
  t.after(() => server.close());
  await writeFile(join(outside, 'file'), '');
  await link(join(outside, 'socket'), join(home, 'mem-1'));
  await symlink(join(outside, 'socket'), join(home, 'gw-1'));
  await symlink(outside, join(home, 'memory'));
  await lchown(join(home, 'memory'), serviceUids.daemon, serviceUids.daemon);
  await assert.rejects(testServers(home), { code: 'INVALID_CONFIG' });
  await rm(join(home, 'memory'));
  const servers = await testServers(home);
  await symlink(outside, join(home, 'memory', 'link'));
  await servers.removeRegions();
  assert.deepEqual(await readdir(join(home, 'memory')), []);
  for (const name of ['.', 'file', 'socket'])
    assert.equal((await lstat(join(outside, name))).uid, 0);
});
