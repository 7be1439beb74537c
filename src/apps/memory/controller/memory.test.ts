/** Tests how the controller locates and lists regions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { addressableNodes, Memory } from './memory.ts';

type MemoryDeps = ConstructorParameters<typeof Memory>[0];
type MemoryList = ReturnType<Memory['operations']>['list'];

test("a node cannot take over another node's regions with a colliding id prefix", () => {
  const nodes = [
    { id: 'abcd01', joinedAt: 3 },
    { id: 'abcd02', joinedAt: 1 },
    { id: 'abcd03', joinedAt: 2 },
    { id: 'abce04', joinedAt: 4 },
  ];
  assert.deepEqual(
    addressableNodes(nodes).map(({ id }) => id),
    ['abcd02', 'abce04'],
  );
});

test('an error from one node does not hide the memory of other nodes', async () => {
  const nodes = ['liar', 'nas'].map((name) => ({ id: name, name, state: 'online', gpus: [] }));
  const send = async (nodeId: string) => {
    if (nodeId === 'liar') throw new MusterError('PERMISSION_DENIED', 'not for you');
    return { lent_bytes: 5, used_bytes: 0, regions: [] };
  };
  // The test uses no other dependency.
  const deps = {
    nodeDirectory: { list: () => nodes },
    links: { request: send },
  } as unknown as MemoryDeps;
  const list = new Memory(deps).operations().list({}, {} as Parameters<MemoryList>[1]);
  assert.deepEqual(
    (await list).map(({ node }) => node),
    ['nas'],
  );
});

test('a page of the memory list queries only the nodes on that page', async () => {
  const nodes = Array.from({ length: 200 }, (_, index) => ({
    id: `n${index}`,
    name: `node-${index}`,
    state: 'online',
    gpus: [],
    roles: index === 0 ? ['worker'] : ['memory'],
  }));
  const queried: string[] = [];
  const send = async (nodeId: string) => {
    queried.push(nodeId);
    if (nodeId === 'n4') throw new MusterError('UNAVAILABLE', 'the link is closed');
    return { lent_bytes: 5, used_bytes: 0, regions: [] };
  };
  // The test uses no other dependency.
  const deps = {
    nodeDirectory: { list: () => nodes },
    links: { request: send },
  } as unknown as MemoryDeps;
  const { search } = new Memory(deps).operations();
  const call = {} as Parameters<MemoryList>[1];
  const { items, total } = await search({ page: 2, page_size: 2 }, call);
  assert.deepEqual([total, queried], [199, ['n3', 'n4']]);
  assert.deepEqual(
    items.map(({ memories }) => memories.length),
    [1, 0],
  );
  assert.equal((await search({ node: 'Node-19' }, call)).total, 11);
});

test('an unresponsive node does not cause its regions to be reported as missing', async () => {
  const cases = [
    ['online', 'UNAVAILABLE', 'UNAVAILABLE'],
    ['online', 'NOT_FOUND', 'NOT_FOUND'],
    ['suspect', 'INTERNAL', 'UNAVAILABLE'],
    ['offline', 'INTERNAL', 'UNAVAILABLE'],
    ['left', 'INTERNAL', 'UNAVAILABLE'],
    ['removed', 'INTERNAL', 'DATA_LOSS'],
  ] as const;
  for (const [state, nodeError, code] of cases) {
    const nodes = [{ id: 'abcd01', name: 'nas', state, address: '10.0.0.2' }];
    const send = () => Promise.reject(new MusterError(nodeError, 'no memory here now'));
    const partialDeps = {
      nodeDirectory: { list: () => (state === 'removed' ? [] : nodes) },
      records: () => nodes,
      links: { request: send },
      replicas: { get: () => null },
    };
    // The test uses no other dependency.
    const memory = new Memory(partialDeps as unknown as MemoryDeps);
    await assert.rejects(
      memory.find('abcd000000000001', 0, null, { principal: 'local' }, { isGpu: false }),
      {
        code,
      },
    );
  }
});

test('replicas avoid a sole controller if two other nodes have room', async () => {
  const lentBytes: Record<string, number> = { ctl0: 300, big0: 200, tiny: 100 };
  const nodes = Object.keys(lentBytes).map((id) => ({
    id,
    name: id,
    state: 'online',
    address: '10.0.0.1',
    capacity: { memoryBytes: 1 },
    metrics: {},
  }));
  const send = async (id: string) => ({
    lent_bytes: lentBytes[id],
    used_bytes: 0,
    holding: 'none',
  });
  const place = async (size: number, controllerId: string | null) => {
    const partialDeps = {
      nodeDirectory: { list: () => nodes },
      links: { request: send },
      replicas: { get: () => null },
      identities: { memoryNameOf: (actor: string) => actor },
      caPem: () => '',
      soleController: () => controllerId,
    };
    // The test uses no other dependency.
    const memory = new Memory(partialDeps as unknown as MemoryDeps);
    const call = { caller: { principal: { actor: 'anna' } } } as Parameters<MemoryList>[1];
    const primary = await memory.operations().open({ size_bytes: size, replicas: 2 }, call);
    const request = { handle: `${primary.node_id}000000000001`, size_bytes: size, owner: 'anna' };
    const backup = await memory.backupFor(request, primary.node_id);
    return [primary.node, backup.node, primary.warning !== undefined];
  };
  assert.deepEqual(await place(100, 'ctl0'), ['big0', 'tiny', false]);
  assert.deepEqual(await place(150, 'ctl0'), ['big0', 'ctl0', true]);
  assert.deepEqual(await place(100, null), ['ctl0', 'big0', false]);
});
