/** Tests for choosing the node that supplies an image. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord } from '../../scheduler/testing/cluster.ts';
import { Images } from './images.ts';

test('an unresponsive node does not block fetching an image from another node', async () => {
  const digest = `sha256:${'a'.repeat(64)}`;
  const task = {
    ...newRecord('t', { image: `example/x@${digest}` }),
    nodeId: 'asks',
    attempt: 1,
  };
  const nodes = ['asks', 'silent', 'has'].map((id) => ({ id, name: id, state: 'online' }));
  const response = { digest, size_bytes: 5 };
  // The stubs implement only the members that this test uses.
  const images = new Images({
    nodeDirectory: { list: () => nodes, live: () => ({ closedReason: null }) },
    links: {
      request: async (id: string) => (id === 'has' ? response : await new Promise(() => {})),
    },
    clock: { after: (_delayMs: number, run: () => void) => setImmediate(run) },
    tasks: { find: async () => task },
    dispatcher: { demandFor: () => ({ role: 'admin' }) },
    identities: { loginsByNode: () => new Map(), isController: () => false },
  } as never);
  const principal = {
    kind: 'node',
    id: 'node:asks/0',
    actor: 'node:asks',
    role: null,
    nodeId: 'asks',
  } as const;
  const found = await images.open({ principal } as never, 't', 1);
  assert.deepEqual([found.node.id, found.digest, found.sizeBytes], ['has', digest, 5]);
});
