/** Tests the alert state machine, delivery status and silences. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { observabilityLimits } from '../../limits.ts';
import {
  type AlertRecord,
  alertView,
  isSilenced,
  messageOf,
  needsDelivery,
  withDeliveryStatus,
} from './alert.ts';
import { type AlertEvaluationInput, AlertTracker } from './alert-state.ts';
import type { Reading } from './readings.ts';
import { type AlertRuleChanges, effectiveRules } from './rules.ts';

const minuteMs = 60_000;
const members = new Set(['n1']);

function moment(minutes: number) {
  return { nowMs: minutes * minuteMs, wallMs: 1_000_000 + minutes * minuteMs };
}

function disk(value: number | null): Reading {
  const text = `the disk is ${value} % full`;
  return { rule: 'disk_full', subject: 'n1', node: 'nas', nodeId: 'n1', value, text };
}

function input(readings: readonly Reading[], changes: AlertRuleChanges = {}): AlertEvaluationInput {
  return { readings, rules: effectiveRules(changes), members };
}

/** Returns a tracker in which the disk alert for n1 has been firing since minute 10. */
function firingTracker(): AlertTracker {
  const tracker = new AlertTracker();
  tracker.evaluate(moment(0), input([disk(95)]));
  assert.equal(tracker.evaluate(moment(10), input([disk(96)])).length, 1);
  return tracker;
}

test('a firing alert is recovering while its condition is clear', () => {
  const tracker = firingTracker();
  const states = [96, 50, 96, null].map((value, at) => {
    tracker.evaluate(moment(11 + at / 10), input([disk(value)]));
    return tracker.firing.map((alert) => tracker.isRecovering(alert));
  });
  assert.deepEqual(states, [[false], [true], [false], [false]]);
});

test('an alert fires once after its condition has lasted for the hold time', () => {
  const tracker = new AlertTracker();
  assert.deepEqual(tracker.evaluate(moment(0), input([disk(95)])), []);
  assert.deepEqual(tracker.evaluate(moment(9.9), input([disk(95)])), []);
  assert.equal(tracker.pending.length, 1);
  const [alert, ...others] = tracker.evaluate(moment(10), input([disk(96)]));
  assert.deepEqual(others, []);
  assert.equal(alert?.state, 'firing');
  assert.equal(alert.text, 'the disk is 96 % full');
  assert.equal(alert.since, moment(0).wallMs);
  assert.equal(alert.firedAt, moment(10).wallMs);
  assert.deepEqual(tracker.pending, []);
  assert.deepEqual(tracker.evaluate(moment(20), input([disk(99)])), []);
  assert.equal(tracker.firing[0]?.value, 99);
});

test('the effects of an offline node fire with its alert, which delays no alert of a service', () => {
  const minutesOf = (effects: readonly Reading['rule'][], changes?: AlertRuleChanges) => {
    const tracker = new AlertTracker();
    const readings: Reading[] = [
      { ...disk(1), rule: 'node_offline' },
      ...effects.map((rule) => ({ ...disk(1), rule, offlineNodeId: 'n1' })),
    ];
    return [0, 1, 5].flatMap((at) =>
      tracker.evaluate(moment(at), input(readings, changes)).map(() => at),
    );
  };
  assert.deepEqual(minutesOf([]), [5]);
  assert.deepEqual(minutesOf(['service_down']), [1, 1]);
  assert.deepEqual(minutesOf(['service_down'], { node_offline: { enabled: false } }), [1]);
});

test('recovery during the hold time drops the pending alert and resets the timer', () => {
  const tracker = new AlertTracker();
  tracker.evaluate(moment(0), input([disk(95)]));
  tracker.evaluate(moment(9), input([disk(50)]));
  assert.deepEqual(tracker.evaluate(moment(11), input([disk(95)])), []);
  assert.deepEqual(tracker.evaluate(moment(20), input([disk(95)])), []);
  assert.equal(tracker.evaluate(moment(21), input([disk(95)])).length, 1);
});

test('a value that oscillates around the threshold produces one alert', () => {
  const tracker = firingTracker();
  for (const [at, value] of [89, 91, 88.5, 92, 89].entries()) {
    assert.deepEqual(tracker.evaluate(moment(11 + at), input([disk(value)])), []);
  }
  assert.deepEqual(tracker.evaluate(moment(20), input([disk(88)])), []);
  assert.deepEqual(
    tracker.evaluate(moment(20.5), input([disk(89)])),
    [],
    'the recovery time restarts',
  );
  assert.deepEqual(tracker.evaluate(moment(21), input([disk(80)])), []);
  const [alert] = tracker.evaluate(moment(22), input([disk(80)]));
  assert.equal(alert?.state, 'resolved');
  assert.equal(alert.ending, 'the disk is 80 % full');
  assert.deepEqual(tracker.firing, []);
});

test('a firing alert resolves after ten minutes without data', () => {
  const tracker = firingTracker();
  assert.deepEqual(tracker.evaluate(moment(11), input([disk(null)])), []);
  assert.deepEqual(tracker.evaluate(moment(20), input([])), []);
  const [alert] = tracker.evaluate(moment(21), input([]));
  assert.match(alert?.ending ?? '', /no data/);
});

test('the notification about a service that has recovered does not repeat its failure', () => {
  const tracker = new AlertTracker();
  const about = { rule: 'service_down', subject: 'web', node: null, nodeId: null } as const;
  const down = input([{ ...about, value: 1, text: 'web is down' }]);
  const up = input([{ ...about, value: 0, text: 'web is running again' }]);
  const [, resolved] = [down, down, up, up].flatMap((readings, step) =>
    tracker.evaluate(moment(60 * step), readings),
  );
  const options = { cluster: { id: 'c', name: 'home' }, consoleOrigin: '', isTest: false };
  const { title, text } = messageOf([alertView(resolved ?? assert.fail(), false)], options);
  assert.equal(title, '[home] resolved: web is running again');
  assert.match(text, /^RESOLVED {2}web is running again\n/);
});

test('removing a service resolves its alert', () => {
  const tracker = new AlertTracker();
  const about = { subject: 'web', node: null, nodeId: null, text: '0 of 1' };
  const value = 1;
  const short = input([{ ...about, rule: 'service_short', value }]);
  tracker.evaluate(moment(0), short);
  assert.equal(tracker.evaluate(moment(60), short).length, 1);
  assert.equal(
    tracker.evaluate(moment(61), input([]))[0]?.ending,
    'web: the monitored resource was removed',
  );
});

test('removing a node or disabling a rule resolves the affected alerts', () => {
  const withoutNode = { ...input([]), members: new Set<string>() };
  assert.match(
    firingTracker().evaluate(moment(11), withoutNode)[0]?.ending ?? '',
    /removed from the cluster/,
  );
  const off = input([disk(99)], { disk_full: { enabled: false } });
  const tracker = firingTracker();
  assert.match(tracker.evaluate(moment(11), off)[0]?.ending ?? '', /disabled/);
  assert.deepEqual(tracker.evaluate(moment(30), off), []);
  assert.deepEqual(tracker.pending, []);
});

test('the threshold and hold time can be overridden', () => {
  const tracker = new AlertTracker();
  const changes = { disk_full: { threshold: 50, holdMs: 0 } };
  assert.equal(tracker.evaluate(moment(0), input([disk(51)], changes)).length, 1);
});

test('after a restart, alerts keep firing without a new notification and numbering continues', () => {
  const [alert] = firingTracker().firing;
  assert.ok(alert);
  const stored = JSON.parse(
    JSON.stringify(withDeliveryStatus(alert, 'webhook', 'firing')),
  ) as AlertRecord;
  const tracker = new AlertTracker();
  // The monotonic clock restarts from zero.
  tracker.restore([stored], moment(0));
  assert.deepEqual(tracker.evaluate(moment(0.1), input([disk(null)])), []);
  assert.deepEqual(tracker.evaluate(moment(1), input([disk(97)])), []);
  const [firing] = tracker.firing;
  assert.ok(firing && !needsDelivery(firing, 'webhook', false));
  tracker.evaluate(moment(2), input([disk(10)]));
  const [over] = tracker.evaluate(moment(3), input([disk(10)]));
  assert.ok(over && needsDelivery(over, 'webhook', false));
  const next = { ...disk(99), subject: 'other' };
  const holding = { disk_full: { holdMs: 0 } };
  assert.equal(tracker.evaluate(moment(4), input([next], holding))[0]?.number, alert.number + 1);
});

test('firing and resolution are delivered unless the alert is silenced or acknowledged', () => {
  const [alert] = firingTracker().firing;
  assert.ok(alert);
  assert.ok(needsDelivery(alert, 'email', false));
  assert.ok(!needsDelivery(alert, 'email', true));
  const acknowledged = { by: 'local', at: 0, note: null };
  assert.ok(!needsDelivery({ ...alert, acknowledged }, 'email', false));
  const resolved: AlertRecord = { ...alert, state: 'resolved' };
  assert.ok(!needsDelivery(resolved, 'email', false), 'no firing notification was due');
  assert.ok(needsDelivery(withDeliveryStatus(resolved, 'email', 'trying'), 'email', false));
  assert.ok(needsDelivery(withDeliveryStatus(resolved, 'email', 'firing'), 'email', false));
  assert.ok(!needsDelivery(withDeliveryStatus(resolved, 'email', 'resolved'), 'email', false));
  assert.ok(!needsDelivery(withDeliveryStatus(resolved, 'email', 'given_up'), 'email', false));
});

test('a silence matches its rule and node until it expires', () => {
  const base = { id: 'a', node: null, createdAt: 0, by: 'x', note: null, until: 100 };
  const alert = { rule: 'disk_full', nodeId: 'n1' } as const;
  const matches = (rule: 'disk_full' | 'gpu_hot' | null, nodeId: string | null, at = 99) =>
    isSilenced(alert, [{ ...base, rule, nodeId }], at);
  assert.ok(matches(null, null) && matches('disk_full', null) && matches(null, 'n1'));
  assert.ok(!matches('gpu_hot', null) && !matches(null, 'n2') && !matches(null, null, 100));
});

test('for any readings, each alert fires before it resolves and the alert count is bounded', async () => {
  const value = fc.oneof(fc.constant(null), fc.integer({ min: 80, max: 100 }));
  const steps = fc.array(fc.tuple(fc.integer({ min: 0, max: 15 }), fc.array(value)), {
    maxLength: 60,
  });
  await fc.assert(
    fc.property(steps, (walk) => {
      const tracker = new AlertTracker();
      const open = new Set<number>();
      let minutes = 0;
      for (const [pause, values] of walk) {
        minutes += pause;
        const readings = values.map((each, at) => ({ ...disk(each), subject: `n${at}` }));
        for (const { number, state } of tracker.evaluate(moment(minutes), input(readings))) {
          assert.equal(open.has(number), state === 'resolved');
          if (state === 'firing') open.add(number);
          else open.delete(number);
        }
        assert.deepEqual(new Set(tracker.firing.map(({ number }) => number)), open);
      }
    }),
  );
  const tracker = new AlertTracker();
  const many = Array.from({ length: observabilityLimits.alertsActiveMax + 5 }, (_, at) => ({
    ...disk(99),
    subject: `n${at}`,
  }));
  tracker.evaluate(moment(0), input(many));
  assert.equal(tracker.pending.length, observabilityLimits.alertsActiveMax);
  tracker.evaluate(moment(10), input(many));
  tracker.evaluate(moment(11), input(many, { disk_full: { enabled: false } }));
  assert.equal(
    tracker.pruneResolved().length,
    observabilityLimits.alertsActiveMax - observabilityLimits.alertHistoryMax,
  );
  assert.equal(tracker.resolved.length, observabilityLimits.alertHistoryMax);
});
