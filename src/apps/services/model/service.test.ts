/** Tests for service versions, replica volumes and the reconciler. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { admitted } from '../../../domain/testing.ts';
import {
  containerIdOf,
  earlierVersions,
  keptContainersOf,
  type ReplicaState,
  reconcile,
  reconcileEach,
  remainingMinReadyMs,
  replicaNumberOf,
  rolledBack,
  type ServiceRecord,
  specForReplicaNumber,
  usesVolume,
  withNewVersion,
} from './service.ts';

const version = (volumes: Record<string, string>) => ({
  generation: 1,
  spec: admitted({ command: ['db'], volumes }),
});

const service: ServiceRecord = {
  ...version({ 'db.2': '/data', log: '/log' }),
  id: 'x',
  name: 'db',
  owner: 'me',
  ownerId: 'me/0',
  createdAt: 0,
  replicas: 2,
  lastGeneration: 2,
  isStopped: false,
  isProven: true,
  failure: null,
  earlier: [version({ old: '/data' })],
};

test('each replica has its own volumes, whose names identify it', () => {
  for (const number of [1, 2, 17]) {
    const spec = specForReplicaNumber(service.spec, number);
    assert.equal(new Set(Object.values(spec.volumes ?? {})).size, 2);
    assert.equal(replicaNumberOf(service, spec), number);
  }
  assert.deepEqual(mountedVolumesOf(specForReplicaNumber(service.spec, 2)), ['db.2.2', 'log.2']);
  // Volume names from the previous version also identify a replica.
  assert.equal(replicaNumberOf(service, { command: [], volumes: { 'old.3': '/data' } }), 3);
  assert.equal(replicaNumberOf(service, { command: [], volumes: { other: '/data' } }), undefined);
});

test('usesVolume matches the volumes of all replicas and no others', () => {
  const names = ['db.2', 'db.2.2', 'log', 'log.2', 'old', 'db.2.3', 'log.02', 'log.x', 'db'];
  const used = names.filter((name) => usesVolume(service, name));
  assert.deepEqual(used, ['db.2', 'db.2.2', 'log', 'log.2', 'old']);
});

test('the history holds each stable version once and omits failed versions', () => {
  const run = (name: string) => admitted({ command: [name] });
  const proven = (it: ServiceRecord): ServiceRecord => ({ ...it, isProven: true });
  const known = (it: ServiceRecord) => earlierVersions(it).map(({ spec }) => spec.command[0]);
  const first: ServiceRecord = { ...service, spec: run('a'), earlier: [] };
  const third = proven(
    withNewVersion(proven(withNewVersion(first, run('b'), null)), run('c'), null),
  );
  assert.deepEqual(known(third), ['b', 'a']);
  const back = rolledBack(withNewVersion(third, run('broken'), null), 'it ended', 0);
  assert.deepEqual([back.spec.command, back.generation], [['c'], third.generation]);
  assert.deepEqual(known(back), ['b', 'a']);
  // Roll back to b. A restart then adds no version, and c is the next rollback target.
  const before = proven(withNewVersion(back, run('b'), null));
  assert.deepEqual(known(proven(withNewVersion(before, before.spec, null))), ['c', 'a']);
  let many = first;
  for (let at = 0; at < 30; at++) many = proven(withNewVersion(many, run(`v${at}`), null));
  assert.deepEqual([known(many).length, known(many)[0]], [10, 'v28']);
  // The whole history is limited to the maximum size of one spec.
  const long = (letter: string) => admitted({ command: [letter, 'x'.repeat(300_000)] });
  for (const letter of ['l', 'm', 'n']) many = proven(withNewVersion(many, long(letter), null));
  assert.deepEqual(known(many), ['m']);
});

test('a replica without ports is ready after a delay that grows with its restarts', () => {
  const left = (retries: number, ranMs: number, ports?: Record<string, object>) =>
    remainingMinReadyMs(
      { spec: { command: [], ...(ports && { ports }) }, startedAt: 5000, retries },
      5000 + ranMs,
    );
  assert.deepEqual([left(0, 0), left(0, 1500), left(0, 2000)], [2000, 500, 0]);
  assert.deepEqual([left(2, 2000), left(1000, 0), left(1000, 60_000)], [6000, 60_000, 0]);
  assert.deepEqual([left(9, 0, { http: {} }), left(9, -3_600_000)], [0, 0]);
});

let count = 0;
function replica(of: Partial<ReplicaState> = {}): ReplicaState {
  count += 1;
  return {
    taskId: `t${count}`,
    generation: 1,
    state: 'running',
    isReady: true,
    isStopping: false,
    mustMove: false,
    failures: 0,
    reason: null,
    slot: null,
    ageMs: 1000,
    ...of,
  };
}

const shape = (replicas: number, generation = 1, isUpdating = generation > 1) => ({
  replicas,
  generation,
  isUpdating,
});

test('the reconciler converges on the desired replica count', () => {
  assert.equal(reconcile(shape(3), []).start, 3);
  assert.equal(reconcile(shape(3), [replica()]).start, 2);
  assert.equal(reconcile(shape(3), [replica({ isStopping: true })]).start, 3);
  assert.equal(reconcile(shape(0), [replica(), replica()]).stop.length, 2);
});

test('scaling down stops unready replicas first, then the youngest', () => {
  const old = replica({ ageMs: 9 });
  const young = replica({ ageMs: 1 });
  const unready = replica({ isReady: false });
  assert.deepEqual(reconcile(shape(1), [old, young, unready]).stop, [unready.taskId, young.taskId]);
});

test('an update is rolled back when the first new replica fails', () => {
  const broken = replica({ generation: 2, isReady: false, failures: 1, reason: 'no config' });
  assert.equal(reconcile(shape(2, 2), [replica(), replica(), broken]).failure, 'no config');
  // Without an earlier stable version, there is no rollback.
  assert.equal(reconcile(shape(2, 2, false), [broken]).failure, null);
});

test('a replica on a draining node is replaced before it is stopped', () => {
  const leaving = replica({ mustMove: true });
  const first = reconcile(shape(1), [leaving]);
  assert.deepEqual([first.start, first.stop], [1, []]);
  assert.deepEqual(reconcile(shape(1), [leaving, replica()]).stop, [leaving.taskId]);
});

test('an old replica is stopped after a timeout if the new one cannot be scheduled', () => {
  const old = replica();
  const waiting = (ageMs: number) =>
    replica({ generation: 2, state: 'queued', isReady: false, ageMs });
  const early = reconcile(shape(1, 2), [old, waiting(10_000)]);
  assert.deepEqual([early.stop, early.reconcileAfterMs], [[], 20_000]);
  assert.deepEqual(reconcile(shape(1, 2), [old, waiting(30_000)]).stop, [old.taskId]);
});

test('an old replica that holds an exclusive resource is stopped immediately', () => {
  const old = replica();
  const waiting = replica({ generation: 2, state: 'queued', isReady: false });
  const exclusive = { ...shape(1, 2), isExclusive: true };
  assert.deepEqual(reconcile(exclusive, [old, waiting]).stop, [old.taskId]);
});

test('a rolling update stays available, adds at most one replica and terminates', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 6 }),
      fc.integer({ min: 1, max: 6 }),
      fc.iterator(fc.nat(3), { minLength: Infinity }),
      (before, replicas, chance) => {
        let tasks = Array.from({ length: before }, () => replica());
        for (let step = 0; step < 200; step++) {
          const { start, stop, isSettled } = reconcile(shape(replicas, 2), tasks);
          if (isSettled) {
            assert.ok(tasks.every(({ generation }) => generation === 2));
            return;
          }
          const stopped = tasks.filter(({ taskId }) => !stop.includes(taskId));
          const serving = stopped.filter(({ isReady }) => isReady).length;
          assert.ok(serving >= Math.min(before, replicas), 'too few ready replicas');
          const fresh = { generation: 2, isReady: false, ageMs: 0 };
          tasks = [...stopped, ...Array.from({ length: start }, () => replica(fresh))];
          assert.ok(tasks.length <= Math.max(before, replicas) + 1, 'too many replicas');
          // Some of the new replicas become ready.
          tasks = tasks.map((one) => (chance.next().value === 0 ? { ...one, isReady: true } : one));
        }
        assert.fail('the update did not terminate');
      },
    ),
  );
});

test('an each-node service follows the matching nodes and updates one node at a time', () => {
  const places = { here: ['a', 'b'], away: ['c'] };
  assert.deepEqual(reconcileEach(shape(1), places, []).startOn, ['a', 'b']);
  const all = ['a', 'b', 'c', 'd'].map((slot) => replica({ slot }));
  const [onA, onB, , onD] = all;
  // Node c is offline and may return with its replica. Node d no longer matches.
  const moved = reconcileEach(shape(1), places, all);
  assert.deepEqual([moved.startOn, moved.stop, moved.isSettled], [[], [onD?.taskId], false]);
  const update = reconcileEach(shape(1, 2), places, all.slice(0, 2));
  assert.deepEqual([update.startOn, update.stop], [['a'], []]);
  const fresh = replica({ slot: 'a', generation: 2 });
  const next = reconcileEach(shape(1, 2), places, [...all.slice(0, 2), fresh]);
  assert.deepEqual([next.startOn, next.stop], [[], [onA?.taskId]]);
  assert.ok(onB);
  assert.deepEqual(reconcileEach(shape(1, 2), places, [onB, fresh]).startOn, ['b']);
  // The next node waits until the previous replica is ready, unless that one cannot be scheduled.
  const starting = replica({ slot: 'a', generation: 2, isReady: false });
  const early = reconcileEach(shape(1, 2), places, [onB, starting]);
  assert.deepEqual([early.startOn, early.reconcileAfterMs], [[], Number.POSITIVE_INFINITY]);
  const queued = { ...starting, state: 'queued' } as const;
  assert.equal(reconcileEach(shape(1, 2), places, [onB, queued]).reconcileAfterMs, 29_000);
  const unscheduled = { ...queued, ageMs: 30_000 };
  assert.deepEqual(reconcileEach(shape(1, 2), places, [onB, unscheduled]).startOn, ['b']);
  // A replica that only waits for its predecessor to release a volume still blocks the next node.
  const waiting = reconcileEach(shape(1, 2), places, [
    onB,
    { ...unscheduled, hasEligibleNode: true },
  ]);
  assert.deepEqual([waiting.startOn, waiting.stop, waiting.reconcileAfterMs], [[], [], Infinity]);
  assert.equal(reconcileEach(shape(0), places, all).stop.length, 3);
});

test('a container survives a restart and a failed update, but not a successful one', () => {
  const member = {
    key: 'db',
    dependsOn: [],
    isColocated: true,
    isStopFirst: true,
    isOneOff: false,
  };
  const spec = admitted({ command: [], image: 'db' });
  const first = { ...service, member, spec, replicas: 1 };
  const restarted = { ...withNewVersion(first, spec, null), isProven: true };
  assert.deepEqual(keptContainersOf(restarted), ['x-1']);
  const updated = withNewVersion(restarted, spec, 'db@new');
  assert.deepEqual(keptContainersOf(updated), ['x-4', 'x-1']);
  assert.deepEqual(keptContainersOf({ ...updated, isProven: true }), ['x-4']);
  assert.deepEqual(keptContainersOf(rolledBack(updated, 'failed', 0)), ['x-1']);
  assert.equal(containerIdOf(withNewVersion({ ...first, replicas: 2 }, spec, null)), 'x-3');
});
