/** Tests for parsing and formatting durations. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { formatDuration, parseDuration } from './duration.ts';
import { MusterError } from './errors.ts';

test('durations are parsed with single and combined units', () => {
  const cases: readonly (readonly [string, number])[] = [
    ['0', 0],
    ['0s', 0],
    ['500ms', 500],
    ['60s', 60_000],
    ['5m', 300_000],
    ['1h30m', 5_400_000],
    ['2d', 172_800_000],
    ['1.5h', 5_400_000],
    ['1d2h3m4s5ms', 93_784_005],
    ['0.1ms', 0],
  ];
  for (const [text, ms] of cases) assert.equal(parseDuration(text), ms, text);
});

test('invalid durations are rejected with a suggestion', () => {
  const bad = [
    '',
    '60',
    '1.5',
    's',
    '-5s',
    '5 s',
    '5S',
    '1m1h',
    '1s1s',
    '1e3s',
    '٣s',
    '1h30',
    'NaNs',
  ];
  for (const text of [...bad, `${'9'.repeat(60)}d`, '1s'.repeat(100), '5s\0', '5s\n']) {
    assert.throws(
      () => parseDuration(text),
      (error) =>
        error instanceof MusterError && error.code === 'INVALID_ARGUMENT' && !!error.suggestion,
      JSON.stringify(text),
    );
  }
});

test('any combination of whole units is parsed exactly', async () => {
  const part = (max: number) => fc.integer({ min: 0, max });
  await fc.assert(
    fc.property(part(9999), part(23), part(59), part(59), part(999), (d, h, m, s, ms) => {
      const total = (((d * 24 + h) * 60 + m) * 60 + s) * 1000 + ms;
      assert.equal(parseDuration(`${d}d${h}h${m}m${s}s${ms}ms`), total);
    }),
  );
});

test('any text gives a whole number of milliseconds or INVALID_ARGUMENT', async () => {
  const near = fc.array(fc.constantFrom('1', '25', '.', 'ms', 's', 'm', 'h', 'd', ' ', '-'));
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.string(),
        near.map((parts) => parts.join('')),
      ),
      (text) => {
        try {
          const ms = parseDuration(text);
          assert.ok(Number.isSafeInteger(ms) && ms >= 0);
        } catch (error) {
          assert.ok(error instanceof MusterError && error.code === 'INVALID_ARGUMENT');
        }
      },
    ),
  );
});

test('durations are formatted with their two largest units', () => {
  const formatted = [0, 350, 12_345, 302_000, 300_000, 11_400_000, 352_800_000].map(formatDuration);
  assert.deepEqual(formatted, ['0ms', '350ms', '12.3s', '5m 2s', '5m', '3h 10m', '4d 2h']);
});
