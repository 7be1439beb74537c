/** Tests of how the executor accepts, rejects, launches and reports attempts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { assignDraft } from '../../scheduler/outbox.ts';
import { defaultPolicy } from '../../scheduler/placement/node-policy.ts';
import { message, newRecord, success } from '../../scheduler/testing/cluster.ts';
import { TestWorker } from '../testing.ts';
import { Executor } from './executor.ts';
import type { Lending } from './lending.ts';

test('an assignment is launched, reported and retired', () => {
  const worker = new TestWorker();
  worker.assign('t');
  assert.deepEqual(worker.done(), ['launch t/1']);
  assert.deepEqual(worker.attempts(), ['t/1 starting']);
  worker.start('t');
  assert.deepEqual(worker.done(), ['started t/1 at 5']);
  assert.deepEqual(worker.attempts(), ['t/1 running']);
  worker.exit('t');
  assert.deepEqual(worker.attempts(), ['t/1 running']);
  assert.equal(worker.executor.activeCount, 1);
  worker.end('t');
  assert.deepEqual(worker.done(), ['completed t/1']);
  assert.deepEqual(worker.attempts(), ['t/1 ended']);
  assert.equal(worker.executor.activeCount, 0);
  worker.ack('t/1/result');
  assert.deepEqual(worker.done(), ['retire t/1']);
  assert.deepEqual(worker.attempts(), []);
  assert.equal(worker.executor.wakeAt(), null);
});

test('a stop does not override an exit that preceded it, but was reported later', () => {
  for (const wasUnsignalled of [true, false]) {
    const worker = new TestWorker();
    worker.assign('t');
    worker.cancel('t', 1, 'SIGTERM');
    worker.executor.handle(0, { type: 'exited', taskId: 't', attempt: 1, wasUnsignalled });
    worker.end('t');
    assert.match(worker.done().at(-1) ?? '', wasUnsignalled ? /^completed/ : /^cancelled/);
  }
});

test('the launched assignment contains the spec and its environment', () => {
  const executor = new Executor(lending({}));
  const spec = { command: ['a', 'b'], env: { A: '1' }, timeout_ms: 7 };
  const draft = assignDraft(
    { ...newRecord('t', spec), attempt: 3 },
    { leaseMs: 30_000, account: 'ada' },
  );
  executor.handle(0, { type: 'message', message: message(draft) });
  const assignment = {
    taskId: 't',
    attempt: 3,
    spec,
    leaseMs: 30_000,
    account: 'ada',
    role: 'submitter',
  };
  assert.deepEqual(executor.drain()[0], { type: 'launch', assignment });
  assert.deepEqual(executor.drain(), []);
});

test('task_accepted is sent only for a slow start, before the assignment would be resent', () => {
  const worker = new TestWorker(8);
  for (const id of ['slow', 'gone', 'quick', 'failed', 'stale']) worker.assign(id);
  worker.exit('gone');
  worker.start('quick');
  worker.unprepared('failed', false);
  worker.cancel('stale', 1, 'SIGKILL', true);
  const accepted = () => worker.done().filter((it) => it.startsWith('accepted'));
  assert.deepEqual(accepted(), []);
  worker.advance(defaultTiming.resendMs / 2);
  assert.deepEqual(accepted(), ['accepted slow/1', 'accepted gone/1']);
  worker.advance(defaultTiming.resendMs);
  assert.deepEqual(accepted(), []);
});

test('a duplicate assignment is accepted immediately and launched only once', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.done();
  worker.assign('t');
  assert.deepEqual(worker.done(), ['accepted t/1']);
  worker.start('t');
  worker.end('t');
  worker.done();
  worker.assign('t');
  assert.deepEqual(worker.done(), ['completed t/1']);
});

test('an assignment older than the current attempt is ignored', () => {
  const worker = new TestWorker();
  worker.assign('t', 2);
  worker.done();
  worker.assign('t', 1);
  assert.deepEqual(worker.done(), []);
  assert.deepEqual(worker.attempts(), ['t/2 starting']);
});

test('a newer attempt waits for the older one, which is stopped without a result', () => {
  const worker = new TestWorker();
  worker.assign('t', 1);
  worker.start('t', 1);
  worker.done();
  worker.assign('t', 2);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  assert.deepEqual(worker.attempts(), ['t/2 starting']);
  worker.exit('t', 1);
  assert.deepEqual(worker.done(), []);
  worker.end('t', 1);
  assert.deepEqual(worker.done(), ['retire t/1', 'launch t/2']);
});

test('a newer attempt replaces an older one with an unacknowledged result', () => {
  const worker = new TestWorker();
  worker.assign('t', 1);
  worker.end('t', 1);
  worker.done();
  worker.assign('t', 2);
  assert.deepEqual(worker.done(), ['retire t/1', 'launch t/2']);
});

test('only the newest of several waiting attempts is started', () => {
  const worker = new TestWorker();
  worker.assign('t', 1);
  worker.assign('t', 2);
  worker.assign('t', 3);
  worker.done();
  worker.end('t', 1);
  assert.deepEqual(worker.done(), ['retire t/1', 'launch t/3']);
  assert.deepEqual(worker.attempts(), ['t/3 starting']);
});

test('a result is sent again until it is acknowledged, and after every reconnect', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.end('t');
  worker.done();
  worker.advance(9999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['completed t/1']);
  worker.handle({ type: 'connected' });
  assert.deepEqual(worker.done(), ['completed t/1']);
  worker.advance(10_000);
  assert.deepEqual(worker.done(), ['completed t/1']);
});

test('unrelated acknowledgements retire no attempt', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.done();
  for (const id of ['t/1/result', 't/2/result', 't/1/assign', 'x', '', '//', 't/1']) worker.ack(id);
  assert.deepEqual(worker.done(), []);
  worker.end('t');
  worker.done();
  for (const id of ['t/2/result', 'u/1/result', 't/1/rejected', 't']) worker.ack(id);
  assert.deepEqual(worker.attempts(), ['t/1 ended']);
});

test('results are reported as completed, failed or lost', () => {
  const worker = new TestWorker();
  for (const taskId of ['a', 'b', 'c', 'd']) worker.assign(taskId);
  worker.done();
  worker.end('a');
  worker.fail('b');
  worker.end('c', 1, { ...success, reason: 'the runner process was killed' }, true);
  worker.end('d', 1, { ...success, reason: 'output limit' });
  assert.deepEqual(worker.done(), [
    'completed a/1',
    'failed b/1',
    'lost c/1: the runner process was killed',
    'failed d/1: output limit',
  ]);
});

test('an attempt that could not be prepared is reported as failed or lost', () => {
  const worker = new TestWorker();
  worker.assign('a');
  worker.assign('b');
  worker.done();
  worker.unprepared('a', false);
  worker.unprepared('b', true);
  assert.deepEqual(worker.done(), ['failed a/1: no input', 'lost b/1: no input']);
});

test('events of attempts that are not current are ignored', () => {
  const worker = new TestWorker();
  worker.assign('t', 2);
  worker.done();
  worker.start('t', 1);
  worker.exit('t', 1);
  worker.end('t', 1);
  worker.end('u', 1);
  worker.cancel('t', 1);
  worker.cancel('u', 1);
  assert.deepEqual(worker.done(), []);
  worker.end('t', 2);
  worker.end('t', 2);
  worker.start('t', 2);
  assert.deepEqual(worker.done(), ['completed t/2']);
});

test('an assignment that does not fit is rejected with a reason', () => {
  const reasons = (overrides: Partial<Lending>, spec: Parameters<TestWorker['assign']>[2]) => {
    const executor = new Executor(lending(overrides));
    const draft = assignDraft(
      { ...newRecord('t', spec), attempt: 1 },
      { leaseMs: 30_000, account: 'ada' },
    );
    executor.handle(0, { type: 'message', message: message(draft) });
    const [command] = executor.drain();
    if (command?.type !== 'send' || command.draft.message_type !== 'task_rejected') return 'taken';
    assert.equal(command.draft.message_id, 't/1/rejected');
    return command.draft.data.reason;
  };
  assert.equal(reasons({}, {}), 'taken');
  assert.equal(reasons({}, { resources: { cpus: 5 } }), 'not enough free CPUs');
  assert.equal(reasons({}, { resources: { memory_bytes: 2 ** 40 } }), 'not enough free memory');
  assert.equal(reasons({}, { resources: { gpus: 1 } }), 'too few GPUs were assigned');
  assert.equal(reasons({ drivers: new Set() }, {}), 'driver exec is not available');
  assert.equal(reasons({}, { isolation: 'microvm' }), 'isolation level microvm is not available');
  const withEngine = { isolationLevels: new Set(['container'] as const) };
  assert.equal(reasons(withEngine, { image: 'a' }), 'isolation level sandbox is not available');
  assert.match(reasons(withEngine, { image: 'a', isolation: 'container' }), /work of admins/);
});

test('resources are free again once an attempt has ended', () => {
  const worker = new TestWorker(2);
  worker.assign('a', 1, { resources: { cpus: 2 } });
  worker.assign('b', 1, { resources: { cpus: 1 } });
  assert.deepEqual(worker.done().at(-1), 'rejected b/1: not enough free CPUs');
  worker.exit('a');
  worker.end('a');
  worker.assign('b', 2, { resources: { cpus: 2 } });
  assert.deepEqual(worker.done().at(-1), 'launch b/2');
});

test('a rejected attempt is rejected again until the rejection is acknowledged', () => {
  const worker = new TestWorker(1);
  worker.assign('a');
  worker.assign('b');
  worker.end('a');
  worker.done();
  worker.assign('b');
  assert.deepEqual(worker.done(), ['rejected b/1: not enough free CPUs']);
  worker.assign('b', 2);
  assert.deepEqual(worker.done(), ['launch b/2']);
  const other = new TestWorker(1);
  other.assign('x', 1, { resources: { cpus: 2 } });
  other.done();
  other.ack('x/2/rejected');
  other.assign('x', 1, { resources: { cpus: 1 } });
  assert.deepEqual(other.done(), ['rejected x/1: not enough free CPUs']);
  other.ack('x/1/rejected');
  other.assign('x', 1, { resources: { cpus: 1 } });
  assert.deepEqual(other.done(), ['launch x/1']);
});

test('reconnecting clears rejections, because the registration omits those attempts', () => {
  const worker = new TestWorker(1);
  worker.assign('x', 1, { resources: { cpus: 2 } });
  worker.handle({ type: 'connected' });
  worker.done();
  worker.assign('x', 1, { resources: { cpus: 1 } });
  assert.deepEqual(worker.done(), ['launch x/1']);
});

test('an unparsable result is replaced with a minimal one only once', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.end('t');
  worker.done();
  const sendError = (original_message_id: string) => {
    const data = { original_message_id, code: 'BAD_MESSAGE', message: 'x', detail: '/data bad' };
    worker.handle({ type: 'message', message: message({ message_type: 'error', data }) });
    return worker.done();
  };
  for (const other of ['t/1/rejected', 't/2/result', 'u/1/result', 'x']) {
    assert.deepEqual(sendError(other), []);
  }
  const plain = 'failed t/1: the controller could not read the task result: /data bad';
  assert.deepEqual(sendError('t/1/result'), [plain]);
  assert.deepEqual(sendError('t/1/result'), []);
  worker.advance(10_000);
  assert.deepEqual(worker.done(), [plain]);
  worker.ack('t/1/result');
  assert.deepEqual(worker.attempts(), []);
});

test('messages that controllers do not send are ignored', () => {
  const worker = new TestWorker();
  const data = { code: 'X', message: 'y' };
  worker.handle({ type: 'message', message: message({ message_type: 'error', data }) });
  assert.deepEqual(worker.done(), []);
  assert.equal(worker.executor.wakeAt(), null);
});

function lending(overrides: Partial<Lending>): Lending {
  return {
    capacity: { milliCpus: 4000, memoryBytes: 2 ** 32 },
    closedReason: null,
    whenClosed: 'finish',
    drivers: new Set(['exec']),
    isolationLevels: new Set(['none']),
    policy: { ...defaultPolicy, allow_unisolated: true },
    ...overrides,
  };
}

test('a concealed setup command is paused for the owner, but is not reported as started', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.done();
  const started = { taskId: 't', attempt: 1, startedAtWallMs: 5, runningForMs: 0 };
  const { executor } = worker;
  executor.handle(0, { type: 'started', ...started, isConcealed: true });
  assert.deepEqual(worker.attempts(), ['t/1 starting']);
  const lent = { ...lending({}), closedReason: 'in use', whenClosed: 'pause' } as const;
  executor.handle(0, { type: 'lent', lent });
  const types = () => executor.drain().map(({ type }) => type);
  assert.deepEqual(types(), ['pause']);
  executor.handle(0, { type: 'started', ...started });
  assert.deepEqual([types(), worker.attempts()], [['send'], ['t/1 running']]);
});
