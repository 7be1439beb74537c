/** Tests of how the executor reacts when lending opens, closes or shrinks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assignDraft } from '../../scheduler/outbox.ts';
import { defaultPolicy } from '../../scheduler/placement/node-policy.ts';
import { failure, message, newRecord, success } from '../../scheduler/testing/cluster.ts';
import { TestWorker } from '../testing.ts';

function running(spec: Parameters<TestWorker['assign']>[2] = {}) {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, spec);
  worker.start('t');
  worker.done();
  return worker;
}

test('a node rejects assignments with the reason while lending is closed', () => {
  const worker = new TestWorker();
  worker.lend('its owner lends it at night');
  worker.assign('t');
  assert.deepEqual(worker.done(), ['rejected t/1: its owner lends it at night']);
  worker.lend(null);
  worker.assign('u');
  assert.deepEqual(worker.done(), ['launch u/1']);
});

test('an attempt whose launch is rejected after lending has closed is returned', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.lend('not now');
  worker.done();
  worker.handle({ type: 'unprepared', taskId: 't', attempt: 1, reason: 'rejected', lost: true });
  assert.match(worker.done().join(), /^returned t\/1/);
});

test('running attempts finish by default when lending closes', () => {
  const worker = running();
  worker.lend('not now');
  assert.deepEqual(worker.done(), []);
  worker.end('t');
  assert.deepEqual(worker.done(), ['completed t/1']);
});

test('running attempts keep their resources when the capacity shrinks', () => {
  const worker = running({ resources: { cpus: 3 } });
  worker.lend(null, 'finish', 1);
  worker.assign('u');
  assert.deepEqual(worker.done(), ['rejected u/1: not enough free CPUs']);
});

test('in return mode, running attempts are stopped gracefully when lending closes', () => {
  const worker = running();
  worker.lend('in use', 'return');
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  worker.lend('in use', 'return');
  assert.deepEqual(worker.done(), []);
  worker.advance(10_000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  worker.end('t', 1, { ...failure, exit_code: null, signal: 'SIGKILL' });
  assert.deepEqual(worker.done(), ['returned t/1: in use']);
});

test('a task that exits with 0 while it is being returned is reported as returned', () => {
  const worker = running();
  worker.lend('in use', 'return');
  worker.done();
  worker.end('t', 1, success);
  assert.deepEqual(worker.done(), ['returned t/1: in use']);
});

test('time spent paused does not count towards the timeout', () => {
  const worker = running({ timeout_ms: 10_000 });
  worker.advance(6000);
  worker.lend('in use', 'pause');
  assert.deepEqual(worker.done(), ['pause t/1']);
  worker.advance(3_600_000);
  assert.deepEqual(worker.done(), []);
  worker.lend(null, 'pause');
  assert.deepEqual(worker.done(), ['resume t/1']);
  worker.advance(3999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
});

test('cancelling a paused task resumes it so that it receives the signal', () => {
  const worker = running();
  worker.lend('in use', 'pause');
  worker.done();
  worker.cancel('t');
  assert.deepEqual(worker.done(), ['SIGTERM t/1', 'resume t/1']);
  worker.lend('on battery', 'pause');
  assert.deepEqual(worker.done(), []);
});

test('an attempt that cannot be paused is stopped', () => {
  const worker = running();
  worker.lend('in use', 'pause');
  worker.done();
  const pauseFailed = { type: 'pause_failed', taskId: 't', attempt: 1, reason: 'denied' } as const;
  worker.handle(pauseFailed);
  assert.deepEqual(worker.done(), ['SIGTERM t/1', 'resume t/1']);
  worker.handle(pauseFailed);
  assert.deepEqual(worker.done(), []);
});

test('an attempt that starts while lending is closed is paused immediately', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.lend('in use', 'pause');
  worker.done();
  worker.start('t');
  assert.deepEqual(worker.done(), ['started t/1 at 5', 'pause t/1'].toSorted());
});

test('when lending closes, a bundle is given back without a signal to its running attempt', () => {
  for (const whenClosed of ['pause', 'finish'] as const) {
    const worker = new TestWorker();
    for (const id of ['t', 'u']) {
      const record = { ...newRecord(id), attempt: 1, bundle: 't.1' };
      const draft = assignDraft(record, { leaseMs: 30_000, account: 'ada', gpus: [] });
      worker.handle({ type: 'message', message: message(draft) });
    }
    worker.lend(null, whenClosed);
    assert.deepEqual(worker.done(), ['launch t/1', 'launch u/1']);
    worker.lend('in use', whenClosed);
    assert.deepEqual(worker.done(), ['give_back t/1', 'give_back u/1']);
  }
});

test('an adopted paused task stays paused while lending is closed', () => {
  const worker = new TestWorker();
  worker.lend('in use', 'pause');
  worker.adopt('t', 1, { timeout_ms: 10_000 });
  const started = { type: 'started', taskId: 't', attempt: 1, startedAtWallMs: 5 } as const;
  worker.handle({ ...started, runningForMs: 4000, isPaused: true });
  assert.deepEqual(worker.done(), ['pause t/1', 'started t/1 at 5']);
  worker.advance(3_600_000);
  worker.lend(null);
  assert.deepEqual(worker.done(), ['resume t/1']);
  worker.advance(6000);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
});

test('an adopted paused task is resumed if lending is open', () => {
  const worker = new TestWorker();
  worker.adopt('t', 1, { timeout_ms: 10_000 });
  const started = { type: 'started', taskId: 't', attempt: 1, startedAtWallMs: 5 } as const;
  worker.handle({ ...started, runningForMs: 4000, isPaused: true });
  assert.deepEqual(worker.done(), ['resume t/1', 'started t/1 at 5']);
  worker.advance(6000);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
});

test('a node that cannot isolate work needs Landlock or consent, and then serves only admins', () => {
  const outcomeOf = (policy: Partial<typeof defaultPolicy>, isAdmin: boolean) => {
    const worker = new TestWorker(4, Infinity, { ...defaultPolicy, ...policy });
    const draft = assignDraft(
      { ...newRecord('a'), attempt: 1 },
      { leaseMs: 30_000, account: 'ada', role: isAdmin ? 'admin' : 'submitter' },
    );
    worker.handle({ type: 'message', message: message(draft) });
    return worker.done().join();
  };
  assert.match(outcomeOf({}, true), /neither a sandbox nor Landlock/);
  for (const policy of [{ is_confined: true }, { allow_unconfined: true }]) {
    assert.match(outcomeOf(policy, false), /would run without a sandbox/);
    assert.match(outcomeOf(policy, true), /launch/);
  }
  assert.match(outcomeOf({ allow_unisolated: true }, false), /launch/);
});

test('a lent node rejects host access and unisolated work, whichever role the controller claims', () => {
  const mounts = [{ source: '/home', target: '/home', project: 'shop' }];
  for (const change of [{}, { mounts }, { build: {} }, { container: { privileged: true } }]) {
    const worker = new TestWorker(4, Infinity, defaultPolicy);
    const capacity = { milliCpus: 4000, memoryBytes: 2 ** 33 };
    worker.handle({
      type: 'lent',
      lent: { isLent: true, capacity, closedReason: null, whenClosed: 'finish' },
    });
    const record = newRecord('a');
    const draft = assignDraft(
      { ...record, spec: { ...record.spec, ...change }, attempt: 1 },
      { leaseMs: 30_000, account: 'ada', role: 'admin' },
    );
    worker.handle({ type: 'message', message: message(draft) });
    assert.match(worker.done().join(), /is lent|a lent node/);
  }
});
