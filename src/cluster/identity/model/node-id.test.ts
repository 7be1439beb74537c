import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import test from 'node:test';
import { isNodeId, nodeIdOfKey, nodeIdOfUri, nodeUri } from './node-id.ts';

test('a node id is the beginning of the SHA-256 of its key', () => {
  const sha256 = (data: Uint8Array) => createHash('sha256').update(data).digest();
  const id = nodeIdOfKey(sha256, new Uint8Array(32));
  assert.equal(id, '66687aadf862bd776c8fc18b8e9f8e20');
  assert.ok(isNodeId(id));
  assert.equal(nodeIdOfUri(nodeUri(id)), id);
});

test('nothing else passes for the name of a node', () => {
  for (const uri of ['', 'muster:node:', 'muster:node:66', `https://${'a'.repeat(32)}`]) {
    assert.equal(nodeIdOfUri(uri), undefined);
  }
  assert.ok(!isNodeId('66687AADF862BD776C8FC18B8E9F8E20'));
});
