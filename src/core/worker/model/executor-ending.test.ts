/** Tests of how the executor handles cancellation, timeouts, lease expiry and adopted attempts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, success } from '../../scheduler/testing/cluster.ts';
import { TestWorker } from '../testing.ts';

function running(spec: Parameters<TestWorker['assign']>[2] = {}) {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, spec);
  worker.start('t');
  worker.done();
  return worker;
}

const killed = { exit_code: null, signal: 'SIGTERM', execution_ms: 1 };
const exclusive = { on_disconnect: 'exclusive' } as const;

test('a cancel sends SIGTERM, then SIGKILL every ten seconds', () => {
  const worker = running();
  worker.cancel('t');
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  worker.advance(9999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  worker.advance(10_000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  worker.end('t', 1, { ...failure, exit_code: null, signal: 'SIGKILL' });
  assert.deepEqual(worker.done(), ['cancelled t/1: cancelled']);
});

test('a task gets its requested grace period, up to the limit of the node', () => {
  const worker = running({ grace_ms: 30_000 });
  worker.cancel('t');
  worker.advance(29_999);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  const greedy = new TestWorker(4, 20_000);
  greedy.assign('t', 1, { grace_ms: 3_600_000, timeout_ms: 1000 });
  greedy.start('t');
  greedy.done();
  greedy.advance(20_999);
  assert.deepEqual(greedy.done(), ['SIGTERM t/1']);
  greedy.advance(1);
  assert.deepEqual(greedy.done(), ['SIGKILL t/1']);
});

test('a cancel that the controller repeats after a reconnection sends no second SIGTERM', () => {
  const worker = running();
  worker.cancel('t', 1, 'SIGINT');
  worker.cancel('t');
  worker.cancel('t');
  assert.deepEqual(worker.done(), ['SIGINT t/1', 'SIGTERM t/1']);
});

test('a second cancel does not postpone SIGKILL', () => {
  const worker = running();
  worker.cancel('t');
  worker.advance(3000);
  worker.cancel('t', 1, 'SIGINT');
  assert.deepEqual(worker.done(), ['SIGTERM t/1', 'SIGINT t/1']);
  worker.advance(7000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
});

test('a process that exits with 0 after a cancel is reported as cancelled', () => {
  const worker = running();
  worker.cancel('t');
  worker.done();
  assert.deepEqual(worker.savedEndings, ['cancelled']);
  worker.end('t', 1, success);
  assert.deepEqual(worker.done(), ['cancelled t/1: cancelled']);
});

test('a process that exits with 0 after its timeout is reported as timed out', () => {
  for (const setupMs of [0, 3000]) {
    const worker = running({ timeout_ms: 4000 });
    worker.advance(setupMs);
    if (setupMs > 0) worker.start('t');
    worker.advance(4000 - setupMs);
    worker.end('t', 1, { exit_code: 0, execution_ms: 3998 - setupMs });
    assert.equal(worker.done().at(-1), 'timeout t/1: timed out after 4s');
  }
});

test('a cancel after the process has exited has no effect', () => {
  const worker = running();
  worker.exit('t');
  worker.cancel('t');
  worker.fail('t');
  worker.cancel('t');
  assert.deepEqual(worker.done(), ['failed t/1']);
});

test('a cancel before the start aborts the preparation', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.done();
  worker.cancel('t');
  worker.unprepared('t', false);
  assert.deepEqual(worker.done(), ['SIGTERM t/1', 'cancelled t/1: cancelled']);
});

test('a stale cancel kills the attempt without reporting a result', () => {
  const worker = running();
  worker.cancel('t', 1, 'SIGKILL', true);
  assert.deepEqual(worker.attempts(), []);
  worker.fail('t');
  assert.deepEqual(worker.done(), ['SIGKILL t/1', 'retire t/1']);
  const ended = running();
  ended.fail('t');
  ended.done();
  ended.cancel('t', 1, 'SIGKILL', true);
  assert.deepEqual(ended.done(), ['retire t/1']);
  const storing = running();
  storing.exit('t');
  storing.cancel('t', 1, 'SIGKILL', true);
  assert.deepEqual(storing.done(), []);
  storing.fail('t');
  assert.deepEqual(storing.done(), ['retire t/1']);
});

test('a superseded attempt gets one SIGTERM and its grace period, unless it is exclusive', () => {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, { grace_ms: 20_000 });
  worker.assign('x', 1, { on_disconnect: 'exclusive' });
  for (const id of ['t', 'x']) worker.start(id);
  worker.done();
  for (const id of ['t', 't', 'x']) worker.cancel(id, 1, 'SIGTERM', true);
  assert.deepEqual(worker.done(), ['SIGTERM t/1', 'SIGKILL x/1']);
  worker.fail('x');
  worker.advance(19_999);
  assert.deepEqual(worker.done(), ['retire x/1']);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
});

test('an attempt waits for a volume whose user is stopping, and is otherwise rejected', () => {
  const worker = new TestWorker();
  const spec = { volumes: { data: '/data' }, isolation: 'limits' } as const;
  worker.assign('old', 1, spec);
  worker.start('old');
  worker.cancel('old', 1, 'SIGTERM', true);
  worker.done();
  worker.assign('new', 1, spec);
  assert.deepEqual(worker.done(), []);
  worker.fail('old');
  assert.deepEqual(worker.done(), ['launch new/1', 'retire old/1']);
  worker.assign('third', 1, spec);
  assert.deepEqual(worker.done(), ['rejected third/1: volume data is still in use on the node']);
});

test('the late start of a stale attempt is not reported', () => {
  const worker = new TestWorker();
  worker.assign('t');
  worker.cancel('t', 1, 'SIGKILL', true);
  worker.done();
  worker.start('t');
  assert.deepEqual(worker.done(), []);
});

test('cancelling an attempt that waits for an older one rejects it, unless the cancel is stale', () => {
  for (const stale of [false, true]) {
    const worker = running();
    worker.assign('t', 2);
    worker.done();
    worker.cancel('t', 2, 'SIGTERM', stale);
    const expected = stale ? [] : ['rejected t/2: cancelled before it was started'];
    assert.deepEqual(worker.done(), expected);
    worker.end('t', 1);
    assert.deepEqual(worker.done(), ['retire t/1']);
    worker.assign('t', 2);
    assert.equal(worker.done().includes('launch t/2'), stale);
  }
});

test('an attempt that exceeds its timeout is stopped and reported as timed out', () => {
  const worker = running({ timeout_ms: 2000 });
  worker.advance(1999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  worker.advance(10_000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  worker.end('t', 1, killed);
  assert.deepEqual(worker.done(), ['timeout t/1: timed out after 2s']);
});

test('the timeout excludes preparation and the storing of outputs', () => {
  const worker = new TestWorker();
  worker.assign('t', 1, { timeout_ms: 2000 });
  worker.advance(60_000);
  worker.start('t');
  worker.advance(1999);
  worker.exit('t');
  worker.done();
  worker.advance(60_000);
  assert.deepEqual(worker.done(), []);
  worker.fail('t');
  assert.deepEqual(worker.done(), ['failed t/1']);
});

test('the first reason for stopping an attempt is reported', () => {
  const worker = running({ timeout_ms: 1000 });
  worker.advance(1000);
  worker.cancel('t');
  worker.end('t', 1, killed);
  assert.equal(worker.done().at(-1), 'timeout t/1: timed out after 1s');
});

test('a process that handles SIGTERM after its timeout is reported as timed out', () => {
  const worker = running({ timeout_ms: 1000 });
  worker.advance(1000);
  worker.end('t', 1, { exit_code: 143, execution_ms: 1020 });
  assert.equal(worker.done().at(-1), 'timeout t/1: timed out after 1s');
});

test('a process that exited with an error during a daemon stall is reported as failed', () => {
  const late = running({ timeout_ms: 1000 });
  late.advance(60_000);
  late.end('t', 1, { exit_code: 3, execution_ms: 200 });
  assert.equal(late.done().at(-1), 'failed t/1');
  const leased = running(exclusive);
  leased.advance(60_000);
  leased.end('t', 1, { exit_code: 3, execution_ms: 200 });
  assert.equal(leased.done().at(-1), 'failed t/1');
});

test('an exclusive attempt is killed and reported as lost when the lease expires', () => {
  const worker = running(exclusive);
  worker.advance(29_999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  worker.end('t', 1, { exit_code: null, signal: 'SIGKILL', execution_ms: 1 });
  assert.deepEqual(worker.done(), ['lost t/1: the lease expired while the node was disconnected']);
});

test('replace_after_ms extends the lease of an exclusive task, but not that of a service', () => {
  const extended = { ...exclusive, replace_after_ms: 60_000 };
  for (const [spec, leaseMs] of [
    [extended, 90_000],
    [{ ...extended, lifetime: 'service' }, 30_000],
  ] as const) {
    const worker = running(spec);
    worker.advance(leaseMs - 1);
    assert.deepEqual(worker.done(), []);
    worker.advance(1);
    assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  }
});

test('non-exclusive attempts keep running after the lease expires', () => {
  for (const onDisconnect of ['reschedule', 'wait'] as const) {
    const worker = running({ on_disconnect: onDisconnect });
    worker.advance(3_600_000);
    assert.deepEqual(worker.done(), []);
  }
});

test('a lease starts when the heartbeat was sent, and an older response does not shorten it', () => {
  const worker = running(exclusive);
  worker.advance(10_000);
  worker.lease(4000);
  assert.deepEqual(worker.done(), ['renew t/1 26000']);
  worker.lease(9000);
  worker.done();
  worker.advance(25_999);
  assert.deepEqual(worker.done(), []);
  worker.advance(1);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
});

test('a late response does not revive an expired lease', () => {
  const worker = running(exclusive);
  worker.nowMs += 30_000;
  worker.lease();
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
});

test('an exclusive attempt that is being stopped gets no renewal and no grace past the lease', () => {
  const worker = running(exclusive);
  worker.advance(28_000);
  worker.cancel('t');
  worker.lease();
  assert.deepEqual(worker.done(), ['SIGTERM t/1']);
  worker.advance(5000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
  const late = running(exclusive);
  late.advance(28_000);
  late.cancel('t');
  late.done();
  late.advance(2000);
  assert.deepEqual(late.done(), ['SIGKILL t/1']);
});

test('an exclusive attempt is rejected if the lease is missing or expired', () => {
  const worker = new TestWorker();
  worker.assign('t', 1, exclusive);
  worker.lease();
  worker.assign('u', 1, exclusive);
  worker.nowMs += 30_000;
  worker.assign('v', 1, exclusive);
  assert.deepEqual(worker.done(), [
    'rejected t/1: the node holds no lease',
    'launch u/1',
    'rejected v/1: the node holds no lease',
  ]);
});

test('leaseLeftMs returns the remaining lease of an attempt', () => {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, exclusive);
  worker.assign('u');
  const left = (taskId: string) =>
    worker.executor.leaseLeftMs(worker.nowMs, { taskId, attempt: 1 });
  worker.nowMs += 12_000;
  assert.equal(left('t'), 18_000);
  assert.equal(left('u'), Number.POSITIVE_INFINITY);
  assert.equal(left('gone'), 0);
  worker.nowMs += 20_000;
  assert.ok(left('t') <= 0);
});

test('the runner receives the latest lease when the process starts', () => {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, exclusive);
  worker.advance(10_000);
  worker.lease();
  assert.ok(!worker.done().some((what) => what.startsWith('renew')));
  worker.start('t');
  assert.ok(worker.done().includes('renew t/1 30000'));
});

test('an adopted attempt is registered, timed out and reported', () => {
  const worker = new TestWorker();
  worker.adopt('t', 2, { timeout_ms: 5000 });
  assert.deepEqual(worker.attempts(), ['t/2 starting']);
  worker.start('t', 2, 3000);
  assert.deepEqual(worker.attempts(), ['t/2 running']);
  worker.done();
  worker.advance(2000);
  assert.deepEqual(worker.done(), ['SIGTERM t/2']);
  worker.end('t', 2, killed);
  assert.deepEqual(worker.done(), ['timeout t/2: timed out after 5s']);
});

test('the result of an adopted attempt is sent when the link connects', () => {
  const worker = new TestWorker();
  worker.adopt('t');
  worker.end('t');
  worker.done();
  worker.handle({ type: 'connected' });
  assert.deepEqual(worker.done(), ['completed t/1']);
});

test('the runner enforces the lease of an adopted exclusive attempt until the first renewal', () => {
  const worker = new TestWorker();
  worker.adopt('t', 1, exclusive);
  worker.start('t');
  assert.equal(worker.executor.wakeAt(), null);
  assert.deepEqual(worker.done(), ['started t/1 at 5']);
  worker.lease();
  assert.deepEqual(worker.done(), ['renew t/1 30000']);
  worker.advance(30_000);
  assert.deepEqual(worker.done(), ['SIGKILL t/1']);
});

test('the older of two adopted attempts of a task is retired, in either order', () => {
  for (const order of [
    [1, 2],
    [2, 1],
  ]) {
    const worker = new TestWorker(1);
    for (const attempt of order) worker.adopt('t', attempt);
    assert.deepEqual(worker.done(), ['retire t/1']);
    assert.deepEqual(worker.attempts(), ['t/2 starting']);
    worker.end('t', 2);
    worker.done();
    worker.assign('u');
    assert.deepEqual(worker.done(), ['launch u/1']);
  }
});

test('adopted attempts count against the capacity of the node', () => {
  const worker = new TestWorker(1);
  worker.adopt('t');
  worker.assign('u');
  assert.deepEqual(worker.done(), ['rejected u/1: not enough free CPUs']);
});
