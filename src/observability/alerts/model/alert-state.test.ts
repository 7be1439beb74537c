import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { limits } from '../../../lib/limits.ts';
import { type AlertRecord, isOwed, isSilenced, withTold } from './alert.ts';
import { type AlertLook, AlertTracker } from './alert-state.ts';
import type { Reading } from './readings.ts';
import { type AlertRuleChanges, rulesInForce } from './rules.ts';

const minuteMs = 60_000;
const members = new Set(['n1']);

function moment(minutes: number) {
  return { nowMs: minutes * minuteMs, wallMs: 1_000_000 + minutes * minuteMs };
}

function disk(value: number | null): Reading {
  const text = `the disk is ${value} % full`;
  return { rule: 'disk_full', subject: 'n1', node: 'nas', nodeId: 'n1', value, text };
}

function look(readings: readonly Reading[], changes: AlertRuleChanges = {}): AlertLook {
  return { readings, rules: rulesInForce(changes), members };
}

/** A book in which the disk of n1 fires since minute 10. */
function burning(): AlertTracker {
  const book = new AlertTracker();
  book.look(moment(0), look([disk(95)]));
  assert.equal(book.look(moment(10), look([disk(96)])).length, 1);
  return book;
}

test('what is bad for as long as its rule holds becomes an alert, once', () => {
  const book = new AlertTracker();
  assert.deepEqual(book.look(moment(0), look([disk(95)])), []);
  assert.deepEqual(book.look(moment(9.9), look([disk(95)])), []);
  assert.equal(book.pending.length, 1);
  const [alert, ...others] = book.look(moment(10), look([disk(96)]));
  assert.deepEqual(others, []);
  assert.equal(alert?.state, 'firing');
  assert.equal(alert.text, 'the disk is 96 % full');
  assert.equal(alert.since, moment(0).wallMs);
  assert.equal(alert.firedAt, moment(10).wallMs);
  assert.deepEqual(book.pending, []);
  assert.deepEqual(book.look(moment(20), look([disk(99)])), []);
  assert.equal(book.firing[0]?.value, 99);
});

test('what is good again before that never was an alert, and begins anew', () => {
  const book = new AlertTracker();
  book.look(moment(0), look([disk(95)]));
  book.look(moment(9), look([disk(50)]));
  assert.deepEqual(book.look(moment(11), look([disk(95)])), []);
  assert.deepEqual(book.look(moment(20), look([disk(95)])), []);
  assert.equal(book.look(moment(21), look([disk(95)])).length, 1);
});

test('a value that trembles around the threshold is one alert', () => {
  const book = burning();
  for (const [at, value] of [89, 91, 88.5, 92, 89].entries()) {
    assert.deepEqual(book.look(moment(11 + at), look([disk(value)])), []);
  }
  assert.deepEqual(book.look(moment(20), look([disk(88)])), []);
  assert.deepEqual(book.look(moment(20.5), look([disk(89)])), [], 'calm has to last');
  assert.deepEqual(book.look(moment(21), look([disk(80)])), []);
  const [alert] = book.look(moment(22), look([disk(80)]));
  assert.equal(alert?.state, 'resolved');
  assert.equal(alert.ending, 'the disk is 80 % full');
  assert.deepEqual(book.firing, []);
});

test('an alert outlives ten minutes without measurements, not more', () => {
  const book = burning();
  assert.deepEqual(book.look(moment(11), look([disk(null)])), []);
  assert.deepEqual(book.look(moment(20), look([])), []);
  const [alert] = book.look(moment(21), look([]));
  assert.match(alert?.ending ?? '', /nothing was measured/);
});

test('a service that is removed takes its alert with it', () => {
  const book = new AlertTracker();
  const about = { subject: 'web', node: null, nodeId: null, text: '0 of 1' };
  const value = 1;
  const short = look([{ ...about, rule: 'service_short', value }]);
  book.look(moment(0), short);
  assert.equal(book.look(moment(60), short).length, 1);
  assert.equal(book.look(moment(61), look([]))[0]?.ending, 'it was removed');
});

test('a node that is removed, and a rule that is switched off, take their alerts with them', () => {
  const gone = { ...look([]), members: new Set<string>() };
  assert.match(burning().look(moment(11), gone)[0]?.ending ?? '', /no member/);
  const off = look([disk(99)], { disk_full: { enabled: false } });
  const book = burning();
  assert.match(book.look(moment(11), off)[0]?.ending ?? '', /switched off/);
  assert.deepEqual(book.look(moment(30), off), []);
  assert.deepEqual(book.pending, []);
});

test('an owner sets the threshold and how long it holds', () => {
  const book = new AlertTracker();
  const changes = { disk_full: { threshold: 50, holdMs: 0 } };
  assert.equal(book.look(moment(0), look([disk(51)], changes)).length, 1);
});

test('after a restart what fired goes on, is told no second time, and has numbers that go on', () => {
  const [alert] = burning().firing;
  assert.ok(alert);
  const stored = JSON.parse(JSON.stringify(withTold(alert, 'webhook', 'firing'))) as AlertRecord;
  const book = new AlertTracker();
  // The monotonic clock begins anew.
  book.restore([stored], moment(0));
  assert.deepEqual(book.look(moment(0.1), look([disk(null)])), []);
  assert.deepEqual(book.look(moment(1), look([disk(97)])), []);
  const [firing] = book.firing;
  assert.ok(firing && !isOwed(firing, 'webhook', false));
  book.look(moment(2), look([disk(10)]));
  const [over] = book.look(moment(3), look([disk(10)]));
  assert.ok(over && isOwed(over, 'webhook', false));
  const next = { ...disk(99), subject: 'other' };
  const holding = { disk_full: { holdMs: 0 } };
  assert.equal(book.look(moment(4), look([next], holding))[0]?.number, alert.number + 1);
});

test('a channel is told that it fires and that it is over, unless it is silenced or acknowledged', () => {
  const [alert] = burning().firing;
  assert.ok(alert);
  assert.ok(isOwed(alert, 'email', false));
  assert.ok(!isOwed(alert, 'email', true));
  const acknowledged = { by: 'local', at: 0, note: null };
  assert.ok(!isOwed({ ...alert, acknowledged }, 'email', false));
  const resolved: AlertRecord = { ...alert, state: 'resolved' };
  assert.ok(!isOwed(resolved, 'email', false), 'nobody was told that it began');
  assert.ok(isOwed(withTold(resolved, 'email', 'trying'), 'email', false));
  assert.ok(isOwed(withTold(resolved, 'email', 'firing'), 'email', false));
  assert.ok(!isOwed(withTold(resolved, 'email', 'resolved'), 'email', false));
  assert.ok(!isOwed(withTold(resolved, 'email', 'given_up'), 'email', false));
});

test('a silence fits its rule and its node until it ends', () => {
  const base = { id: 'a', node: null, createdAt: 0, by: 'x', note: null, until: 100 };
  const alert = { rule: 'disk_full', nodeId: 'n1' } as const;
  const fits = (rule: 'disk_full' | 'gpu_hot' | null, nodeId: string | null, at = 99) =>
    isSilenced(alert, [{ ...base, rule, nodeId }], at);
  assert.ok(fits(null, null) && fits('disk_full', null) && fits(null, 'n1'));
  assert.ok(!fits('gpu_hot', null) && !fits(null, 'n2') && !fits(null, null, 100));
});

test('whatever is measured, an alert begins and ends in turn, and nothing grows without bound', () => {
  const value = fc.oneof(fc.constant(null), fc.integer({ min: 80, max: 100 }));
  const steps = fc.array(fc.tuple(fc.integer({ min: 0, max: 15 }), fc.array(value)), {
    maxLength: 60,
  });
  fc.assert(
    fc.property(steps, (walk) => {
      const book = new AlertTracker();
      const open = new Set<number>();
      let minutes = 0;
      for (const [pause, values] of walk) {
        minutes += pause;
        const readings = values.map((each, at) => ({ ...disk(each), subject: `n${at}` }));
        for (const { number, state } of book.look(moment(minutes), look(readings))) {
          assert.equal(open.has(number), state === 'resolved');
          if (state === 'firing') open.add(number);
          else open.delete(number);
        }
        assert.deepEqual(new Set(book.firing.map(({ number }) => number)), open);
      }
    }),
  );
  const book = new AlertTracker();
  const many = Array.from({ length: limits.alertsActiveMax + 5 }, (_, at) => ({
    ...disk(99),
    subject: `n${at}`,
  }));
  book.look(moment(0), look(many));
  assert.equal(book.pending.length, limits.alertsActiveMax);
  book.look(moment(10), look(many));
  book.look(moment(11), look(many, { disk_full: { enabled: false } }));
  assert.equal(book.forget().length, limits.alertsActiveMax - limits.alertsKeptMax);
  assert.equal(book.resolved.length, limits.alertsKeptMax);
});
