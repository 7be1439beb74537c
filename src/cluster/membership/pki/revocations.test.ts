/** Tests the revocation list. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { RevocationList } from '../../../domain/cluster/certificates.ts';

const record = { nodeId: 'ab'.repeat(16), serial: '1F', revokedAt: 1, notAfter: 2 };

test('a removed node is rejected by its id and by its serial number', () => {
  const list = new RevocationList();
  list.add(record);
  assert.ok(list.isRevoked({ nodeId: record.nodeId, serial: '77' }), 'an older certificate');
  assert.ok(list.isRevoked({ nodeId: 'cd'.repeat(16), serial: '001f' }));
  assert.ok(!list.isRevoked({ nodeId: 'cd'.repeat(16), serial: '77' }));
  assert.ok(list.hasNode(record.nodeId));
  assert.deepEqual(list.all(), [record]);
});

test('forgetting a revocation also removes its serial number', () => {
  const list = new RevocationList();
  list.add(record);
  list.forget(record.nodeId);
  list.forget('unknown');
  assert.ok(!list.isRevoked({ nodeId: record.nodeId, serial: '1f' }));
});
