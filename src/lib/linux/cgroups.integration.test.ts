/**
 * Tests for the cgroup v1 and v2 implementations, with a temporary directory in place of cgroupfs.
 */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { createSystemClock } from '../system/clock.ts';
import { CgroupsV1, findCgroupsV1 } from './cgroup-v1.ts';
import { CgroupsV2, findCgroupsV2 } from './cgroup-v2.ts';
import { countOf, cpuQuotaUs } from './cgroups.ts';

const clock = createSystemClock();
const limits = { memoryBytes: 64 << 20, cpus: 0.5, pids: 20 };

async function makeTree(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-cgroup-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

test('v2: limits are written to the control files', async (t) => {
  const directory = join(await makeTree(t), 'muster');
  const group = new CgroupsV2(directory, clock).create('task.1', limits);
  const read = (name: string) => readFile(join(directory, 'task.1', name), 'utf8');
  assert.equal(await read('memory.max'), String(64 << 20));
  assert.equal(await read('cpu.max'), '50000 100000');
  assert.equal(await read('pids.max'), '20');
  assert.deepEqual(group.joinFiles, [join(directory, 'task.1', 'cgroup.procs')]);
  assert.equal(
    await readFile(join(directory, 'cgroup.subtree_control'), 'utf8'),
    '+memory +cpu +pids',
  );
});

test('v2: a total limit applies to the parent of all groups, unless it would kill an attempt', async (t) => {
  const directory = join(await makeTree(t), 'muster');
  const cgroups = new CgroupsV2(directory, clock);
  const read = () =>
    Promise.all(['cpu.max', 'memory.max'].map((name) => readFile(join(directory, name), 'utf8')));
  cgroups.limitTotal({ cpus: 2, memoryBytes: 4000 });
  assert.deepEqual(await read(), ['200000 100000', '4000']);
  await writeFile(join(directory, 'memory.stat'), 'anon 3000\n');
  cgroups.limitTotal({ cpus: 1, memoryBytes: 2000 });
  assert.deepEqual(await read(), ['100000 100000', '4000']);
  cgroups.limitTotal({});
  assert.deepEqual(await read(), ['max 100000', 'max']);
});

test('v2: usage is read from the counters', async (t) => {
  const directory = join(await makeTree(t), 'muster');
  const group = new CgroupsV2(directory, clock).create('task.1', {});
  assert.deepEqual(group.usage(), { oomKills: 0, forksRefused: 0 });
  const write = (name: string, text: string) => writeFile(join(directory, 'task.1', name), text);
  await write('cpu.stat', 'usage_usec 1500000\nuser_usec 1000000\n');
  await write('memory.peak', '67108864\n');
  await write('memory.events', 'low 0\nhigh 0\nmax 12\noom 2\noom_kill 1\noom_group_kill 0\n');
  await write('pids.events', 'max 3\n');
  assert.deepEqual(group.usage(), {
    cpuMs: 1500,
    memoryPeakBytes: 64 << 20,
    oomKills: 1,
    forksRefused: 3,
  });
  await group.kill();
  assert.equal(await readFile(join(directory, 'task.1', 'cgroup.kill'), 'utf8'), '1');
});

test('v2: a runner is placed in the subtree of its uid, which is metered', async (t) => {
  const directory = join(await makeTree(t), 'muster');
  const uid = process.getuid?.() ?? 0;
  const cgroups = new CgroupsV2(directory, clock);
  // The kernel would create this file along with the directory.
  await mkdir(join(directory, `uid-${uid}`), { recursive: true });
  await writeFile(join(directory, `uid-${uid}`, 'cgroup.procs'), '');
  cgroups.admitRunner(1234, uid);
  const runner = join(directory, `uid-${uid}`, 'runner');
  assert.equal(await readFile(join(runner, 'cgroup.procs'), 'utf8'), '1234');
  await writeFile(join(directory, `uid-${uid}`, 'cpu.stat'), 'usage_usec 2500\n');
  await writeFile(join(directory, `uid-${uid}`, 'memory.events'), 'oom 1\noom_kill 2\n');
  assert.deepEqual(cgroups.meterOfUid(uid), { cpuMs: 2.5, oomKills: 2 });
  assert.equal(cgroups.open('task.1', uid), undefined);
});

test('CPU limits work without the memory controller, as on Raspberry Pi OS', async (t) => {
  const root = await makeTree(t);
  await writeFile(join(root, 'cgroup.controllers'), 'cpuset cpu io pids\n');
  const found = await findCgroupsV2(`none ${root} cgroup2 rw`, '0::/\n', 'muster', clock);
  found?.create('task.1', { cpus: 0.5, memoryBytes: 1 << 20 });
  assert.equal(await readFile(join(root, 'cgroup.subtree_control'), 'utf8'), '+cpu +pids');
  assert.equal(await readFile(join(root, 'muster/task.1/cpu.max'), 'utf8'), '50000 100000');
  await assert.rejects(readFile(join(root, 'muster/task.1/memory.max')));
});

test('v2 is used only if it offers the required controllers', async (t) => {
  const root = await makeTree(t);
  const mounts = `cgroup2 ${root} cgroup2 rw 0 0\n`;
  assert.equal(await findCgroupsV2('', '0::/\n', 'muster', clock), undefined);
  assert.equal(await findCgroupsV2(mounts, '0::/\n', 'muster', clock), undefined);
  await writeFile(join(root, 'cgroup.controllers'), 'cpuset cpu io memory hugetlb pids\n');
  const found = await findCgroupsV2(mounts, '0::/\n', 'muster', clock);
  assert.equal(found?.kind, 'cgroup-v2');
  assert.equal(await readFile(join(root, 'cgroup.subtree_control'), 'utf8'), '+memory +cpu +pids');
});

test('v2: if the daemon is alone in its group, it moves to a leaf', async (t) => {
  const root = await makeTree(t);
  const daemonGroup = join(root, 'user.slice', 'muster.scope');
  await mkdir(daemonGroup, { recursive: true });
  await writeFile(join(daemonGroup, 'cgroup.procs'), `${process.pid}\n`);
  await writeFile(join(daemonGroup, 'cgroup.controllers'), 'cpu memory pids\n');
  const membership = '0::/user.slice/muster.scope\n';
  const found = await findCgroupsV2(`none ${root} cgroup2 rw 0 0`, membership, 'muster', clock);
  assert.equal(found?.kind, 'cgroup-v2');
  assert.equal(
    await readFile(join(daemonGroup, 'muster-daemon', 'cgroup.procs'), 'utf8'),
    `${process.pid}`,
  );
  assert.ok((await readdir(daemonGroup)).includes('muster'));
});

test('v2: a group shared with other processes is not modified', async (t) => {
  const root = await makeTree(t);
  const daemonGroup = join(root, 'session.scope');
  await mkdir(daemonGroup);
  await writeFile(join(daemonGroup, 'cgroup.procs'), `1\n${process.pid}\n`);
  await writeFile(join(daemonGroup, 'cgroup.controllers'), 'cpu memory pids\n');
  assert.equal(
    await findCgroupsV2(`none ${root} cgroup2 rw`, '0::/session.scope\n', 'muster', clock),
    undefined,
  );
  assert.deepEqual((await readdir(daemonGroup)).sort(), ['cgroup.controllers', 'cgroup.procs']);
});

test('v2: groups are created next to the leaf delegated by systemd', async (t) => {
  const root = await makeTree(t);
  const unit = join(root, 'muster.service');
  await mkdir(join(unit, 'muster-daemon'), { recursive: true });
  await writeFile(join(unit, 'cgroup.controllers'), 'cpu memory pids\n');
  const membership = '0::/muster.service/muster-daemon\n';
  const found = await findCgroupsV2(`none ${root} cgroup2 rw`, membership, 'muster', clock);
  assert.equal(found?.kind, 'cgroup-v2');
  assert.ok((await readdir(unit)).includes('muster'));
  assert.deepEqual(await readdir(join(unit, 'muster-daemon')), []);
});

test('v2: the group of a systemd service is not subdivided, so the service can restart', async (t) => {
  const root = await makeTree(t);
  const unit = join(root, 'muster.service');
  await mkdir(unit);
  await writeFile(join(unit, 'cgroup.procs'), `${process.pid}\n`);
  await writeFile(join(unit, 'cgroup.controllers'), 'cpu memory pids\n');
  const mounts = `none ${root} cgroup2 rw`;
  assert.equal(await findCgroupsV2(mounts, '0::/muster.service\n', 'muster', clock), undefined);
  assert.deepEqual((await readdir(unit)).sort(), ['cgroup.controllers', 'cgroup.procs']);
});

test('v1: a group is created in the hierarchy of each controller that it needs', async (t) => {
  const root = await makeTree(t);
  const directories = {
    memory: join(root, 'memory'),
    cpu: join(root, 'cpu'),
    pids: join(root, 'pids'),
  };
  const cgroups = new CgroupsV1(directories, clock);
  const group = cgroups.create('task.1', { memoryBytes: 1 << 20, cpus: 2 });
  const read = (path: string) => readFile(join(root, path), 'utf8');
  assert.equal(await read('memory/task.1/memory.limit_in_bytes'), String(1 << 20));
  assert.equal(await read('cpu/task.1/cpu.cfs_quota_us'), '200000');
  await assert.rejects(readdir(join(root, 'pids')));
  assert.equal(group.joinFiles.length, 2);
  await writeFile(join(root, 'memory/task.1/memory.oom_control'), 'under_oom 0\noom_kill 2\n');
  await writeFile(join(root, 'memory/task.1/memory.max_usage_in_bytes'), '1048576\n');
  const usage = { memoryPeakBytes: 1 << 20, oomKills: 2, forksRefused: 0 };
  assert.deepEqual(group.usage(), usage);
  assert.deepEqual(cgroups.open('task.1')?.usage(), usage);
});

test('v1 is used only if the memory, cpu and pids controllers are available', async (t) => {
  const root = await makeTree(t);
  for (const name of ['memory', 'cpu,cpuacct', 'pids', 'memory/own']) {
    await mkdir(join(root, name), { recursive: true });
  }
  const line = (name: string) => `cgroup ${join(root, name)} cgroup rw,relatime,${name} 0 0\n`;
  const two = line('memory') + line('cpu,cpuacct');
  assert.equal(await findCgroupsV1(two, '', 'muster', clock), undefined);
  const found = await findCgroupsV1(
    two + line('pids'),
    '4:memory:/own\n8:pids:/gone\n',
    'muster',
    clock,
  );
  found?.create('task.1', { memoryBytes: 1 << 20, pids: 3 });
  assert.ok((await readdir(join(root, 'memory', 'own', 'muster'))).includes('task.1'));
  assert.ok((await readdir(join(root, 'pids', 'muster'))).includes('task.1'));
});

test('counters are found by exact name, and CPU quotas have a minimum', () => {
  assert.equal(countOf('a 1\noom_kill 5\noom 2\n', 'oom_kill'), 5);
  assert.equal(countOf('oom_killer 5\n', 'oom_kill'), 0);
  assert.deepEqual([0.000001, 0.25, 3].map(cpuQuotaUs), [1000, 25_000, 300_000]);
});
