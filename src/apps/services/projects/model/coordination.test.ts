/** Tests the order in which the services of a project start, stop and roll back. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admitted } from '../../../../domain/testing.ts';
import type { ReplicaState, ServiceRecord } from '../../model/service.ts';
import { coordinate, mayRollBack, unmetDependency } from './coordination.ts';
import type { Dependency } from './project.ts';

const member = { key: 'app', dependsOn: [], isColocated: true, isStopFirst: true, isOneOff: false };
const service = (fields: Partial<ServiceRecord> = {}): ServiceRecord => ({
  id: '1',
  name: 'app',
  owner: 'local',
  ownerId: 'local/0',
  createdAt: 0,
  replicas: 1,
  spec: admitted({ command: [] }),
  member,
  generation: 2,
  lastGeneration: 2,
  isStopped: false,
  isProven: false,
  earlier: [],
  failure: null,
  ...fields,
});
const replica = (fields: Partial<ReplicaState> = {}): ReplicaState => ({
  taskId: 'a',
  generation: 2,
  state: 'running',
  isReady: true,
  isStopping: false,
  mustMove: false,
  failures: 0,
  reason: null,
  slot: null,
  ageMs: 0,
  ...fields,
});
const exit = (problem: string | null) => ({
  exits: [{ taskId: 'a', nodeId: null, slot: null, problem }],
});

test('each condition waits for the current version of the dependency', () => {
  const reason = (
    condition: Dependency['condition'],
    tasks: readonly ReplicaState[],
    fields: Partial<ServiceRecord> = {},
    isRequired = true,
  ) => {
    const wait = unmetDependency(
      service({ member: { ...member, dependsOn: [{ name: 'db', condition, isRequired }] } }),
      () => ({ service: service(fields), tasks }),
    );
    if (wait) assert.equal(wait.isBlocked, wait.reason.startsWith('blocked'));
    return wait?.reason ?? null;
  };
  assert.equal(
    reason('service_started', [replica({ state: 'assigned' })]),
    'waiting for db to start',
  );
  assert.equal(reason('service_started', [replica({ isReady: false })]), null);
  assert.match(reason('service_healthy', [replica({ isReady: false })]) ?? '', /^waiting/);
  assert.match(reason('service_healthy', [replica({ generation: 1 })]) ?? '', /^waiting/);
  assert.equal(reason('service_healthy', [replica()]), null);
  const unchecked = [replica({ lacksCheck: true })];
  assert.match(reason('service_healthy', unchecked) ?? '', /^blocked.*db has no health check/);
  assert.equal(reason('service_healthy', unchecked, {}, false), null);
  assert.match(reason('service_completed_successfully', [replica()]) ?? '', /^waiting/);
  assert.equal(reason('service_completed_successfully', [], exit(null)), null);
  assert.match(
    reason('service_completed_successfully', [], exit('exit 1')) ?? '',
    /^blocked.*failed/,
  );
  assert.equal(reason('service_completed_successfully', [], exit('exit 1'), false), null);
});

const calm = { isWaiting: false, wasLost: () => false, hasStoppingDependants: () => false };

test('an update stops the old replica first, but only once the dependencies are met', () => {
  const old = replica({ generation: 1 });
  assert.deepEqual(coordinate(service(), [old], [], { ...calm, isWaiting: true }), {
    mayStart: false,
    stop: [],
  });
  assert.deepEqual(coordinate(service(), [old], [], calm), { mayStart: false, stop: ['a'] });
  assert.equal(coordinate(service(), [{ ...old, isStopping: true }], [], calm).mayStart, false);
  assert.equal(coordinate(service(), [], [], calm).mayStart, true);
});

test('a replica that was lost with its node does not start ahead of its dependencies', () => {
  const steps = coordinate(service(), [replica({ state: 'queued' })], [], {
    ...calm,
    isWaiting: true,
    wasLost: () => true,
  });
  assert.deepEqual(steps, { mayStart: false, stop: ['a'] });
});

test('only a writer to a shared file system waits for its replica on a silent node', () => {
  const silent = [replica({ isStopping: true, isUnreachable: true })];
  const spec = { command: [], mounts: [{ source: 'nas/db', target: '/db', writable: true }] };
  assert.equal(coordinate(service(), silent, [], calm).mayStart, true);
  assert.equal(coordinate(service({ spec: admitted(spec) }), silent, [], calm).mayStart, false);
});

test('a service stops after its dependants', () => {
  const stopped = service({ isStopped: true });
  assert.deepEqual(
    coordinate(stopped, [replica()], ['a'], { ...calm, hasStoppingDependants: () => true }).stop,
    [],
  );
  assert.deepEqual(coordinate(stopped, [replica()], ['a'], calm).stop, ['a']);
});

test('a service with data is never rolled back automatically', () => {
  const broken = [replica({ isReady: false, isUnhealthy: true })];
  assert.equal(mayRollBack(service(), broken), true);
  assert.equal(mayRollBack(service(), [replica({ isReady: false, failures: 1 })]), false);
  assert.equal(
    mayRollBack(service({ spec: admitted({ command: [], volumes: { data: '/data' } }) }), broken),
    false,
  );
});
