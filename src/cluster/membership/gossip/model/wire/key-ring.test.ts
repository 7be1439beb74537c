/** Tests the keyring and payload encryption. */
import assert from 'node:assert/strict';
import { createDecipheriv } from 'node:crypto';
import { test } from 'node:test';
import { copyOf } from '../../../../../lib/bytes.ts';
import { makeAesGcmKey } from '../../cipher.ts';
import { decryptPayload, encryptedLength, encryptPayload, KeyRing } from './key-ring.ts';

const key = (fill: number, length = 32) => new Uint8Array(length).fill(fill);
const plain = new TextEncoder().encode('sixteen bytes...and more');
const authData = new TextEncoder().encode('label');
const nonce = key(5, 12);

function ringOf(...keys: readonly Uint8Array[]): KeyRing {
  const ring = new KeyRing(makeAesGcmKey);
  for (const one of keys) assert.equal(ring.add(one), undefined);
  return ring;
}

test('both encryption versions round-trip with any installed key and every key size', () => {
  for (const length of [16, 24, 32]) {
    for (const version of [0, 1] as const) {
      const encrypted = encryptPayload(ringOf(key(1, length)), plain, { version, nonce, authData });
      assert.equal(encrypted.length, encryptedLength(version, plain.length));
      const decrypted = decryptPayload(ringOf(key(2), key(1, length)), encrypted, authData);
      assert.deepEqual(new Uint8Array(decrypted ?? []), plain);
    }
  }
});

test('the layout is version, nonce, AES-GCM ciphertext and tag', () => {
  const encrypted = encryptPayload(ringOf(key(1)), plain, { version: 1, nonce, authData });
  assert.equal(encrypted[0], 1);
  assert.deepEqual(encrypted.subarray(1, 13), nonce);
  const decipher = createDecipheriv('aes-256-gcm', key(1), nonce);
  decipher.setAAD(authData);
  decipher.setAuthTag(encrypted.subarray(-16));
  const decrypted = Buffer.concat([decipher.update(encrypted.subarray(13, -16)), decipher.final()]);
  assert.deepEqual(new Uint8Array(decrypted), plain);
});

test('decryption fails on a flipped bit, a wrong label, a wrong key or truncation', () => {
  const ring = ringOf(key(1));
  const encrypted = encryptPayload(ring, plain, { version: 1, nonce, authData });
  for (let at = 0; at < encrypted.length; at++) {
    const changed = copyOf(encrypted);
    changed[at] = (changed[at] ?? 0) ^ 1;
    assert.equal(decryptPayload(ring, changed, authData), undefined);
    assert.equal(decryptPayload(ring, encrypted.subarray(0, at), authData), undefined);
  }
  assert.equal(decryptPayload(ring, encrypted, new Uint8Array(0)), undefined);
  assert.equal(decryptPayload(ringOf(key(2)), encrypted, authData), undefined);
});

test('keyring operations and their errors match memberlist', () => {
  const ring = ringOf(key(1), key(2));
  assert.equal(ring.add(key(1, 15)), 'key size must be 16, 24 or 32 bytes');
  assert.equal(ring.use(key(3)), 'requested key is not in the keyring');
  assert.equal(ring.remove(key(1)), 'removing the primary key is not allowed');
  assert.equal(ring.remove(key(3)), undefined);
  assert.equal(ring.use(key(2)), undefined);
  assert.deepEqual(ring.list(), [key(2), key(1)]);
  assert.equal(ring.remove(key(1)), undefined);
  assert.deepEqual(ring.list(), [key(2)]);
});
