/** Tests when the lending gate opens and closes, and the reasons that it reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { type LendingRules, unrestrictedLending } from '../../../../domain/nodes/lending-rules.ts';
import type { LendingConditions } from './lending-gate.ts';
import { LendingGate, resumeDelayMs } from './lending-gate.ts';

const machine = { milliCpus: 8000, memoryBytes: 2 ** 33 };
/** Monday, 5 January 2026, noon. */
const noon = Date.parse('2026-01-05T12:00Z');
const hourMs = 3_600_000;

/** Returns a function that evaluates one gate at a given time after noon. */
function gate(rules: Partial<LendingRules>) {
  const it = new LendingGate(machine);
  const allRules = { ...unrestrictedLending, ...rules };
  return (sinceMs: number, now: Partial<LendingConditions> = {}) =>
    it.evaluate({ nowMs: sinceMs, wallMs: noon + sinceMs, zone: () => 0 }, allRules, {
      isPhone: false,
      ...now,
    });
}

test('a machine without rules is lent in full', () => {
  const state = gate({})(0);
  assert.deepEqual([state.is_open, state.reasons, state.next_change_at], [true, [], null]);
  assert.deepEqual([state.cpus, state.memory_bytes], [8, 2 ** 33]);
  assert.equal(gate({ cpus: 2 })(0).cpus, 2);
  assert.equal(gate({ memory_bytes: 2 ** 30 })(0).memory_bytes, 2 ** 30);
});

test('lent memory is capped at the memory of the machine', () => {
  assert.equal(gate({ memory_bytes: 2 ** 46 })(0).memory_bytes, 2 ** 33);
});

test('outside the lending hours, the reason gives the hours and the next opening', () => {
  const look = gate({ hours: '19:00-07:00' });
  const closed = look(0);
  assert.deepEqual(closed.reasons, ['outside lending hours (19:00-07:00), next at 19:00 UTC']);
  assert.equal(closed.next_change_at, noon + 7 * hourMs);
  const open = look(7 * hourMs);
  assert.equal(open.is_open, true);
  assert.equal(open.next_change_at, noon + 19 * hourMs);
});

test('a timed pause expires, after which the hours apply', () => {
  const look = gate({ is_on: false, off_until: noon + hourMs, hours: '19:00-07:00' });
  assert.deepEqual(look(0).reasons, ['lending is turned off, next at 19:00 UTC']);
  assert.equal(look(hourMs).is_open, false);
  assert.equal(look(hourMs).rules.is_on, true);
  assert.equal(look(7 * hourMs).is_open, true);
  const short = gate({ is_on: false, off_until: noon + hourMs });
  assert.equal(short(0).next_change_at, noon + hourMs);
  assert.equal(short(hourMs).is_open, true);
});

test('the gate closes immediately and reopens after a quiet minute', () => {
  const look = gate({ mains_only: true });
  assert.equal(look(0, { mains: true }).is_open, true);
  assert.match(look(5000, { mains: false }).reasons.join(), /lending requires mains power/);
  assert.match(look(10_000, { mains: true }).reasons.join(), /within the last minute/);
  assert.equal(look(5000 + resumeDelayMs - 1, { mains: true }).is_open, false);
  assert.equal(look(5000 + resumeDelayMs, { mains: true }).is_open, true);
});

test('a machine that was too hot must cool down well below its limit', () => {
  const look = gate({ temperature_max: 80 });
  assert.equal(look(0, { temperature: 79 }).is_open, true);
  assert.equal(look(1, { temperature: 81 }).is_open, false);
  assert.equal(look(2 * resumeDelayMs, { temperature: 79 }).is_open, false);
  assert.equal(look(3 * resumeDelayMs - 1, { temperature: 75 }).is_open, false);
  assert.equal(look(4 * resumeDelayMs, { temperature: 79 }).is_open, true);
});

test('a rule that cannot be checked keeps the gate closed, with a reason', () => {
  assert.match(gate({ idle_ms: 600_000 })(0).reasons.join(), /activity cannot be detected/);
  assert.match(gate({ temperature_max: 70 })(0).reasons.join(), /temperature cannot be read/);
  assert.match(
    gate({ mains_only: true })(0, { isPhone: true }).reasons.join(),
    /cannot be detected/,
  );
});

test('a machine without a battery is always on mains', () => {
  assert.equal(gate({ mains_only: true, battery_min: 50 })(0).is_open, true);
});

test('the machine is lent once it has been idle for the configured time', () => {
  const look = gate({ idle_ms: 600_000 });
  assert.match(look(0, { idleMs: 599_999 }).reasons.join(), /after 10m idle/);
  assert.equal(look(1, { idleMs: 600_000 }).is_open, true);
});

test('the gate never opens within a minute of a violation', async () => {
  const samples = fc.array(
    fc.record({ waitMs: fc.integer({ min: 1, max: 90_000 }), mains: fc.boolean() }),
    { maxLength: 50 },
  );
  await fc.assert(
    fc.property(samples, (all) => {
      const look = gate({ mains_only: true });
      let nowMs = 0;
      let brokenMs = Number.NEGATIVE_INFINITY;
      for (const { waitMs, mains } of all) {
        nowMs += waitMs;
        if (!mains) brokenMs = nowMs;
        const { is_open: isOpen, reasons } = look(nowMs, { mains });
        assert.equal(isOpen, nowMs - brokenMs >= resumeDelayMs);
        assert.equal(isOpen, reasons.length === 0);
      }
    }),
  );
});
