/**
 * Tests the verification digits, nonce commitment and signed statement used to join by approval.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import test from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { toHex } from '../../../lib/bytes.ts';
import { approvalDigits, commitmentTo, joinStatement } from './model.ts';

const sha256 = (data: Uint8Array) => createHash('sha256').update(data).digest();
const part = (byte: number) => new Uint8Array(32).fill(byte);
const facts = {
  caFingerprint: part(1),
  identityPublicKey: part(2),
  requestDigest: part(3),
  nodeNonce: part(4),
  controllerNonce: part(5),
};

test('the digits match a fixed test vector', () => {
  assert.equal(approvalDigits(sha256, facts), '530882');
});

test('the digits depend on every input and are always six characters long', async () => {
  const digits = approvalDigits(sha256, facts);
  for (const name of Object.keys(facts)) {
    assert.notEqual(approvalDigits(sha256, { ...facts, [name]: part(9) }), digits, name);
  }
  const swapped = { ...facts, nodeNonce: part(5), controllerNonce: part(4) };
  assert.notEqual(approvalDigits(sha256, swapped), digits);
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 32, maxLength: 32 }), (nodeNonce) => {
      assert.match(approvalDigits(sha256, { ...facts, nodeNonce }), /^[0-9]{6}$/);
    }),
  );
});

test('a commitment is the SHA-256 of the nonce', () => {
  assert.equal(
    toHex(commitmentTo(sha256, new Uint8Array())),
    'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
  );
});

test('a join statement changes with the request, the name and the addresses', () => {
  const statements = [
    joinStatement(part(1), 'nas', []),
    joinStatement(part(2), 'nas', []),
    joinStatement(part(1), 'nas2', []),
    joinStatement(part(1), 'nas', ['10.0.0.1']),
    joinStatement(part(1), 'nas","', []),
  ].map(toHex);
  assert.equal(new Set(statements).size, statements.length);
});
