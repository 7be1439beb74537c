/** Tests for parsing and formatting sizes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { MusterError } from './errors.ts';
import { formatSize, parseSize } from './size.ts';

test('sizes are parsed with binary and decimal units, ignoring case', () => {
  const cases: readonly (readonly [string, number])[] = [
    ['0', 0],
    ['1024', 1024],
    ['512m', 512 * 2 ** 20],
    ['1g', 2 ** 30],
    ['1G', 2 ** 30],
    ['1.5GiB', 1.5 * 2 ** 30],
    ['1gib', 2 ** 30],
    ['500MB', 500e6],
    ['2kB', 2000],
    ['7b', 7],
    ['3P', 3 * 2 ** 50],
  ];
  for (const [text, bytes] of cases) assert.equal(parseSize(text), bytes, text);
});

test('invalid sizes are rejected with a suggestion', () => {
  const bad = ['', 'g', '-1g', '1 g', '1gg', '1e9', '1ib', '0x10', '1,5g', '9000p', '1g\0', '1g\n'];
  for (const text of [...bad, '9'.repeat(1000)]) {
    assert.throws(
      () => parseSize(text),
      (error) =>
        error instanceof MusterError && error.code === 'INVALID_ARGUMENT' && !!error.suggestion,
      JSON.stringify(text),
    );
  }
});

test('whole binary units are parsed exactly', async () => {
  const units = ['k', 'm', 'g', 't', 'p'];
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 7 }), fc.integer({ min: 0, max: 4 }), (count, rank) => {
      assert.equal(parseSize(`${count}${units[rank]}`), count * 1024 ** (rank + 1));
      assert.equal(parseSize(`${count}${units[rank]}iB`), count * 1024 ** (rank + 1));
    }),
  );
});

test('a formatted size parses back to approximately the same value', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 7 * 2 ** 50 }), (bytes) => {
      const text = formatSize(bytes);
      assert.match(text, /^\d{1,4}(\.\d)? ([KMGTP]i)?B$/);
      const back = parseSize(text.replace(' ', ''));
      assert.ok(Math.abs(back - bytes) <= bytes * 0.06);
    }),
  );
});

test('sizes are formatted with at most one decimal place', () => {
  const formatted = [0, 1023, 1024, 512 * 2 ** 20, 1.5 * 2 ** 30, 2 ** 20 - 1].map(formatSize);
  assert.deepEqual(formatted, ['0 B', '1023 B', '1 KiB', '512 MiB', '1.5 GiB', '1 MiB']);
});
