/** Tests the formatting, parsing and validation of API keys. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { encodeBase32 } from '../../../lib/base32.ts';
import { fromHex } from '../../../lib/bytes.ts';
import { type ApiKeyRecord, apiKeyVerdict, formatApiKey, parseApiKey } from './api-key.ts';

const bytes = (length: number) => fc.uint8Array({ minLength: length, maxLength: length });
const apiKey = fc.record(
  {
    caFingerprint: bytes(16),
    keyId: bytes(5).map(encodeBase32),
    secret: bytes(20),
  },
  { noNullPrototype: true },
);

test('an API key has the documented format', () => {
  const caFingerprint = new Uint8Array(16).fill(0xca);
  const key = { caFingerprint, keyId: '0a1b2c3d', secret: new Uint8Array(20).fill(0x5e) };
  assert.equal(
    formatApiKey(key),
    'mk1_sb5cnjpasb5cnjpasb5cnjpas8_0a1b2c3d_bsf5wqjybsf5wqjybsf5wqjybsf5wqjy',
  );
});

test('an API key round-trips, also with white space and in upper case', async () => {
  await fc.assert(
    fc.property(apiKey, (key) => {
      assert.deepEqual(parseApiKey(formatApiKey(key)), { ok: true, value: key });
      assert.deepEqual(parseApiKey(` ${formatApiKey(key).toUpperCase()}\n`), {
        ok: true,
        value: key,
      });
    }),
  );
});

test('a malformed API key is rejected without being quoted', async () => {
  const hostile = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.string().map((text) => `mk1_${text}`),
    apiKey.map((key) => formatApiKey(key).slice(0, -1)),
    apiKey.map((key) => `${formatApiKey(key)}0`),
    fc.constant(`mk1_${'u'.repeat(26)}_${'0'.repeat(8)}_${'0'.repeat(32)}`),
    fc.constant(`mk1_${'0'.repeat(25)}1_${'0'.repeat(8)}_${'0'.repeat(32)}`),
    fc.constant('mk1_'.repeat(1_000_000)),
  );
  await fc.assert(
    fc.property(hostile, (text) => {
      const parsed = parseApiKey(text);
      assert.ok(!parsed.ok && parsed.problem.length < 100);
    }),
  );
});

test('an API key is valid with the correct secret until it expires', () => {
  const hash = fromHex('ab'.repeat(32)) ?? assert.fail();
  const other = fromHex('cd'.repeat(32)) ?? assert.fail();
  const record: ApiKeyRecord = {
    id: '0a1b2c3d',
    name: 'ci',
    role: 'viewer',
    hash: 'ab'.repeat(32),
    createdAt: 0,
    expiresAt: 1000,
  };
  assert.equal(apiKeyVerdict(record, hash, 999), 'valid');
  assert.equal(apiKeyVerdict(record, hash, 1000), 'expired');
  assert.equal(apiKeyVerdict({ ...record, expiresAt: null }, hash, 1e15), 'valid');
  assert.equal(apiKeyVerdict(record, other, 999), 'unknown');
  assert.equal(apiKeyVerdict({ ...record, hash: '' }, hash, 999), 'unknown');
  assert.equal(apiKeyVerdict(undefined, hash, 999), 'unknown');
});
