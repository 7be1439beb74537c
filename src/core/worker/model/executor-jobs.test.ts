/** Tests the work that a node continues without the controller: its own jobs, and detached setup commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { message, success } from '../../scheduler/testing/cluster.ts';
import { TestWorker } from '../testing.ts';

const job = { taskId: 'job', attempt: 1, leaseMs: 0, isNodeJob: true, spec: { command: ['sh'] } };

test('a job of the node obeys the lending rules, and the controller never learns about it', () => {
  const worker = new TestWorker();
  assert.equal(worker.executor.admitJob(worker.nowMs, job), null);
  worker.start('job');
  assert.deepEqual([worker.done(), worker.executor.attempts()], [[], []]);
  worker.lend('the owner is active', 'pause');
  assert.deepEqual(worker.done(), ['pause job/1']);
  assert.equal(
    worker.executor.admitJob(worker.nowMs, { ...job, taskId: 'next' }),
    'the owner is active',
  );
  worker.lend(null);
  worker.end('job', 1, success);
  assert.deepEqual(worker.done(), ['resume job/1', 'retire job/1']);
});

function detached() {
  const worker = new TestWorker(1);
  worker.assign('t');
  worker.start('t');
  worker.done();
  const ending = { status: 'cancelled', reason: 'cancelled' } as const;
  worker.handle({ type: 'detached', taskId: 't', attempt: 1, ending });
  worker.cancel('t');
  assert.deepEqual(worker.done(), ['cancelled t/1: cancelled']);
  return worker;
}

test('a detached attempt frees its CPU at once, and is retired after its setup command', () => {
  const worker = detached();
  worker.ack('t/1/result');
  worker.assign('next');
  assert.deepEqual(worker.done(), ['launch next/1']);
  worker.end('t', 1, success);
  assert.deepEqual(worker.done(), ['retire t/1']);
  worker.assign('third');
  assert.deepEqual(worker.done(), ['rejected third/1: not enough free CPUs']);
});

test('the early result is resent until it is acknowledged, and does not change', () => {
  const worker = detached();
  worker.advance((worker.executor.wakeAt() ?? 0) - worker.nowMs);
  worker.end('t', 1, success);
  worker.handle({ type: 'connected' });
  worker.ack('t/1/result');
  assert.deepEqual(worker.done(), [
    'cancelled t/1: cancelled',
    'cancelled t/1: cancelled',
    'retire t/1',
  ]);
});

test('a detached setup command has a time limit', () => {
  const worker = detached();
  worker.ack('t/1/result');
  worker.advance(taskLimits.detachedSetupMsMax);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
});

test('an account has only its newest detached setup command', () => {
  const worker = detached();
  worker.assign('next');
  worker.start('next');
  worker.done();
  const ending = { status: 'cancelled', reason: 'cancelled' } as const;
  worker.handle({ type: 'detached', taskId: 'next', attempt: 1, ending });
  assert.deepEqual(worker.done(), ['SIGKILL t/1', 'cancelled next/1: cancelled']);
});

test('the controller can kill the builds of an account, and spares its tasks and other accounts', () => {
  const worker = detached();
  worker.assign('task', 1, { resources: { cpus: 0 } });
  const spec = { ...job.spec, resources: { cpus: 0 } };
  for (const account of ['ada', 'ben']) {
    worker.executor.admitJob(worker.nowMs, { ...job, taskId: account, account, spec });
    worker.start(account);
  }
  worker.done();
  const draft = { message_type: 'builds_cancel', data: { account: 'ada' } } as const;
  worker.handle({ type: 'message', message: message(draft) });
  assert.deepEqual(worker.done(), ['SIGKILL t/1', 'SIGKILL ada/1']);
});
