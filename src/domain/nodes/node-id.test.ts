/** Tests node id derivation and node URIs. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import test from 'node:test';
import { isNodeId, nodeIdOfKey, nodeIdOfUri, nodeUri, opaqueNodeUri } from './node-id.ts';

test('a node id is a prefix of the SHA-256 of the public key', () => {
  const sha256 = (data: Uint8Array) => createHash('sha256').update(data).digest();
  const id = nodeIdOfKey(sha256, new Uint8Array(32));
  assert.equal(id, '66687aadf862bd776c8fc18b8e9f8e20');
  assert.ok(isNodeId(id));
  assert.equal(nodeUri(id), `muster://node/${id}`);
  assert.equal(opaqueNodeUri(id), `muster:node:${id}`);
  for (const uri of [nodeUri(id), opaqueNodeUri(id)]) assert.equal(nodeIdOfUri(uri), id);
});

test('malformed node URIs and ids are rejected', () => {
  for (const uri of [
    '',
    'muster:node:',
    'muster://node/66',
    `muster://node/0${'a'.repeat(32)}`,
    `https://${'a'.repeat(32)}`,
  ]) {
    assert.equal(nodeIdOfUri(uri), undefined);
  }
  assert.ok(!isNodeId('66687AADF862BD776C8FC18B8E9F8E20'));
});
