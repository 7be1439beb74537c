/** Tests the struct codecs, including against an independent MessagePack implementation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decode as oracleDecode, encode as oracleEncode } from '@msgpack/msgpack';
import * as fc from '../../../../../../tests/support/properties.ts';
import {
  boolean,
  bytes,
  decode,
  dictionary,
  encode,
  float,
  int53,
  list,
  optional,
  struct,
  text,
  uint16,
} from './struct.ts';

const sample = struct(
  {
    flag: boolean,
    whole: int53,
    port: uint16,
    real: float,
    words: list(text),
    raw: bytes,
    table: dictionary(int53),
    rare: optional(text),
    id: text,
  },
  { id: 'ID' },
);

const anySample = fc.record(
  {
    flag: fc.boolean(),
    whole: fc.maxSafeInteger(),
    port: fc.integer({ min: 0, max: 65_535 }),
    // The reference implementation drops the sign of -0.
    real: fc.double({ noNaN: true }).map((real) => (real === 0 ? 0 : real)),
    words: fc.array(fc.string({ unit: 'grapheme' })),
    raw: fc.uint8Array({ maxLength: 70_000, size: 'medium' }),
    table: fc
      .uniqueArray(fc.tuple(fc.string(), fc.maxSafeInteger()), { selector: ([key]) => key })
      .map((entries) => new Map(entries)),
    rare: fc.string(),
    id: fc.string({ maxLength: 50 }),
  },
  { noNullPrototype: true },
);

test('values round-trip', async () => {
  await fc.assert(
    fc.property(anySample, (value) => {
      const decoded = decode(sample, encode(sample, value));
      assert.ok(decoded.problem === undefined, decoded.problem);
      assert.deepEqual(decoded.value, value);
    }),
  );
});

test('the reference implementation decodes our output', async () => {
  await fc.assert(
    fc.property(anySample, (value) => {
      // The reference implementation decodes maps to objects, and rejects this key.
      fc.pre(!['__proto__', 'constructor', 'prototype'].some((key) => value.table.has(key)));
      const read = oracleDecode(encode(sample, { ...value, raw: new Uint8Array(0) }));
      assert.deepEqual(read, {
        Flag: value.flag,
        Whole: value.whole,
        Port: value.port,
        Real: value.real,
        Words: value.words.length === 0 ? null : value.words,
        Raw: null,
        Table: Object.fromEntries(value.table),
        ...(value.rare === '' ? {} : { Rare: value.rare }),
        ID: value.id,
      });
    }),
  );
});

test('decodes the reference output: new format, any field order, unknown fields', async () => {
  await fc.assert(
    fc.property(anySample, fc.anything({ maxDepth: 2 }).filter(isPlain), (value, unknownField) => {
      const written = oracleEncode({
        ID: value.id,
        Surprise: unknownField,
        Table: Object.fromEntries(value.table),
        Raw: value.raw,
        Words: value.words,
        Real: value.real,
        Port: value.port,
        Whole: value.whole,
        Flag: value.flag,
      });
      const decoded = decode(sample, written);
      assert.ok(decoded.problem === undefined, decoded.problem);
      assert.deepEqual(decoded.value, { ...value, rare: '' });
    }),
  );
});

/** Whether MessagePack can encode the value without extension types. */
function isPlain(value: unknown): boolean {
  try {
    return JSON.stringify(value) !== undefined && !JSON.stringify(value).includes('__proto__');
  } catch {
    return false;
  }
}

test('every proper prefix of a message is reported as truncated', () => {
  const whole = encode(sample, {
    flag: true,
    whole: -70_000,
    port: 7946,
    real: 0.5,
    words: ['a', 'bc'],
    raw: new Uint8Array(40),
    table: new Map([['x', 2 ** 40]]),
    rare: 'r',
    id: 'x'.repeat(33),
  });
  for (let end = 0; end < whole.length; end++) {
    assert.equal(decode(sample, whole.subarray(0, end)).problem, 'truncated');
  }
});

test('out-of-range numbers, invalid UTF-8, deep nesting and wrong counts are rejected', () => {
  const problemOf = (hex: string, type: Parameters<typeof decode>[0] = sample) =>
    decode(type, new Uint8Array(Buffer.from(hex, 'hex'))).problem;
  assert.equal(problemOf('cd0001', uint16), undefined);
  assert.equal(problemOf('ce00010000', uint16), 'a number is out of range');
  assert.equal(problemOf('cfffffffffffffffff', int53), 'a number is too large');
  assert.equal(problemOf('a2c328', text), 'text is not UTF-8');
  assert.equal(problemOf('dfffffffff'), 'too many entries');
  assert.equal(problemOf('de00ff'), 'truncated');
  assert.equal(problemOf(`81a158${'91'.repeat(50)}c0`), 'nested too deeply');
  assert.equal(problemOf('c1', text), 'expected bytes or text');
});
