/** Tests of the retry policy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canTransition } from '../../domain/tasks/states.ts';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { type AttemptEnd, afterAttempt } from './after-attempt.ts';
import { newRecord } from './testing/cluster.ts';

function after(end: AttemptEnd, spec: Partial<TaskSpec> = {}, changes: Partial<TaskRecord> = {}) {
  const record = { ...newRecord('t', spec), ...changes };
  const { state, delayMs } = afterAttempt(record, end, 'why', defaultTiming);
  return state === 'pending' ? `${state} ${delayMs}` : state;
}

test('a completed or cancelled attempt ends its task', () => {
  assert.equal(after('completed', { max_retries: 3 }), 'completed');
  assert.equal(after('cancelled', { max_retries: 3 }), 'cancelled');
});

test('without retries, failed and timeout end the task', () => {
  assert.equal(after('failed'), 'failed');
  assert.equal(after('timeout'), 'timeout');
});

test('the retry backoff starts at one second or retry_delay_ms, and doubles', () => {
  assert.equal(after('failed', { max_retries: 9 }), 'pending 1000');
  assert.equal(after('failed', { max_retries: 9 }, { retries: 4 }), 'pending 16000');
  const spec = { max_retries: 9, retry_delay_ms: 10 };
  assert.equal(after('timeout', spec, { retries: 2 }), 'pending 40');
  assert.equal(after('failed', { max_retries: 1, retry_delay_ms: 0 }), 'pending 0');
});

test('a successful command is not retried because its outputs are missing', () => {
  const outcome = { exit_code: 0, execution_ms: 1, lacks_outputs: true };
  assert.equal(after('failed', { max_retries: 9 }, { outcome }), 'failed');
});

test('the backoff is capped', () => {
  assert.equal(after('failed', { max_retries: 100 }, { retries: 99 }), 'pending 3600000');
});

test('only the outcomes in retry_on are retried', () => {
  assert.equal(after('timeout', { max_retries: 1, retry_on: ['failed'] }), 'timeout');
  assert.equal(after('failed', { max_retries: 1, retry_on: ['timeout'] }), 'failed');
  assert.equal(after('failed', { max_retries: 1, retry_on: [] }), 'failed');
});

test('a task fails once max_retries is used up', () => {
  assert.equal(after('failed', { max_retries: 2 }, { retries: 1 }), 'pending 2000');
  assert.equal(after('failed', { max_retries: 2 }, { retries: 2 }), 'failed');
});

test('a first loss is requeued immediately, and further losses and rejections back off', () => {
  assert.equal(after('lost'), 'queued');
  assert.equal(after('lost', {}, { losses: 1 }), 'pending 1000');
  assert.equal(after('lost', {}, { losses: 4 }), 'pending 8000');
  assert.equal(after('rejected', { retry_delay_ms: 0 }), 'pending 1000');
  assert.equal(after('rejected', {}, { losses: 3 }), 'pending 8000');
});

test('losses do not count as retries', () => {
  const next = afterAttempt(newRecord('t'), 'lost', 'why', defaultTiming);
  assert.deepEqual([next.retries, next.losses], [0, 1]);
  const failed = afterAttempt(newRecord('t', { max_retries: 1 }), 'failed', 'why', defaultTiming);
  assert.deepEqual([failed.retries, failed.losses], [1, 0]);
});

test('a task with the restart policy "no" starts again only if it cannot have run', () => {
  const spec = { restart: 'no' } as const;
  for (const end of ['lost', 'returned', 'preempted'] as const)
    assert.match(after(end, spec), /^failed/, end);
  assert.equal(after('rejected', spec), 'pending 1000');
  assert.match(after('rejected', spec, { startedAt: 1 }), /^failed/);
  const outcome = { exit_code: null, execution_ms: 0, never_launched: true };
  for (const end of ['lost', 'returned', 'preempted'] as const)
    assert.match(after(end, spec, { outcome, startedAt: 1 }), /^queued/, end);
});

test('too many losses fail the task with a reason', () => {
  const record = { ...newRecord('t'), losses: taskLimits.lostAttemptsMax };
  const next = afterAttempt(record, 'rejected', 'no driver', defaultTiming);
  assert.equal(next.state, 'failed');
  assert.equal(next.reason, 'not retried after 21 lost or rejected attempts: no driver');
});

test('a cancelled task is not retried and keeps the cancel reason', () => {
  const record = { ...newRecord('t', { max_retries: 9 }), cancelReason: 'by ann' };
  for (const end of ['failed', 'timeout', 'lost', 'rejected', 'cancelled'] as const) {
    const next = afterAttempt(record, end, 'why', defaultTiming);
    assert.deepEqual([next.state, next.reason], ['cancelled', 'by ann'], end);
  }
  assert.equal(afterAttempt(record, 'completed', null, defaultTiming).state, 'completed');
});

test('every outcome is a legal transition with bounded retries, losses and backoff', async () => {
  const ends = fc.constantFrom<AttemptEnd>(
    'completed',
    'failed',
    'cancelled',
    'timeout',
    'rejected',
    'lost',
  );
  const small = fc.nat({ max: 120 });
  const step = fc.record({
    end: ends,
    retries: small,
    losses: fc.nat({ max: taskLimits.lostAttemptsMax }),
    maxRetries: small,
    delayMs: fc.nat({ max: taskLimits.timeoutMsMax }),
    isCancelled: fc.boolean(),
    isRunning: fc.boolean(),
  });
  await fc.assert(
    fc.property(step, ({ end, retries, losses, maxRetries, delayMs, isCancelled, isRunning }) => {
      const spec = { max_retries: maxRetries, retry_delay_ms: delayMs };
      const cancelReason = isCancelled ? 'x' : null;
      const record = { ...newRecord('t', spec), retries, losses, cancelReason };
      const next = afterAttempt(record, end, 'why', defaultTiming);
      assert.ok(canTransition(isRunning ? 'running' : 'assigned', next.state));
      assert.ok(next.retries <= Math.max(retries, maxRetries));
      assert.ok(next.losses <= taskLimits.lostAttemptsMax);
      assert.ok(next.delayMs >= 0 && next.delayMs <= defaultTiming.retryDelayMaxMs);
      if (next.state !== 'pending') assert.equal(next.delayMs, 0);
    }),
  );
});

test('a service always restarts, with increasing backoff', () => {
  const service = { lifetime: 'service' } as const;
  for (const end of ['completed', 'failed', 'timeout'] as const) {
    assert.equal(after(end, service), 'pending 1000');
    assert.equal(after(end, service, { retries: 1e6 }), 'pending 300000');
  }
  assert.equal(after('lost', service), 'queued');
  assert.equal(after('lost', service, { losses: 1e6 }), 'pending 300000');
  assert.equal(after('returned', service), 'queued');
  assert.equal(after('completed', service, { cancelReason: 'enough' }), 'cancelled');
});
