import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import { Memory, namedByHandles } from './memory.ts';

type MemoryDeps = ConstructorParameters<typeof Memory>[0];
type MemoryList = ReturnType<Memory['operations']>['list'];

test('nobody gets the memory of another node by an id that begins like its own', () => {
  const nodes = [
    { id: 'abcd01', joinedAt: 3 },
    { id: 'abcd02', joinedAt: 1 },
    { id: 'abcd03', joinedAt: 2 },
    { id: 'abce04', joinedAt: 4 },
  ];
  assert.deepEqual(
    namedByHandles(nodes).map(({ id }) => id),
    ['abcd02', 'abce04'],
  );
});

test('a machine that refuses to say what it has keeps nobody from seeing the memory of the others', async () => {
  const nodes = ['liar', 'nas'].map((name) => ({ id: name, name, state: 'online', gpus: [] }));
  const ask = async (nodeId: string) => {
    if (nodeId === 'liar') throw new MusterError('PERMISSION_DENIED', 'not for you');
    return { lent_bytes: 5, used_bytes: 0, regions: [] };
  };
  // Nothing else of them is looked at.
  const parts = { queue: { nodes: () => nodes }, links: { request: ask } } as unknown as MemoryDeps;
  const list = new Memory(parts).operations().list({}, {} as Parameters<MemoryList>[1]);
  assert.deepEqual(
    (await list).map(({ node }) => node),
    ['nas'],
  );
});

test('a region is not said to be gone because its machine does not answer', async () => {
  const cases = [
    ['online', 'UNAVAILABLE', 'UNAVAILABLE'],
    ['online', 'NOT_FOUND', 'NOT_FOUND'],
    ['suspect', 'INTERNAL', 'UNAVAILABLE'],
    ['offline', 'INTERNAL', 'NOT_FOUND'],
  ] as const;
  for (const [state, said, code] of cases) {
    const nodes = [{ id: 'abcd01', name: 'nas', state, address: '10.0.0.2' }];
    const ask = () => Promise.reject(new MusterError(said, 'no memory here now'));
    const known = {
      queue: { nodes: () => nodes },
      links: { request: ask },
      replicas: { get: () => null },
    };
    // Nothing else of them is looked at.
    const memory = new Memory(known as unknown as MemoryDeps);
    await assert.rejects(memory.find('abcd000000000001', 0, null, 'local', false), { code });
  }
});
