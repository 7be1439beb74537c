import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import type { Surroundings } from './lending-gate.ts';
import { LendingGate, quietMs } from './lending-gate.ts';
import { freelyLent, type LendingRules } from './rules.ts';

const machine = { milliCpus: 8000, memoryBytes: 2 ** 33 };
/** Monday, 5 January 2026, noon. */
const noon = Date.parse('2026-01-05T12:00Z');
const hourMs = 3_600_000;

/** A gate whose clocks go together. */
function gate(rules: Partial<LendingRules>) {
  const it = new LendingGate(machine);
  const wanted = { ...freelyLent, ...rules };
  return (sinceMs: number, now: Partial<Surroundings> = {}) =>
    it.look({ nowMs: sinceMs, wallMs: noon + sinceMs, zone: () => 0 }, wanted, {
      isPhone: false,
      ...now,
    });
}

test('a machine without rules is lent as a whole', () => {
  const state = gate({})(0);
  assert.deepEqual([state.is_open, state.reasons, state.next_change_at], [true, [], null]);
  assert.deepEqual([state.cpus, state.memory_bytes], [8, 2 ** 33]);
  assert.equal(gate({ cpus: 2 })(0).cpus, 2);
  assert.equal(gate({ memory_bytes: 2 ** 30 })(0).memory_bytes, 2 ** 30);
});

test('memory that a machine does not have is not lent, whatever its rules and settings say', () => {
  assert.equal(gate({ memory_bytes: 2 ** 46 })(0).memory_bytes, 2 ** 33);
});

test('outside its hours it says which they are and when it is lent next', () => {
  const look = gate({ hours: '19:00-07:00' });
  const closed = look(0);
  assert.deepEqual(closed.reasons, ['its owner lends it 19:00-07:00, next at 19:00']);
  assert.equal(closed.next_change_at, noon + 7 * hourMs);
  const open = look(7 * hourMs);
  assert.equal(open.is_open, true);
  assert.equal(open.next_change_at, noon + 19 * hourMs);
});

test('a break of the owner ends by itself, and then the hours count', () => {
  const look = gate({ is_on: false, off_until: noon + hourMs, hours: '19:00-07:00' });
  assert.deepEqual(look(0).reasons, ['its owner does not lend it now, next at 19:00']);
  assert.equal(look(hourMs).is_open, false);
  assert.equal(look(hourMs).rules.is_on, true);
  assert.equal(look(7 * hourMs).is_open, true);
  const short = gate({ is_on: false, off_until: noon + hourMs });
  assert.equal(short(0).next_change_at, noon + hourMs);
  assert.equal(short(hourMs).is_open, true);
});

test('it closes at once, and opens after a quiet minute', () => {
  const look = gate({ mains_only: true });
  assert.equal(look(0, { mains: true }).is_open, true);
  assert.match(look(5000, { mains: false }).reasons.join(), /runs on its battery/);
  assert.match(look(10_000, { mains: true }).reasons.join(), /until a minute ago/);
  assert.equal(look(5000 + quietMs - 1, { mains: true }).is_open, false);
  assert.equal(look(5000 + quietMs, { mains: true }).is_open, true);
});

test('a machine that was too hot must cool down well below its limit', () => {
  const look = gate({ temperature_max: 80 });
  assert.equal(look(0, { temperature: 79 }).is_open, true);
  assert.equal(look(1, { temperature: 81 }).is_open, false);
  assert.equal(look(2 * quietMs, { temperature: 79 }).is_open, false);
  assert.equal(look(3 * quietMs - 1, { temperature: 75 }).is_open, false);
  assert.equal(look(4 * quietMs, { temperature: 79 }).is_open, true);
});

test('a rule that the machine cannot check keeps it closed, and it says so', () => {
  assert.match(gate({ idle_ms: 600_000 })(0).reasons.join(), /cannot tell whether somebody/);
  assert.match(gate({ temperature_max: 70 })(0).reasons.join(), /cannot tell how hot/);
  assert.match(gate({ mains_only: true })(0, { isPhone: true }).reasons.join(), /cannot tell/);
});

test('a machine without a battery is always on mains', () => {
  assert.equal(gate({ mains_only: true, battery_min: 50 })(0).is_open, true);
});

test('it is lent once nobody has used it for as long as the owner wants', () => {
  const look = gate({ idle_ms: 600_000 });
  assert.match(look(0, { idleMs: 599_999 }).reasons.join(), /after 10m without use/);
  assert.equal(look(1, { idleMs: 600_000 }).is_open, true);
});

test('however it is measured, it never opens within a minute of a broken rule', () => {
  const looks = fc.array(
    fc.record({ waitMs: fc.integer({ min: 1, max: 90_000 }), mains: fc.boolean() }),
    { maxLength: 50 },
  );
  fc.assert(
    fc.property(looks, (all) => {
      const look = gate({ mains_only: true });
      let nowMs = 0;
      let brokenMs = Number.NEGATIVE_INFINITY;
      for (const { waitMs, mains } of all) {
        nowMs += waitMs;
        if (!mains) brokenMs = nowMs;
        const { is_open: isOpen, reasons } = look(nowMs, { mains });
        assert.equal(isOpen, nowMs - brokenMs >= quietMs);
        assert.equal(isOpen, reasons.length === 0);
      }
    }),
  );
});
