/** Tests the limits and cleanup of replica records. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryLimits } from '../../../domain/memory/limits.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { ReplicaRecords } from './replica-records.ts';

const join = { kind: 'join', epoch: 0, backup: 'b', owner: 'user:anna' } as const;

test('one node cannot use up the replica records, and records are deleted with their nodes', async () => {
  const store = createMemoryStore();
  await store.open();
  const replicas = new ReplicaRecords(store);
  for (let count = 0; count < memoryLimits.memoryReplicatedMax; count++)
    await replicas.claim(`aaaa${count}`, 'a', join);
  await assert.rejects(replicas.claim('aaaa', 'a', join), { code: 'RESOURCE_EXHAUSTED' });
  assert.equal((await replicas.claim('cccc', 'c', join))?.primary, 'c');
  assert.equal(await replicas.claim('aaaa0', 'a', { kind: 'freed', epoch: 1 }), null);
  assert.equal((await replicas.claim('aaaa', 'a', join))?.primary, 'a');
  await replicas.forget((id) => id !== 'a');
  // The record stays, because the backup can still take over.
  assert.notEqual(replicas.get('aaaa'), null);
  await replicas.forget((id) => id === 'c');
  assert.equal(replicas.get('aaaa'), null);
  const again = new ReplicaRecords(store);
  await again.start();
  assert.deepEqual([again.get('aaaa1'), again.get('cccc')?.primary], [null, 'c']);
});
