/** Tests the rules for redeeming a stored join code. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { type JoinCodeRecord, joinCodeVerdict } from '../../../domain/cluster/join-code.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { fromHex } from '../../../lib/bytes.ts';

const rightHash = fromHex('ab'.repeat(32)) ?? assert.fail();
const wrongHash = fromHex('cd'.repeat(32)) ?? assert.fail();
const record: JoinCodeRecord = {
  id: '0102030405',
  secretHash: 'ab'.repeat(32),
  publicCode: '',
  tokenHash: 'cd'.repeat(32),
  createdAt: 1000,
  expiresAt: 601_000,
  wrongTries: 0,
  usedBy: null,
  roles: ['worker'],
};

test('a join code is valid until its exact expiry time', () => {
  assert.equal(joinCodeVerdict(record, rightHash, 'n', 600_999), 'good');
  assert.equal(joinCodeVerdict(record, rightHash, 'n', 601_000), 'expired');
});

test('a join code is void after too many wrong attempts, even with the correct secret', () => {
  const last = { ...record, wrongTries: clusterLimits.joinCodeAttemptsMax - 1 };
  assert.equal(joinCodeVerdict(last, rightHash, 'n', 0), 'good');
  const tried = { ...record, wrongTries: clusterLimits.joinCodeAttemptsMax };
  assert.equal(joinCodeVerdict(tried, rightHash, 'n', 0), 'void');
});

test('a used join code is valid only for the node that used it', () => {
  const used = { ...record, usedBy: 'a' };
  assert.equal(joinCodeVerdict(used, rightHash, 'a', 0), 'good');
  assert.equal(joinCodeVerdict(used, rightHash, 'b', 0), 'used');
});

test('a wrong secret does not reveal whether the code was used', () => {
  assert.equal(joinCodeVerdict({ ...record, usedBy: 'a' }, wrongHash, 'b', 0), 'wrong');
  assert.equal(joinCodeVerdict(record, wrongHash, 'b', 0), 'wrong');
  assert.equal(joinCodeVerdict({ ...record, secretHash: 'damaged' }, wrongHash, 'b', 0), 'wrong');
  assert.equal(joinCodeVerdict(undefined, rightHash, 'b', 0), 'unknown');
});
