/** Tests the state and the problems that follow from a service's replicas and from the gateways. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { features } from '../../../core/scheduler/placement/demand.ts';
import { defaultPolicy } from '../../../core/scheduler/placement/node-policy.ts';
import { registration, TestCluster } from '../../../core/scheduler/testing/cluster.ts';
import type { AttemptOutcome, Readiness } from '../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { emptyStatus, type GatewayStatus, type PortStatus } from '../../gateway/model/status.ts';
import { addReplica, serviceRecord } from '../testing.ts';
import { diagnose } from './diagnosis.ts';

/** The service `web` with a running replica on the node `a`, beside the node `b`. */
function deployed(fields: Partial<TaskSpec> = {}) {
  const cluster = new TestCluster();
  for (const id of ['a', 'b']) cluster.join(id);
  const policy = { ...defaultPolicy, network_features: ['outbound' as const, 'ports' as const] };
  const registered = { ...registration({ features: [...features] }), policy };
  cluster.handle({ type: 'register', nodeId: 'a', session: 1, data: registered });
  const web = serviceRecord({
    directPort: 28_001,
    spec: { command: ['web'], lifetime: 'service', requirements: { node: 'name-a' }, ...fields },
  });
  addReplica(cluster, web, 'one');
  assert.equal(
    cluster.state('one'),
    'running',
    cluster.dispatcher.view.explain(0, web.spec).summary,
  );
  const wait = (ms: number) => cluster.advanceWith(['a', 'b'], ms);
  return {
    cluster,
    wait,
    diagnosis: (gateways: Readonly<Record<string, Partial<GatewayStatus>>> = {}, hold?: string) =>
      diagnose(web, {
        tasks: cluster.dispatcher.view,
        wallMs: cluster.at.wallMs,
        gateways: new Map(
          Object.entries(gateways).map(([id, status]) => [id, { ...emptyStatus, ...status }]),
        ),
        hold,
        wait: () => null,
      }),
    report(readiness: Omit<Readiness, 'ports'>) {
      const data = {
        task_id: 'one',
        attempt: cluster.task('one').attempt,
        readiness: { ...readiness, ports: { http: 20_001 } },
      };
      cluster.receiveFrom('a', { message_type: 'task_progress', data });
    },
    reconnect(readiness: Readiness) {
      const attempts = [{ task_id: 'one', attempt: 1, state: 'running' as const, readiness }];
      cluster.handle({
        type: 'register',
        nodeId: 'a',
        session: 2,
        data: { ...registered, attempts },
      });
    },
    /** Ends this many attempts in a row. */
    fail(times: number, outcome: Omit<AttemptOutcome, 'execution_ms'>) {
      for (let count = 0; count < times; count++) {
        while (cluster.state('one') === 'pending') wait(1000);
        cluster.end('one', 'failed', { execution_ms: 0, ...outcome });
      }
    },
    retry() {
      cluster.handle({ type: 'retry', taskId: 'one' });
      cluster.commit();
    },
  };
}

const published = { ports: { http: { number: 8000, publish: 8080 } } };
const port = (state: PortStatus['state']) => ({ ports: [{ port: 8080, state }] });

test('a service on an offline node is unreachable, and its problem names the node', () => {
  const { cluster, diagnosis } = deployed();
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 60_000);
  const { state, isDown, problems } = diagnosis();
  assert.deepEqual(
    [state, isDown, problems.map(({ summary }) => summary)],
    ['unreachable', true, ['its node name-a is not online']],
  );
});

test('the summary of a crash has the exit status, and only its message has the output', () => {
  const { diagnosis, fail } = deployed();
  fail(1, { exit_code: 3, stderr: { size_bytes: 7, tail_base64: btoa('hunter2') } });
  const [problem] = diagnosis().problems;
  assert.equal(problem?.summary, 'the process exited with status 3');
  assert.equal(problem.message, 'the process exited with status 3: hunter2');
  assert.deepEqual(problem.values, { exit_code: 3, failures: 1 });
});

for (const [code, tolerated, outcome] of [
  ['exited', 3, { exit_code: 1 }],
  ['out_of_memory', 3, { exit_code: null, signal: 'SIGKILL', usage: { oom_kills: 1 } }],
  ['start_failed', 1, { exit_code: 127, reason_code: 'not_started' }],
  ['registry_login', 1, { exit_code: null, reason_code: 'registry_login' }],
] as const) {
  test(`the problem ${code} is fatal after ${tolerated + 1} failures, also during the next attempt`, () => {
    const { cluster, diagnosis, fail, wait } = deployed();
    const found = () => diagnosis().problems.map((it) => [it.code, it.isFatal]);
    fail(tolerated, outcome);
    assert.deepEqual(found(), [[code, false]]);
    assert.equal(diagnosis().hasStarted, tolerated === 3);
    fail(1, outcome);
    assert.deepEqual(found(), [[code, true]]);
    while (cluster.state('one') === 'pending') wait(1000);
    assert.deepEqual(found(), [[code, true]]);
  });
}

/** A service whose replica could not start six times, and whose next attempt is running. */
function restarted() {
  const service = deployed({ ports: { http: { number: 8000 } } });
  const { cluster, fail, wait } = service;
  fail(6, { exit_code: null, reason_code: 'not_started' });
  while (cluster.state('one') === 'pending') wait(1000);
  cluster.start('one');
  return service;
}

test('the failures before a recovery are no problem after a restart of the controller', () => {
  const { cluster, diagnosis, report } = restarted();
  report({ is_ready: true });
  assert.equal(diagnosis().state, 'running');
  cluster.restart(1000);
  const { state, reason, problems } = diagnosis();
  assert.deepEqual([state, reason, problems], ['starting', null, []]);
});

test('earlier failures count until the replica has been ready, and again once it exits', () => {
  const { diagnosis, fail, report } = restarted();
  report({ is_ready: false });
  assert.match(diagnosis().reason ?? '', /6 times in a row/);
  report({ is_ready: true });
  report({ is_ready: false });
  assert.deepEqual(diagnosis().problems, []);
  report({ is_ready: false, is_unhealthy: true });
  assert.equal(diagnosis().problems[0]?.code, 'unhealthy');
  fail(1, { exit_code: 1 });
  assert.equal(diagnosis().state, 'failing');
});

test('a replica that was stopped for its health check is unhealthy, whatever its exit status', () => {
  const { diagnosis, fail } = deployed();
  fail(1, { exit_code: 0, reason_code: 'unhealthy' });
  assert.deepEqual(
    diagnosis().problems.map((it) => [it.code, it.isFatal]),
    [['unhealthy', true]],
  );
});

test('a retry ends the backoff and forgets the failures, and the next backoff is not cut short', () => {
  const { cluster, diagnosis, fail, retry, wait } = deployed();
  fail(3, { exit_code: 1 });
  wait(3500);
  retry();
  assert.deepEqual([cluster.state('one'), diagnosis().problems], ['assigned', []]);
  fail(1, { exit_code: 1 });
  wait(900);
  assert.equal(cluster.state('one'), 'pending');
});

test('after a retry, an unhealthy replica counts as starting until its next probe is over', () => {
  const { diagnosis, report, retry, wait } = deployed(published);
  report({ is_ready: false, is_unhealthy: true, reason: 'status 500' });
  assert.equal(diagnosis().problems[0]?.isFatal, true);
  assert.equal(diagnosis().reason, 'its health check fails: status 500');
  retry();
  assert.deepEqual([diagnosis().state, diagnosis().problems], ['starting', []]);
  wait(11_000);
  assert.equal(diagnosis().problems[0]?.code, 'unhealthy');
});

test('the result of a health check is withheld during the first seconds', () => {
  const { diagnosis, report, wait } = deployed(published);
  report({ is_ready: false, reason: 'nothing is listening on port 80' });
  assert.equal(diagnosis().reason, 'waiting for the health check to pass');
  wait(10_000);
  assert.equal(
    diagnosis().reason,
    'waiting for the health check to pass: nothing is listening on port 80',
  );
});

test('a service runs only once its node has opened its port, and only that node fails a command', () => {
  const { diagnosis, report } = deployed(published);
  report({ is_ready: true });
  const found = (gateways: Parameters<typeof diagnosis>[0]) => {
    const { state, hasStarted, problems } = diagnosis(gateways);
    return [state, hasStarted, ...problems.map(({ isFatal }) => isFatal)];
  };
  assert.deepEqual(found({ a: {} }), ['starting', false]);
  assert.deepEqual(found({ a: port('opening') }), ['starting', false]);
  assert.deepEqual(found({ a: port('open'), b: {} }), ['running', true]);
  assert.deepEqual(found({ a: port('open'), b: port('in_use') }), ['degraded', true, false]);
  assert.deepEqual(found({ b: port('in_use'), a: port('in_use') }), [
    'degraded',
    true,
    true,
    false,
  ]);
});

test('a refusal counts only from the node of the replica, and after its first seconds', () => {
  const { diagnosis, report, wait } = deployed({ ports: { http: { number: 8000 } } });
  report({ is_ready: true });
  const listening = [{ address: '0.0.0.0', port: 3000 }];
  const status = { refusals: [{ replica_id: 'one/1/20001', listening }] };
  assert.equal(diagnosis({ a: status }).state, 'running');
  wait(10_000);
  assert.equal(diagnosis({ b: status }).state, 'running');
  assert.equal(
    diagnosis({ a: status }).reason,
    'the replica on node name-a refuses connections to port 8000; it listens on 0.0.0.0:3000',
  );
});

test('a service that an operation holds has no problem', () => {
  const { diagnosis, fail } = deployed();
  fail(1, { exit_code: 1 });
  const { problems, isDown, reason, wanted } = diagnosis({}, 'stopped for the backup');
  assert.deepEqual([problems, isDown, wanted, reason], [[], false, 0, 'stopped for the backup']);
});

test('the result of a health check outlasts a new registration of the node', () => {
  const { diagnosis, reconnect, wait } = deployed(published);
  wait(10_000);
  reconnect({ is_ready: false, reason: 'status 500', ports: {} });
  assert.equal(diagnosis().reason, 'waiting for the health check to pass: status 500');
});

test('a replica that listens on another port than the probed one has a problem without any client', () => {
  const { diagnosis, report, wait } = deployed({ ports: { http: {} } });
  report({ is_ready: false, listening: [{ address: '::', port: 8001 }] });
  assert.deepEqual(diagnosis().problems, []);
  wait(10_000);
  const { state, problems } = diagnosis();
  assert.deepEqual([state, problems[0]?.isFatal], ['starting', false]);
  assert.match(problems[0]?.message ?? '', /port 20001 \(\$PORT\); it listens on \[::\]:8001$/);
});

for (const stopsAttempts of [false, true]) {
  test(`a service is ${stopsAttempts ? 'down' : 'running'} once its node has stopped ${stopsAttempts ? 'with' : 'without'} its attempts`, () => {
    const { cluster, diagnosis, reconnect, wait } = deployed();
    wait(10_000);
    cluster.receiveFrom('a', {
      message_type: 'heartbeat',
      data: {
        status: 'stopping',
        stops_attempts: stopsAttempts,
        active_tasks: 1,
        last_activity: null,
        system_metrics: {},
        attempts: [{ task_id: 'one', attempt: 1, output_loss: 'disk_full' }],
      },
    });
    cluster.disconnect('a');
    const { state, reason } = diagnosis();
    assert.deepEqual(
      [state, reason],
      stopsAttempts ? ['unreachable', 'node name-a has been shut down'] : ['running', null],
    );
    reconnect({ is_ready: true, ports: {} });
    assert.equal(diagnosis().ready, 1);
  });
}

test('a conflict on the direct port degrades a service, but neither delays nor fails a command', () => {
  const { diagnosis, report } = deployed({ ports: { http: { number: 8000 } } });
  report({ is_ready: true });
  assert.equal(diagnosis({ a: {} }).state, 'running');
  const { state, reason, problems } = diagnosis({
    a: { ports: [{ port: 28_001, state: 'in_use' }] },
  });
  assert.deepEqual([state, problems[0]?.isFatal], ['degraded', false]);
  assert.match(reason ?? '', /^cannot open the direct port 28001 on node name-a/);
});

test('a replica that is unhealthy at once has started', () => {
  const { diagnosis, report } = deployed(published);
  report({ is_ready: false, is_unhealthy: true });
  assert.equal(diagnosis().hasStarted, true);
});
