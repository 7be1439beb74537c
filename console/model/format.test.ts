/** Tests for display formatting and text sanitising. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import {
  ago,
  byteRate,
  dateAndTime,
  duration,
  escapeInvisible,
  linkSpeed,
  plural,
  sanitise,
  size,
  timestamp,
  until,
} from './format.ts';

test('link speeds use the same labels as CoreLink', () => {
  const labels = [100, 1000, 2500, 10_000, 0, null].map((mbps) => linkSpeed(mbps));
  assert.deepEqual(labels, ['100M', '1G', '2.5G', '10G', '?', '?']);
});

test('formats sizes, durations and counts compactly', () => {
  assert.deepEqual([0, 1536, 8 * 2 ** 30, null].map(size), ['0 B', '1.5 KiB', '8 GiB', '–']);
  assert.deepEqual([3, 4200, 61_000, 3_661_000, 90_061_000].map(duration), [
    '3ms',
    '4.2s',
    '1m 1s',
    '1h 1m',
    '1d 1h',
  ]);
  assert.deepEqual([null, 0, 3072].map(byteRate), ['–', '0 B/s', '3 KiB/s']);
  assert.deepEqual([plural(1, 'node'), plural(1902, 'task')], ['1 node', '1,902 tasks']);
});

test('formats past times and clamps future times to now', () => {
  const now = Date.parse('2026-01-01T00:01:00Z');
  assert.equal(ago('2026-01-01T00:00:18Z', now), '42s ago');
  assert.equal(ago('2026-01-01T00:00:55Z', now), '5s ago');
  assert.equal(ago('2026-01-01T00:05:00Z', now), 'now');
  assert.equal(ago('2025-12-31T23:42:39Z', now), '18m ago');
  assert.equal(ago(null, now), 'never');
});

test('a timestamp includes the date unless it is today', () => {
  const now = new Date(2026, 0, 2, 12).getTime();
  const at = (day: number) => timestamp(new Date(2026, 0, day, 9, 30).toISOString(), now);
  assert.deepEqual([at(1), at(2)], ['1 Jan 2026, 09:30:00', '09:30:00']);
  assert.equal(dateAndTime(new Date(2026, 0, 2, 17, 25).getTime()), '2 Jan 2026, 17:25');
});

test('escapes invisible characters and keeps newlines and tabs', () => {
  assert.equal(escapeInvisible('a\n\tb\u202egpj\u0007'), 'a\n\tb\\u202egpj\\u0007');
});

test('formats future times as the time remaining', () => {
  const now = Date.parse('2026-01-01T00:00:00Z');
  assert.equal(until('2026-01-01T00:09:58Z', now), 'in 9m 58s');
  assert.equal(until('2026-01-01T00:00:04.200Z', now), 'in 5s');
  assert.equal(until('2026-01-01T00:00:00Z', now), 'expired');
});

test('sanitised text is bounded and has no invisible characters', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 2000 }), (text) => {
      const shown = sanitise(text);
      assert.ok(shown.length <= 201);
      assert.doesNotMatch(shown, /[\p{Cc}\u200b-\u200f\u202a-\u202e\u2066-\u2069]/u);
    }),
  );
});
