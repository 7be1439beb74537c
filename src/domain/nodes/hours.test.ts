/** Tests parsing and evaluation of lending hours. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { Hours, momentText, type ZoneOffset } from './hours.ts';

const minuteMs = 60_000;
const utc: ZoneOffset = () => 0;
/** Parses a day and time in January 2026. The 5th is a Monday. */
const at = (text: string) => Date.parse(`2026-01-${text}Z`);
/** Central Europe, whose clocks went forward on 29 March 2026 and back on 25 October, at 01:00 UTC. */
const berlin: ZoneOffset = (wallMs) =>
  wallMs >= Date.parse('2026-03-29T01:00Z') && wallMs < Date.parse('2026-10-25T01:00Z') ? 120 : 60;

test('an overnight range starts on the listed days and ends the next morning', () => {
  const hours = Hours.parse('mon-fri 19:00-07:00, sat-sun');
  const allowed = (text: string) => hours.allow(at(text), utc);
  assert.deepEqual(
    ['05T18:59', '05T19:00', '06T06:59', '06T07:00', '10T06:00', '10T12:00', '12T00:00'].map(
      allowed,
    ),
    [false, true, true, false, true, true, false],
  );
});

test('a range that starts on Sunday wraps into the next week', () => {
  const hours = Hours.parse('sun 22-6');
  assert.equal(hours.allow(at('12T05:59'), utc), true);
  assert.equal(hours.allow(at('12T06:00'), utc), false);
});

test('the next change is the start or end of a range', () => {
  const hours = Hours.parse('19:00-07:00');
  assert.equal(hours.nextChange(at('05T12:00:30'), utc), at('05T19:00'));
  assert.equal(hours.nextChange(at('05T19:00'), utc), at('06T07:00'));
  assert.equal(Hours.parse('mon-sun').nextChange(at('05T12:00'), utc), null);
});

test('hours follow local time across a daylight saving transition', () => {
  const hours = Hours.parse('01:30-07:00');
  const evening = Date.parse('2026-03-28T20:00Z');
  const begins = hours.nextChange(evening, berlin) ?? 0;
  assert.equal(begins, Date.parse('2026-03-29T00:30Z'));
  assert.equal(hours.nextChange(begins, berlin), Date.parse('2026-03-29T05:00Z'));
});

test('invalid hours are rejected with details', () => {
  const refused: readonly [string, RegExp][] = [
    ['', /empty/],
    ['mon,,tue', /empty/],
    ['montag', /not one of mon/],
    ['25:00-07:00', /not a time/],
    ['19:60-07:00', /not a time/],
    ['07:00-07:00', /omit the times/],
    ['mon 19:00', /cannot parse/],
    ['-fri', /cannot parse/],
    [`${'mon,'.repeat(100)}tue`, /longer/],
  ];
  for (const [text, details] of refused) {
    assert.throws(() => Hours.parse(text), { code: 'INVALID_ARGUMENT', details }, text);
  }
});

test('a future time is formatted in the shortest unambiguous form', () => {
  const now = at('05T12:00');
  const texts = ['05T19:05', '07T07:00', '31T07:00'].map((text) => momentText(at(text), now, utc));
  assert.deepEqual(texts, ['19:05', 'wed 07:00', '2026-01-31']);
});

const day = fc.constantFrom('mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun');
const time = fc
  .integer({ min: 0, max: 1439 })
  .map((minute) => `${Math.floor(minute / 60)}:${String(minute % 60).padStart(2, '0')}`);
const part = fc
  .tuple(day, day, time, time)
  .filter(([, , from, to]) => from !== to)
  .map(([first, last, from, to]) => `${first}-${last} ${from}-${to}`);

test('allow is constant until nextChange and flips at that time', async () => {
  const moment = fc.integer({ min: at('05T00:00'), max: Date.parse('2026-12-31T00:00Z') });
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), moment, (parts, wallMs) => {
      const hours = Hours.parse(parts.join(', '));
      const next = hours.nextChange(wallMs, berlin);
      const now = hours.allow(wallMs, berlin);
      const endMs = next ?? wallMs + 8 * 24 * 60 * minuteMs;
      for (let ms = wallMs; ms < endMs; ms += 7 * minuteMs) {
        assert.equal(hours.allow(ms, berlin), now);
      }
      assert.equal(hours.allow(endMs - 1, berlin), now);
      if (next !== null) assert.equal(hours.allow(next, berlin), !now);
    }),
    { numRuns: 200 },
  );
});
