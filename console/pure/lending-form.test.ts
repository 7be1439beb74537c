import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unrestrictedLending } from '../../src/cluster/lending/model/rules.ts';
import { lendingChangeOf, lendingFormOf, lendingWords } from './lending-form.ts';

const rules = {
  ...unrestrictedLending,
  off_until: null,
  hours: '19:00-07:00',
  idle_ms: 600_000,
  memory_bytes: 3 * 2 ** 29,
};

test('the form shows the rules as a person would type them', () => {
  const { hours, idle, memory, cpus } = lendingFormOf(rules);
  assert.deepEqual([hours, idle, memory, cpus], ['19:00-07:00', '10m', '1536m', '']);
});

test('a form that was not touched changes nothing', () => {
  assert.deepEqual(lendingChangeOf(lendingFormOf(rules), rules), { ok: true, change: {} });
});

test('only what is different is sent, and what was emptied is no rule any more', () => {
  const form = {
    ...lendingFormOf(rules),
    hours: ' ',
    cpus: '2',
    memory: '4g',
    isMainsOnly: true,
    whenClosed: 'return' as const,
  };
  assert.deepEqual(lendingChangeOf(form, rules), {
    ok: true,
    change: {
      hours: null,
      cpus: 2,
      memory_bytes: 2 ** 32,
      mains_only: true,
      when_closed: 'return',
    },
  });
});

test('what is no amount is said before anything is sent', () => {
  const made = lendingChangeOf({ ...lendingFormOf(rules), battery: 'half' }, rules);
  assert.deepEqual(made, {
    ok: false,
    field: 'battery_min',
    problem: '"half" is not understood',
  });
});

test('the rules are told in a few words', () => {
  assert.deepEqual(lendingWords({ ...unrestrictedLending, off_until: null }), []);
  assert.deepEqual(lendingWords(rules), [
    '19:00-07:00',
    'when nobody used it for 10m',
    '1.5 GiB of memory',
    'otherwise running tasks finish',
  ]);
});
