/** Tests for reading a process's cgroup limits. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readProcessLimits } from './process-limits.ts';

const gib = 2 ** 30;
const unlimited = { cpus: Infinity, memoryBytes: Infinity, memoryFreeBytes: Infinity };
const limitsIn = (files: Readonly<Record<string, string>>) =>
  readProcessLimits((path) => files[path.replace(/^\//, '')]);

test('the tightest limit among a service and its ancestors applies', () => {
  const at = 'sys/fs/cgroup';
  const files = {
    'proc/self/mounts': 'cgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate 0 0\n',
    'proc/self/cgroup': '0::/system.slice/muster.service\n',
    [`${at}/system.slice/memory.max`]: `${2 * gib}\n`,
    [`${at}/system.slice/memory.current`]: `${gib}\n`,
    [`${at}/system.slice/memory.stat`]: `anon 1\ninactive_file ${gib / 2}\n`,
    [`${at}/system.slice/cpu.max`]: 'max 100000\n',
    [`${at}/system.slice/muster.service/memory.max`]: 'max\n',
    [`${at}/system.slice/muster.service/memory.high`]: `${3 * gib}\n`,
    [`${at}/system.slice/muster.service/cpu.max`]: '150000 100000\n',
  };
  assert.deepEqual(limitsIn(files), {
    cpus: 1.5,
    memoryBytes: 2 * gib,
    memoryFreeBytes: 1.5 * gib,
  });
});

test('a cgroup v1 container finds its own group at the mount point', () => {
  const at = 'sys/fs/cgroup';
  const files = {
    'proc/self/mounts':
      'cgroup /sys/fs/cgroup/memory cgroup ro,memory 0 0\n' +
      'cgroup /sys/fs/cgroup/cpu,cpuacct cgroup ro,cpu,cpuacct 0 0\n',
    'proc/self/cgroup': '9:memory:/docker/0123\n4:cpu,cpuacct:/docker/0123\n',
    [`${at}/memory/memory.limit_in_bytes`]: `${2 * gib}\n`,
    [`${at}/memory/memory.usage_in_bytes`]: `${gib}\n`,
    [`${at}/memory/memory.stat`]: `inactive_file 0\ntotal_inactive_file ${gib}\n`,
    [`${at}/cpu,cpuacct/cpu.cfs_quota_us`]: '100000\n',
    [`${at}/cpu,cpuacct/cpu.cfs_period_us`]: '100000\n',
  };
  assert.deepEqual(limitsIn(files), { cpus: 1, memoryBytes: 2 * gib, memoryFreeBytes: 2 * gib });
});

test('there is no limit without cgroups or with unlimited cgroups', () => {
  assert.deepEqual(limitsIn({}), unlimited);
  const v1 = {
    'proc/self/mounts': 'cgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n',
    'proc/self/cgroup': '1:cpu:/\n',
    'sys/fs/cgroup/cpu/cpu.cfs_quota_us': '-1\n',
    'sys/fs/cgroup/cpu/cpu.cfs_period_us': '100000\n',
  };
  assert.deepEqual(limitsIn(v1), unlimited);
});
