/** Tests the values of `--since` and `--lines`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { boundedLinesOf, linesOf, parseSince } from './log-flags.ts';

test('--since takes durations and the timestamps of Docker', () => {
  const noon = Date.UTC(2026, 0, 31, 12);
  for (const [text, expected] of [
    ['1h', noon - 3_600_000],
    ['2026-01-31T12:00:00.250000000Z', noon + 250],
    ['2026-01-31T14:00+02:00', noon],
    [String(noon / 1000), noon],
    ['2026-01-31', new Date(2026, 0, 31).getTime()],
    ['2026-01-31 08:15:00', new Date(2026, 0, 31, 8, 15).getTime()],
  ] as const)
    assert.equal(parseSince(text, noon).getTime(), expected, text);
  for (const text of ['30', '2026-02-30', '2026-13-01', '2026-01-31T25:00', '2026-1-1'])
    assert.throws(() => parseSince(text, noon), { code: 'INVALID_ARGUMENT' }, text);
});

test('--tail all removes the limit, or names the limit that a log has', () => {
  assert.deepEqual([linesOf({ tail: 'all' }), linesOf({ tail: 0 })], [undefined, 0]);
  assert.throws(() => boundedLinesOf({ tail: 'all' }, 50), { suggestion: /--lines 50/ });
  assert.throws(() => boundedLinesOf({ tail: 51 }, 50), { suggestion: /--lines 50/ });
});
