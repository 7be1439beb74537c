import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { Hours, momentText, type ZoneOffset } from './hours.ts';

const minuteMs = 60_000;
const utc: ZoneOffset = () => 0;
/** Monday, 5 January 2026. */
const at = (text: string) => Date.parse(`2026-01-${text}Z`);
/** Central Europe, whose clocks went forward on 29 March 2026 and back on 25 October, at 01:00 UTC. */
const berlin: ZoneOffset = (wallMs) =>
  wallMs >= Date.parse('2026-03-29T01:00Z') && wallMs < Date.parse('2026-10-25T01:00Z') ? 120 : 60;

test('a night begins on the days that are named and ends the next morning', () => {
  const hours = Hours.parse('mon-fri 19:00-07:00, sat-sun');
  const allowed = (text: string) => hours.allow(at(text), utc);
  assert.deepEqual(
    ['05T18:59', '05T19:00', '06T06:59', '06T07:00', '10T06:00', '10T12:00', '12T00:00'].map(
      allowed,
    ),
    [false, true, true, false, true, true, false],
  );
});

test('the last night of the week goes on into the next', () => {
  const hours = Hours.parse('sun 22-6');
  assert.equal(hours.allow(at('12T05:59'), utc), true);
  assert.equal(hours.allow(at('12T06:00'), utc), false);
});

test('the next change is when the hours begin or end', () => {
  const hours = Hours.parse('19:00-07:00');
  assert.equal(hours.nextChange(at('05T12:00:30'), utc), at('05T19:00'));
  assert.equal(hours.nextChange(at('05T19:00'), utc), at('06T07:00'));
  assert.equal(Hours.parse('mon-sun').nextChange(at('05T12:00'), utc), null);
});

test('the hours are those of the clock on the wall, also in the night when it is changed', () => {
  const hours = Hours.parse('01:30-07:00');
  const evening = Date.parse('2026-03-28T20:00Z');
  const begins = hours.nextChange(evening, berlin) ?? 0;
  assert.equal(begins, Date.parse('2026-03-29T00:30Z'));
  assert.equal(hours.nextChange(begins, berlin), Date.parse('2026-03-29T05:00Z'));
});

test('what is no time is refused, and the error says what of it', () => {
  const refused: readonly [string, RegExp][] = [
    ['', /empty/],
    ['mon,,tue', /empty/],
    ['montag', /no day/],
    ['25:00-07:00', /no time/],
    ['19:60-07:00', /no time/],
    ['07:00-07:00', /leave it out/],
    ['mon 19:00', /unclear/],
    ['-fri', /unclear/],
    [`${'mon,'.repeat(100)}tue`, /longer/],
  ];
  for (const [text, details] of refused) {
    assert.throws(() => Hours.parse(text), { code: 'INVALID_ARGUMENT', details }, text);
  }
});

test('a moment is told as briefly as it is clear', () => {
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

test('nothing changes before the next change, and everything does at it', () => {
  const moment = fc.integer({ min: at('05T00:00'), max: Date.parse('2026-12-31T00:00Z') });
  fc.assert(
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
