/** Tests for the Hardware tab's filters. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LiveGpuView, NodeView } from '../../src/client/client.ts';
import { parseFilter } from '../../src/lib/filter.ts';
import { fleetFields, fleetQuickFilters, fleetRows } from './fleet-row.ts';

const machine = {
  os: 'linux debian Debian GNU/Linux 13',
  platform: 'linux',
  architecture: 'x64',
  cpus: 8,
  memory_bytes: 32 * 2 ** 30,
  gpu_count: 0,
  tags: ['ffmpeg'],
  labels: {},
  state: 'online',
};
// These fixtures have only the fields that the filter reads.
const nodes = [
  { ...machine, id: '1', name: 'rig', gpu_count: 2, labels: { Rack: '2', state: 'old' } },
  { ...machine, id: '2', name: 'nas', os: 'linux arch Arch Linux', labels: { rack: '12' } },
] as unknown as readonly NodeView[];
const gpus = [
  // A 24 GiB GPU reports slightly less than 24 GiB.
  { node_id: '1', id: 0, model: 'RTX 4090', memory_total_bytes: 24_564 * 2 ** 20 },
  { node_id: '1', id: 1, model: 'GTX 1070', memory_total_bytes: 8192 * 2 ** 20 },
] as unknown as readonly LiveGpuView[]; // as above

test('the filter supports node selector fields and table columns', () => {
  const rows = fleetRows(nodes, gpus);
  const found = (text: string) => {
    const filter = parseFilter(text, fleetFields({ state: ({ node }) => node.state }, text));
    if (!filter.ok) return filter.problem;
    return rows.filter(filter.matches).map(({ node, gpu }) => `${node.name}${gpu?.id ?? ''}`);
  };
  assert.deepEqual(found('vram>8g os:debian'), ['rig0']);
  assert.deepEqual(found('vram>=24g'), ['rig0']);
  assert.deepEqual(found('vram:24g -rack:12'), ['rig0']);
  assert.deepEqual(found('rack:2'), ['rig0', 'rig1']);
  assert.deepEqual(found('-rack:2'), ['nas']);
  assert.deepEqual(found('os:arch platform:x64 tags:ffmpeg cpus>=8 memory>16g'), ['nas']);
  assert.deepEqual(found('state:online rack>2'), ['nas']);
  assert.deepEqual(found('4090'), ['rig0']);
  assert.deepEqual(found('shelf:2'), []);
  assert.deepEqual(found('-shelf:2 nas'), ['nas']);
  assert.equal(found('vram>much'), 'vram> needs a number');
});

test('quick filters count available nodes, free and used GPUs, and nodes that are not online', () => {
  const rest = { cpus_reserved: 0, memory_reserved_bytes: 0, draining: false, lending: null };
  const [rig, nas] = nodes.map((node) => ({ ...node, ...rest }));
  const [used, free] = gpus.map((gpu, index) => ({
    ...gpu,
    state: 'ok' as const,
    used_by: index === 0 ? [{ task_id: '1', name: 'train', owner: null, memory_bytes: null }] : [],
  }));
  assert.ok(rig && nas && used && free);
  const counts = (rows: ReturnType<typeof fleetRows>) =>
    fleetQuickFilters(rows).map(({ label, found }) => `${label} ${found}`);
  assert.deepEqual(counts(fleetRows([rig, nas], [used, free])), [
    'All 2',
    'Available 2',
    'GPUs free 1',
    'GPUs in use 1',
  ]);
  // A busy GPU counts as used even if no process is reported.
  const busy = { ...free, utilization: 97 };
  assert.ok(counts(fleetRows([rig, nas], [used, busy])).includes('GPUs in use 2'));
  // The GPUs of an offline node do not count as free.
  const offline = { ...rig, state: 'offline' as const };
  assert.deepEqual(counts(fleetRows([offline, nas], [free])), [
    'All 2',
    'Available 1',
    'Not online 1',
  ]);
});
