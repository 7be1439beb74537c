/** Tests for the lending rules form. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unrestrictedLending } from '../../src/domain/nodes/lending-rules.ts';
import { lendingChangeOf, lendingFormOf, lendingSummary } from './lending-form.ts';

const rules = {
  ...unrestrictedLending,
  off_until: null,
  hours: '19:00-07:00',
  idle_ms: 600_000,
  memory_bytes: 3 * 2 ** 29,
};

test('the form shows the rules in CLI syntax', () => {
  const { hours, idle, memory, cpus } = lendingFormOf(rules);
  assert.deepEqual([hours, idle, memory, cpus], ['19:00-07:00', '10m', '1536m', '']);
});

test('an unedited form produces no changes', () => {
  assert.deepEqual(lendingChangeOf(lendingFormOf(rules), rules), { ok: true, change: {} });
});

test('only changed fields are sent, and an empty field clears its rule', () => {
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

test('an invalid number is reported before submission', () => {
  const result = lendingChangeOf({ ...lendingFormOf(rules), battery: 'half' }, rules);
  assert.deepEqual(result, {
    ok: false,
    field: 'battery_min',
    problem: 'invalid value "half"',
  });
});

test('summarises the rules as short phrases', () => {
  assert.deepEqual(lendingSummary({ ...unrestrictedLending, off_until: null }), []);
  assert.deepEqual(lendingSummary(rules), [
    '19:00-07:00',
    'after 10m idle',
    '1.5 GiB of memory',
    'otherwise running tasks finish',
  ]);
});
