/** Tests the verification of the states that nodes sign. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { test } from 'node:test';
import { preAuthEncoding } from '../../../lib/dsse.ts';
import { statePayloadType } from '../../scheduler/signed-state.ts';
import { isSignedBy } from './signed-states.ts';

const own = generateKeyPairSync('ed25519');
const other = generateKeyPairSync('ed25519');
const rawKey = Buffer.from(own.publicKey.export({ format: 'jwk' }).x ?? '', 'base64url');
const node = { id: 'a', identityPublicKey: rawKey.toString('base64') };

function signed(content: unknown, key = own.privateKey, type = statePayloadType) {
  const statement = JSON.stringify(content);
  const signature = sign(null, preAuthEncoding(type, Buffer.from(statement)), key);
  return { statement, signature: signature.toString('base64') };
}

test('a state is valid only with the node’s key, its id and the nonce of the request', () => {
  const state = { node_id: 'a', nonce: 'n' };
  assert.equal(isSignedBy(node, signed(state), 'n'), true);
  for (const invalid of [
    signed(state, other.privateKey),
    signed(state, own.privateKey, 'other/type'),
    signed({ ...state, nonce: 'earlier' }),
    signed({ ...state, node_id: 'b' }),
    signed(null),
    { ...signed(state), signature: '' },
  ])
    assert.equal(isSignedBy(node, invalid, 'n'), false, invalid.statement);
});
