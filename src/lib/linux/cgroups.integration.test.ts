/** Tests cgroup v1, with a temporary directory in place of cgroupfs. tests/guest covers v2. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { createSystemClock } from '../system/clock.ts';
import { CgroupsV1, findCgroupsV1 } from './cgroup-v1.ts';
import { countOf, cpuQuotaUs, readControl, usageReaderOf } from './cgroups.ts';

const clock = createSystemClock();

async function makeTree(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-cgroup-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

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
  await writeFile(join(root, 'memory/task.1/memory.usage_in_bytes'), '4000\n');
  await writeFile(join(root, 'memory/task.1/memory.stat'), 'total_inactive_file 1000\n');
  const usage = { memoryBytes: 3000, memoryPeakBytes: 1 << 20, oomKills: 2, forksRefused: 0 };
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

test("sampling another program's cgroup does not read the mount table again", () => {
  const readBytes = () => countOf(readControl('/proc/self', 'io') ?? '', 'rchar:');
  const tableBytes = readControl('/proc/self', 'mounts')?.length ?? 0;
  const samples = 200;
  const readUsage = usageReaderOf(process.pid);
  const before = readBytes();
  for (let count = 0; count < samples; count++) readUsage();
  const bytes = (readBytes() - before) / samples;
  assert.ok(bytes < tableBytes, `${bytes} bytes per sample, and the table has ${tableBytes}`);
});
