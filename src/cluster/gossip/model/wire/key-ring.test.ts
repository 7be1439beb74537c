import assert from 'node:assert/strict';
import { createDecipheriv } from 'node:crypto';
import { test } from 'node:test';
import { copyOf } from '../../../../lib/bytes.ts';
import { makeAesGcmKey } from '../../cipher.ts';
import { KeyRing, seal, sealedBytes, unseal } from './key-ring.ts';

const key = (fill: number, length = 32) => new Uint8Array(length).fill(fill);
const plain = new TextEncoder().encode('sixteen bytes...and more');
const authData = new TextEncoder().encode('label');
const nonce = key(5, 12);

function ringOf(...keys: readonly Uint8Array[]): KeyRing {
  const ring = new KeyRing(makeAesGcmKey);
  for (const one of keys) assert.equal(ring.add(one), undefined);
  return ring;
}

test('both versions are read again, with any key of the ring and every key size', () => {
  for (const length of [16, 24, 32]) {
    for (const version of [0, 1] as const) {
      const sealed = seal(ringOf(key(1, length)), plain, { version, nonce, authData });
      assert.equal(sealed.length, sealedBytes(version, plain.length));
      const opened = unseal(ringOf(key(2), key(1, length)), sealed, authData);
      assert.deepEqual(new Uint8Array(opened ?? []), plain);
    }
  }
});

test('the layout is version, nonce, ciphertext and tag of AES-GCM', () => {
  const sealed = seal(ringOf(key(1)), plain, { version: 1, nonce, authData });
  assert.equal(sealed[0], 1);
  assert.deepEqual(sealed.subarray(1, 13), nonce);
  const decipher = createDecipheriv('aes-256-gcm', key(1), nonce);
  decipher.setAAD(authData);
  decipher.setAuthTag(sealed.subarray(-16));
  const opened = Buffer.concat([decipher.update(sealed.subarray(13, -16)), decipher.final()]);
  assert.deepEqual(new Uint8Array(opened), plain);
});

test('a changed bit, another label, another key and a cut are refused', () => {
  const ring = ringOf(key(1));
  const sealed = seal(ring, plain, { version: 1, nonce, authData });
  for (let at = 0; at < sealed.length; at++) {
    const changed = copyOf(sealed);
    changed[at] = (changed[at] ?? 0) ^ 1;
    assert.equal(unseal(ring, changed, authData), undefined);
    assert.equal(unseal(ring, sealed.subarray(0, at), authData), undefined);
  }
  assert.equal(unseal(ring, sealed, new Uint8Array(0)), undefined);
  assert.equal(unseal(ringOf(key(2)), sealed, authData), undefined);
});

test('a ring answers as that of memberlist', () => {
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
