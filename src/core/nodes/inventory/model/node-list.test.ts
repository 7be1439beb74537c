/** Tests for the filters, sort order and totals of the node lists. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ListedGpu, type ListedNode, meanOf } from './node-columns.ts';
import { compileNodeList, type NodeListQuery, nodeTotals } from './node-list.ts';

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
  cpus_reserved: 0,
  memory_reserved_bytes: 0,
  tasks_running: 0,
};
const gpuOf = (id: number, model: string, mebibytes: number) => ({
  id,
  model,
  state: 'ok',
  problem: null,
  is_offered: true,
  memory_total_bytes: mebibytes * 2 ** 20,
  memory_used_bytes: mebibytes,
  used_by: [],
});
// These fixtures have only the fields that the tests read.
const nodes = [
  {
    ...machine,
    id: '2',
    name: 'nas',
    os: 'linux arch Arch Linux',
    labels: { rack: '12' },
    memory_reserved_bytes: 1,
    outbound_only: true,
    gpus: [],
  },
  {
    ...machine,
    id: '1',
    name: 'rig',
    gpu_count: 2,
    labels: { Rack: '2', state: 'old' },
    // A 24 GiB GPU reports slightly less than 24 GiB.
    gpus: [gpuOf(0, 'RTX 4090', 24_564), { ...gpuOf(1, 'GTX 1070', 8192), utilization: 97 }],
  },
] as unknown as readonly (ListedNode & { readonly gpus: readonly ListedGpu[] })[];

function found(filter: string, rest: Partial<NodeListQuery> = {}): readonly string[] {
  const query = { list: 'hardware', filter, page: 1, page_size: 10, ...rest } as const;
  const page = compileNodeList(query, (id) => [Number(id), null])(nodes);
  return page.nodes.flatMap(({ name, gpus }) =>
    gpus.length === 0 ? [name] : gpus.map(({ id }) => `${name}${id}`),
  );
}

test('the filter supports node selector fields and table columns', () => {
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
  assert.throws(() => found('vram>much'), { details: 'vram> needs a number' });
});

test('a term finds a label that is named like a column, a GPU by its index, and a size in GiB', () => {
  assert.deepEqual(found('state=old'), ['rig0', 'rig1']);
  assert.deepEqual(found('state=online state!=old'), ['nas']);
  assert.deepEqual(found('gpu:0'), ['rig0']);
  assert.deepEqual(found('vram>20'), ['rig0']);
});

test('rows of a node stay together, and nodes are ordered by their first row', () => {
  assert.deepEqual(found('', { sort: 'vram' }), ['rig1', 'rig0', 'nas']);
  assert.deepEqual(found('', { sort: 'vram', page_size: 1 }), ['rig1', 'rig0']);
  assert.deepEqual(found('', { sort: 'trend' }), ['rig0', 'rig1', 'nas']);
});

test('a filter matches the headings and states that are shown, and a column sorts by its value', () => {
  assert.deepEqual(found('node:na'), ['nas']);
  assert.deepEqual(found('gpu:4090'), ['rig0']);
  assert.deepEqual(found('gpu>=0', { sort: 'vram' }), ['rig1', 'rig0']);
  assert.deepEqual(found('state:outbound-only'), ['nas']);
  assert.deepEqual(found('memory>16g', { list: 'allocation', sort: 'memory' }), [
    'rig0',
    'rig1',
    'nas',
  ]);
});

test('nodes sort by their reserved CPUs, and the filter finds one that is draining', () => {
  const busy = nodes.map((node) =>
    node.name === 'nas' ? { ...node, cpus_reserved: 2, draining: true } : node,
  );
  const names = (query: Partial<NodeListQuery>) => {
    const select = compileNodeList(
      { list: 'allocation', page: 1, page_size: 9, ...query },
      () => [],
    );
    return select(busy).nodes.map(({ name }) => name);
  };
  assert.deepEqual(names({ sort: 'cpus' }), ['rig', 'nas']);
  assert.deepEqual(names({ sort: '-cpus' }), ['nas', 'rig']);
  assert.deepEqual(names({ filter: 'state:draining' }), ['nas']);
});

test('a busy GPU counts as used, and an offline node has no capacity', () => {
  const counts = (state: string) => {
    const totals = nodeTotals(nodes.map((node) => ({ ...node, state })));
    return [
      totals.nodes_available,
      totals.cpus_free,
      totals.gpus_free,
      totals.gpus_used,
      totals.problems,
      totals.cpus,
    ];
  };
  assert.deepEqual(counts('online'), [2, 16, 1, 1, 0, 16]);
  assert.deepEqual(counts('offline'), [0, 0, 0, 1, 2, 0]);
});

test('the mean ignores missing samples', () => {
  assert.equal(meanOf([10, null, 20]), 15);
  assert.equal(meanOf([null]), null);
});
