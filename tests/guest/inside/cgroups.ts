/** Tests cgroup v2 against the kernel. It changes the root of the hierarchy, so it runs only in a guest. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import {
  freezerOf,
  isRunning,
  newGroupName,
  setFrozen,
} from '../../../src/lib/linux/cgroup-freezer.ts';
import { findCgroupsV2 } from '../../../src/lib/linux/cgroup-v2.ts';
import {
  type AttemptGroup,
  cgroupOf,
  membersOf,
  readControl,
} from '../../../src/lib/linux/cgroups.ts';
import { createSystemClock } from '../../../src/lib/system/clock.ts';
import { until } from '../../support/until.ts';

const mounts = (root: string) => `cgroup2 ${root} cgroup2 rw`;
const find = (root: string, own = '') =>
  findCgroupsV2(mounts(root), `0::/${own}`, 'muster', createSystemClock());

/** Returns an empty group that has only these controllers. */
function newRoot(controllers = '+cpu +memory +pids'): string {
  writeFileSync('/sys/fs/cgroup/cgroup.subtree_control', controllers);
  const parent = mkdtempSync('/sys/fs/cgroup/test-');
  writeFileSync(join(parent, 'cgroup.subtree_control'), controllers);
  return mkdtempSync(join(parent, 'root-'));
}

/** Resolves with the script's pid when it has written something. */
async function start(t: TestContext, group: AttemptGroup, script: string): Promise<number> {
  const child = spawn('sh', ['-ec', `echo 0 >${group.joinFiles.join()}; ${script}`]);
  t.after(() => group.kill());
  await once(child.stdout, 'readable');
  return child.pid ?? 0;
}

test('a frozen group ignores SIGCONT, and can be killed while it forks', async (t) => {
  const group = find(newRoot())?.create(newGroupName('task.1'), {}) ?? assert.fail();
  const pid = await start(t, group, 'echo; while :; do (setsid sleep 999 &); sleep 0.01; done');
  const directory = freezerOf(pid) ?? assert.fail();
  assert.equal(directory, group.freezer);
  setFrozen(directory, true);
  process.kill(pid, 'SIGCONT');
  await until('the group is frozen', () => !isRunning(directory));
  await group.kill();
  assert.deepEqual(membersOf(directory), []);
});

test('a total limit is not lowered so far that it would kill an attempt', async (t) => {
  const root = newRoot();
  const cgroups = find(root) ?? assert.fail();
  const read = (name: string) => readControl(join(root, 'muster'), name)?.trim();
  const limits = () => ['cpu.max', 'memory.max'].map(read);
  cgroups.limitTotal({ cpus: 2, memoryBytes: 64 << 20 });
  await start(t, cgroups.create('task.1', {}), 'exec dd if=/dev/zero bs=16M');
  cgroups.limitTotal({ cpus: 1, memoryBytes: 4 << 20 });
  assert.deepEqual(limits(), ['100000 100000', String(64 << 20)]);
  cgroups.limitTotal({});
  assert.deepEqual(limits(), ['max 100000', 'max']);
});

test('a total CPU limit throttles a group that has no limit of its own', async (t) => {
  const root = newRoot();
  const cgroups = find(root) ?? assert.fail();
  cgroups.limitTotal({ cpus: 0.1 });
  await start(t, cgroups.create('task.1', {}), 'echo; while :; do :; done');
  await until('the kernel throttles', () =>
    /^nr_throttled [1-9]/m.test(readControl(root, 'muster/cpu.stat') ?? ''),
  );
});

test('CPU limits work without the memory controller, as on Raspberry Pi OS', () => {
  const root = newRoot('+cpu +pids');
  find(root)?.create('task.1', { cpus: 0.5, memoryBytes: 1 << 20 });
  assert.equal(readControl(root, 'muster/task.1/cpu.max'), '50000 100000\n');
  assert.equal(find(newRoot('+pids')), undefined);
});

test('a daemon subdivides its own group only if it is alone in a scope', (t) => {
  for (const name of ['alone.scope', 'shared.scope', 'other.service']) {
    const own = join(newRoot(), name);
    writeFileSync(join(dirname(own), 'cgroup.subtree_control'), '+cpu +memory +pids');
    mkdirSync(own);
    writeFileSync(join(own, 'cgroup.procs'), '0');
    const other = name === 'shared.scope' ? spawn('cat') : undefined;
    t.after(() => void other?.kill());
    const { freezer } = find(dirname(own), name)?.create('task.1', {}) ?? assert.fail();
    const isAlone = name === 'alone.scope';
    assert.equal(freezer, join(isAlone ? own : dirname(own), 'muster/task.1'));
    assert.equal(basename(cgroupOf('self') ?? ''), isAlone ? 'muster-helpers' : name);
  }
});
