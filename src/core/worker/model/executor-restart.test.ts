/** Tests of how the executor restarts replicas while the node has no controller. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { failure } from '../../scheduler/testing/cluster.ts';
import { TestWorker } from '../testing.ts';
import { offlineMsMin } from './local-restart.ts';

const hourMs = 3600_000;

/** A worker that runs a replica and has been without a controller long enough to restart it. */
function offline(spec: Partial<TaskSpec> = {}) {
  const worker = new TestWorker();
  worker.lease();
  worker.assign('t', 1, { lifetime: 'service', ...spec });
  worker.start('t');
  worker.handle({ type: 'disconnected' });
  worker.advance(offlineMsMin);
  worker.done();
  return worker;
}

function launchesWithin(worker: TestWorker, ms: number): number {
  worker.advance(ms);
  return worker.done().filter((command) => command === 'launch t/1').length;
}

test('a replica is restarted with backoff, and is registered as running with its restart count', () => {
  const worker = offline();
  for (const delayMs of [1000, 2000, 4000]) {
    worker.fail('t');
    assert.equal(launchesWithin(worker, delayMs - 1), 0);
    assert.equal(launchesWithin(worker, 1), 1);
    worker.start('t');
  }
  assert.deepEqual(worker.executor.attempts(), [
    { task_id: 't', attempt: 1, state: 'running', restarts: 3 },
  ]);
  worker.end('t', 1, { ...failure, execution_ms: hourMs });
  assert.equal(launchesWithin(worker, 1000), 1, 'a long run resets the backoff');
});

test('a controller that returns during the backoff gets the result and decides', () => {
  const worker = offline();
  worker.fail('t');
  worker.done();
  worker.handle({ type: 'connected' });
  assert.match(worker.done().join(), /^failed t\/1/);
  assert.equal(launchesWithin(worker, hourMs), 0);
  // The controller never acknowledged the result.
  worker.handle({ type: 'disconnected' });
  assert.equal(launchesWithin(worker, offlineMsMin - 1), 0);
  assert.equal(launchesWithin(worker, 1), 1);
});

test('exclusive work, tasks and replicas that need the controller are not restarted', () => {
  const specs: Partial<TaskSpec>[] = [
    { on_disconnect: 'exclusive' },
    { lifetime: 'task' },
    { stdin: 'stream' },
    { outputs: ['a'] },
  ];
  for (const spec of specs) {
    const worker = offline(spec);
    worker.fail('t');
    assert.equal(launchesWithin(worker, hourMs), 0, JSON.stringify(spec));
  }
});

test('a replica that was being stopped stays stopped', () => {
  const stops = [
    (worker: TestWorker) => worker.cancel('t'),
    (worker: TestWorker) => worker.cancel('t', 1, 'SIGKILL', true),
    (worker: TestWorker) => worker.handle({ type: 'shutdown' }),
  ];
  for (const stop of stops) {
    const worker = offline();
    stop(worker);
    assert.equal(worker.done()[0], 'keep_stopped t/1');
    worker.fail('t');
    assert.equal(launchesWithin(worker, hourMs), 0);
  }
  const rebooted = new TestWorker();
  rebooted.adopt('t', 1, { lifetime: 'service' });
  rebooted.handle({ type: 'disconnected' });
  rebooted.unprepared('t', true);
  assert.equal(launchesWithin(rebooted, hourMs), 0, 'the replica is no longer saved');
});

test('a replica is restarted only while the owner lends enough of the node', () => {
  const worker = offline({ resources: { cpus: 2 } });
  worker.lend('the owner is using it', 'return');
  worker.fail('t');
  assert.equal(launchesWithin(worker, 60_000), 0);
  assert.equal(worker.executor.replicas()[0]?.reason, 'the owner is using it');
  worker.lend(null, 'return', 1);
  assert.equal(launchesWithin(worker, 60_000), 0);
  worker.lend(null);
  assert.equal(launchesWithin(worker, 60_000), 1);
});
