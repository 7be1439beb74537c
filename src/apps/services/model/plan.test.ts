/** Tests of the service planner's decisions, on plain data. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord } from '../../../core/scheduler/testing/cluster.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { admitted } from '../../../domain/testing.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import type { Dependency, ProjectService } from '../projects/model/project.ts';
import { serviceRecord } from '../testing.ts';
import { emptyMemory, type PlannerInput, planService, type ServicePlan } from './plan.ts';
import type { ObservedService, Replica } from './replicas.ts';
import { type ServiceRecord, specForReplicaNumber, withNewVersion } from './service.ts';

const nowMs = 100_000;
const web = serviceRecord();
const withSpec = (spec: Partial<TaskSpec>, more: Partial<ServiceRecord> = {}) =>
  serviceRecord({ spec: { ...web.spec, ...spec }, ...more });
const updated = (service: ServiceRecord) =>
  withNewVersion(service, admitted({ ...service.spec, command: ['v2'] }), null);

/** By default, a ready replica of the first version on node `a`. */
function replica(taskId: string, overrides: Partial<Replica> = {}): Replica {
  return {
    taskId,
    generation: 1,
    state: 'running',
    spec: web.spec,
    nodeId: 'a',
    slot: 'a',
    isReady: true,
    isStopping: false,
    mustMove: false,
    wasLost: false,
    hasOwnNetwork: false,
    failures: 0,
    reason: null,
    ageMs: 60_000,
    readyInMs: 0,
    refusedVolumePaths: [],
    attempt: 1,
    stateMs: 60_000,
    awaitsHealthCheck: false,
    hostPorts: {},
    lastFailure: { text: null, cause: null },
    ...overrides,
  };
}

const crashed = {
  generation: 2,
  state: 'pending',
  isReady: false,
  failures: 1,
  reason: 'exit 1',
} as const;

function plan(
  service: ServiceRecord,
  replicas: readonly Replica[] = [],
  more: Partial<PlannerInput> = {},
): ServicePlan {
  return planService({
    service,
    replicas,
    at: { nowMs, wallMs: 7 },
    ended: [],
    memory: emptyMemory,
    awaitsReportsUntilMs: null,
    project: null,
    nodes: {
      openFor: () => ['a', 'b'],
      offline: () => ['c'],
      shortageAfter: () => null,
      spreadTargets: () => ({
        eligible: [{ id: 'a' }, { id: 'b' }],
        next: { id: 'b', stableAtMs: 0 },
      }),
    },
    mayCreateVolumes: () => true,
    randomHex: () => 'ab'.repeat(8),
    ...more,
  });
}

/** The number of starts, followed by the ids of the replicas to stop. */
const actions = ({ start, stop }: ServicePlan) => [
  start.length,
  ...stop.map(({ taskId }) => taskId),
];
const pins = ({ start }: ServicePlan) => start.map(({ requirements }) => requirements?.node);

function ended(state: TaskRecord['state'], generation = 1): TaskRecord {
  const group = { kind: 'service', id: web.id, generation } as const;
  return { ...newRecord('r1'), state, group, nodeId: 'a', reason: 'exit 1' };
}

test('a settled service needs no action, no write and no timer', () => {
  const result = plan(web, [replica('r1')]);
  assert.equal(result.service, web);
  assert.deepEqual([actions(result), result.dueAtMs], [[0], Infinity]);
});

test('nothing is started while nodes have yet to report the replicas', () => {
  const result = plan({ ...web, replicas: 3 }, [replica('r1')], { awaitsReportsUntilMs: 130_000 });
  assert.deepEqual([actions(result), result.dueAtMs], [[0], 130_000]);
});

test('a stopped service stops its replicas, and is not marked as stable', () => {
  const stopped = { ...web, isStopped: true, isProven: false };
  assert.deepEqual(plan(stopped, [replica('r1')]).stop, [
    { taskId: 'r1', reason: 'the service was stopped' },
  ]);
  assert.equal(plan(stopped).service, stopped);
});

test('an update stops the old replica once the new one is ready, and then becomes stable', () => {
  const service = updated(web);
  assert.deepEqual(plan(service, [replica('old')]).start, [service.spec]);
  const waiting = plan(service, [
    replica('old'),
    replica('new', { generation: 2, isReady: false, readyInMs: 1500 }),
  ]);
  assert.deepEqual([actions(waiting), waiting.dueAtMs], [[0], nowMs + 1500]);
  const ready = replica('new', { generation: 2 });
  assert.deepEqual(actions(plan(service, [replica('old'), ready])), [0, 'old']);
  assert.deepEqual(plan(service, [ready]).service, { ...service, isProven: true, provenAt: 7 });
});

test('a failed update is rolled back, and its replica stopped, in one plan', () => {
  const result = plan(updated(web), [replica('old'), replica('new', crashed)]);
  assert.deepEqual(actions(result), [0, 'new']);
  assert.deepEqual([result.service.spec, result.service.generation], [web.spec, 1]);
  assert.deepEqual(result.service.failure, {
    generation: 2,
    reason: 'exit 1',
    at: 7,
    taskId: 'new',
  });
});

test('a failing first version is not rolled back', () => {
  const first = { ...web, isProven: false };
  assert.equal(plan(first, [replica('r1', { ...crashed, generation: 1 })]).service, first);
});

test('an exit that is not restarted is recorded once, and its replica is not replaced', () => {
  const job = withSpec({ restart: 'no' });
  const first = plan(job, [], { ended: [ended('completed')] });
  assert.deepEqual(first.service.exits, [{ taskId: 'r1', nodeId: 'a', slot: '1', problem: null }]);
  assert.deepEqual([actions(first), first.dueAtMs], [[0], nowMs]);
  assert.equal(plan(first.service, [], { ended: [ended('completed')] }).service, first.service);
  for (const other of [ended('cancelled'), ended('failed', 0)])
    assert.deepEqual(actions(plan(job, [], { ended: [other] })), [1]);
});

test('an update whose replica exits with an error and is not restarted is rolled back', () => {
  const { service, start } = plan(updated(withSpec({ restart: 'no' })), [], {
    ended: [ended('failed', 2)],
  });
  assert.deepEqual(
    [service.generation, service.failure?.taskId, start[0]?.command],
    [1, 'r1', ['web']],
  );
});

const sleepy = serviceRecord({ gateway: { ...defaultGatewaySettings, idle_ms: 60_000 } });
const usedAt = (usedAtMs: number) => ({ memory: { ...emptyMemory, usedAtMs } });

test('an idle service sleeps, and a request wakes it', () => {
  assert.equal(plan(sleepy, [replica('r1')], usedAt(nowMs)).dueAtMs, nowMs + 62_500);
  const asleep = plan(sleepy, [replica('r1')], usedAt(0));
  assert.deepEqual(asleep.stop, [{ taskId: 'r1', reason: 'the service was idle' }]);
  assert.deepEqual(actions(plan(asleep.service, [], { memory: asleep.memory })), [0]);
  const awake = plan(asleep.service, [], usedAt(nowMs));
  assert.deepEqual(
    [asleep.service.isAsleep, awake.service.isAsleep, actions(awake)],
    [true, false, [1]],
  );
});

test('the idle timer starts as soon as a version has become stable', () => {
  assert.equal(plan({ ...sleepy, isProven: false }, [replica('r1')]).dueAtMs, nowMs);
});

const database = withSpec({ volumes: { data: '/data' } }, { replicas: 2 });
const withVolume = (number: number) =>
  replica(`r${number}`, { spec: specForReplicaNumber(database.spec, number) });

test('each replica gets its own volumes, and a missing replica gets the same ones again', () => {
  const volumes = ({ start }: ServicePlan) => start.flatMap((spec) => mountedVolumesOf(spec));
  assert.deepEqual(volumes(plan(database)), ['data', 'data.2']);
  assert.deepEqual(volumes(plan(database, [withVolume(2)])), ['data']);
  assert.deepEqual(actions(plan({ ...database, replicas: 1 }, [withVolume(1), withVolume(2)])), [
    0,
    'r2',
  ]);
});

test('an update of a service with volumes stops one old replica at a time to free its volume', () => {
  const next = {
    ...withVolume(1),
    taskId: 'new',
    generation: 2,
    state: 'queued',
    isReady: false,
    ageMs: 0,
  } as const;
  assert.deepEqual(actions(plan(updated(database), [withVolume(1), withVolume(2), next])), [
    0,
    'r1',
  ]);
});

test('a replica that is refused for the VOLUME paths of its image is replaced by one with volumes', () => {
  const service = withSpec({ image: 'postgres' });
  const refused = [
    replica('r1', { state: 'pending', isReady: false, refusedVolumePaths: ['/db'] }),
  ];
  const result = plan(service, refused);
  assert.deepEqual(result.service.spec.volumes, [{ name: 'web-db_abababababab', target: '/db' }]);
  assert.deepEqual([actions(result), result.dueAtMs], [[0, 'r1'], nowMs]);
  assert.equal(plan(service, refused, { mayCreateVolumes: () => false }).service, service);
});

test('a service that writes to a host directory stays on the node of its first replica', () => {
  const writer = withSpec({ mounts: [{ source: '/srv', target: '/srv', writable: true }] });
  const { service } = plan(writer, [replica('r1', { nodeId: 'b' })]);
  assert.deepEqual([pins(plan(writer)), pins(plan(service))], [[undefined], ['b']]);
});

test('a service on every node starts on open nodes, and keeps the replicas of offline ones', () => {
  const replicas = ['a', 'c', 'gone'].map((slot) => replica(slot, { slot }));
  const result = plan({ ...web, isEach: true }, replicas);
  assert.deepEqual([pins(result), actions(result)], [['b'], [1, 'gone']]);
});

test('a version of a service on every node does not become stable while no node can run it', () => {
  const nodes = {
    openFor: () => [],
    offline: () => ['a'],
    shortageAfter: () => null,
    spreadTargets: () => ({ eligible: [], next: null }),
  };
  const service = updated({ ...web, isEach: true });
  assert.equal(plan(service, [replica('old')], { nodes }).service.isProven, false);
});

test('the youngest replica of a crowded node moves, and stops when its replacement is ready', () => {
  const service = { ...web, replicas: 2 };
  const crowded = [replica('r1'), replica('r2', { ageMs: 1 })];
  const first = plan(service, crowded);
  assert.deepEqual(actions(first), [1]);
  const moved = plan(service, [...crowded, replica('r3', { slot: 'b', ageMs: 0 })], {
    memory: first.memory,
  });
  assert.deepEqual(actions(moved), [0, 'r2']);
});

test('a replica on the host network is stopped when its service starts to require a sign-in', () => {
  const service = serviceRecord({ gateway: { ...defaultGatewaySettings, auth: {} } });
  const reason = 'the service now needs an isolated network';
  assert.deepEqual(plan(service, [replica('r1')]).stop, [{ taskId: 'r1', reason }]);
  assert.equal(plan(service).start[0]?.host_network, false);
});

function inProject(name: string, member: Partial<ProjectService> = {}): ServiceRecord {
  const defaults = {
    key: name,
    dependsOn: [],
    isColocated: true,
    isStopFirst: false,
    isOneOff: false,
  };
  return serviceRecord({ name, project: { name: 'shop' }, member: { ...defaults, ...member } });
}

const needsDb: Dependency = { name: 'db', condition: 'service_healthy', isRequired: true };
const db = inProject('db');
const app = inProject('app', { dependsOn: [needsDb] });
const beside = (...services: ObservedService[]) => ({ project: { nodeId: 'b', services } });

test('a service of a project starts on the project’s node once its dependency is healthy', () => {
  const dbIs = (isReady: boolean) =>
    beside({ service: db, replicas: [replica('db', { isReady })] });
  assert.deepEqual(
    [pins(plan(app, [], dbIs(false))), pins(plan(app, [], dbIs(true)))],
    [[], ['b']],
  );
  const lost = replica('lost', { state: 'queued', isReady: false, wasLost: true });
  assert.deepEqual(actions(plan(app, [lost], dbIs(false))), [0, 'lost']);
  assert.deepEqual(actions(plan(app, [replica('running')], dbIs(false))), [0]);
});

test('a dependency stops only after its dependants, unless they are unreachable', () => {
  const stopDb = (...replicas: Replica[]) =>
    actions(
      plan(
        { ...db, isStopped: true },
        [replica('db')],
        beside({ service: { ...app, isStopped: true }, replicas }),
      ),
    );
  assert.deepEqual(stopDb(replica('app', { isStopping: true })), [0]);
  assert.deepEqual(stopDb(replica('app', { isUnreachable: true })), [0, 'db']);
  assert.deepEqual(stopDb(), [0, 'db']);
});

test('a stop-first update starts the new replica only after the old one has ended', () => {
  const service = updated(inProject('db', { isStopFirst: true }));
  const after = (...replicas: Replica[]) => actions(plan(service, replicas, beside()));
  assert.deepEqual(
    [after(replica('old')), after(replica('old', { isStopping: true })), after()],
    [[0, 'old'], [0], [1]],
  );
});

test('an update in a project is rolled back only after several restarts', () => {
  const generationAfter = (failures: number) =>
    plan(updated(db), [replica('new', { ...crashed, failures })], beside()).service.generation;
  assert.deepEqual([generationAfter(3), generationAfter(4)], [2, 1]);
});

test('a service wakes its dependency, and starts when that is ready', () => {
  const gateway = { ...defaultGatewaySettings, idle_ms: 10_000 };
  const api = { ...web, name: 'api', gateway, isAsleep: true };
  const dependsOn = [{ name: 'api', condition: 'service_started', isRequired: true }] as const;
  const role = { key: 'web', dependsOn, isColocated: false, isStopFirst: true, isOneOff: false };
  const front = { ...web, gateway, isAsleep: true, member: role };
  const near = (service: ServiceRecord, ...replicas: Replica[]) => ({
    project: { nodeId: null, services: [{ service, replicas }] },
  });
  assert.equal(plan(api, [], near(front)).service.isAsleep, true);
  const woken = plan(front, [], { ...near(api), memory: { ...emptyMemory, usedAtMs: nowMs } });
  assert.deepEqual([actions(woken), woken.dueAtMs], [[0], nowMs]);
  const followed = plan(api, [], near(woken.service));
  assert.deepEqual(actions(followed), [1]);
  const starts = (isReady: boolean) =>
    plan(woken.service, [], near(followed.service, replica('r1', { isReady }))).start.length;
  assert.deepEqual([starts(false), starts(true)], [0, 1]);
});
