import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import {
  changed,
  earlierVersions,
  type GroupMember,
  numberAmong,
  readService,
  reconcile,
  reconcileEach,
  type ServiceRecord,
  specOfNumbered,
  steadyInMs,
  takenBack,
  usesVolume,
} from './service.ts';

const version = (volumes: Record<string, string>) => ({
  generation: 1,
  spec: { command: ['db'], volumes },
});

const service: ServiceRecord = {
  ...version({ 'db.2': '/data', log: '/log' }),
  id: 'x',
  name: 'db',
  owner: 'me',
  createdAt: 0,
  replicas: 2,
  lastGeneration: 2,
  isStopped: false,
  isProven: true,
  failure: null,
  earlier: [version({ old: '/data' })],
};

test('each replica has volumes of its own, by which it is known again', () => {
  for (const number of [1, 2, 17]) {
    const spec = specOfNumbered(service.spec, number);
    assert.equal(new Set(Object.values(spec.volumes ?? {})).size, 2);
    assert.equal(numberAmong(service, spec), number);
  }
  assert.deepEqual(Object.keys(specOfNumbered(service.spec, 2).volumes ?? {}), ['db.2.2', 'log.2']);
  // Also after a change of what they are called.
  assert.equal(numberAmong(service, { command: [], volumes: { 'old.3': '/data' } }), 3);
  assert.equal(numberAmong(service, { command: [], volumes: { other: '/data' } }), undefined);
});

test('volumes of all replicas are used, and no others', () => {
  const names = ['db.2', 'db.2.2', 'log', 'log.2', 'old', 'db.2.3', 'log.02', 'log.x', 'db'];
  const used = names.filter((name) => usesVolume(service, name));
  assert.deepEqual(used, ['db.2', 'db.2.2', 'log', 'log.2', 'old']);
});

test('it remembers what worked, whatever was tried since, and each of it once', () => {
  const run = (name: string) => ({ command: [name] });
  const proven = (it: ServiceRecord): ServiceRecord => ({ ...it, isProven: true });
  const known = (it: ServiceRecord) => earlierVersions(it).map(({ spec }) => spec.command[0]);
  const first: ServiceRecord = { ...service, spec: run('a'), earlier: [] };
  const third = proven(changed(proven(changed(first, run('b'), null)), run('c'), null));
  assert.deepEqual(known(third), ['b', 'a']);
  const back = takenBack(changed(third, run('broken'), null), 'it ended', 0);
  assert.deepEqual([back.spec.command, back.generation], [['c'], third.generation]);
  assert.deepEqual(known(back), ['b', 'a']);
  // Back to b, where a restart makes no other version; and back from there to c.
  const before = proven(changed(back, run('b'), null));
  assert.deepEqual(known(proven(changed(before, before.spec, null))), ['c', 'a']);
  let many = first;
  for (let at = 0; at < 30; at++) many = proven(changed(many, run(`v${at}`), null));
  assert.deepEqual([known(many).length, known(many)[0]], [10, 'v28']);
  // Together they may be as long as one task.
  const long = (letter: string) => ({ command: [letter, 'x'.repeat(300_000)] });
  for (const letter of ['l', 'm', 'n']) many = proven(changed(many, long(letter), null));
  assert.deepEqual(known(many), ['m']);
});

test('what an earlier Muster has stored is read', () => {
  const { earlier, ...stored } = service;
  assert.deepEqual(readService({ ...stored, before: earlier[0] }), service);
  assert.deepEqual(readService({ ...stored, before: null }).earlier, []);
  assert.deepEqual(readService(service), service);
});

test('what listens nowhere is ready once it has run for a while, the longer the more often it ended', () => {
  const left = (retries: number, ranMs: number, ports?: Record<string, object>) =>
    steadyInMs(
      { spec: { command: [], ...(ports && { ports }) }, startedAt: 5000, retries },
      5000 + ranMs,
    );
  assert.deepEqual([left(0, 0), left(0, 1500), left(0, 2000)], [2000, 500, 0]);
  assert.deepEqual([left(2, 2000), left(1000, 0), left(1000, 60_000)], [6000, 60_000, 0]);
  assert.deepEqual([left(9, 0, { http: {} }), left(9, -3_600_000)], [0, 0]);
});

let count = 0;
function member(of: Partial<GroupMember> = {}): GroupMember {
  count += 1;
  return {
    taskId: `t${count}`,
    generation: 1,
    state: 'running',
    isReady: true,
    isEnding: false,
    isLeaving: false,
    failures: 0,
    reason: null,
    home: null,
    ageMs: 1000,
    ...of,
  };
}

const shape = (replicas: number, generation = 1, isUpdating = generation > 1) => ({
  replicas,
  generation,
  isUpdating,
});

test('a service gets as many members as it should have', () => {
  assert.equal(reconcile(shape(3), []).start, 3);
  assert.equal(reconcile(shape(3), [member()]).start, 2);
  assert.equal(reconcile(shape(3), [member({ isEnding: true })]).start, 3);
  assert.equal(reconcile(shape(0), [member(), member()]).stop.length, 2);
});

test('of too many, those go that do not serve, and then the youngest', () => {
  const old = member({ ageMs: 9 });
  const young = member({ ageMs: 1 });
  const unready = member({ isReady: false });
  assert.deepEqual(reconcile(shape(1), [old, young, unready]).stop, [unready.taskId, young.taskId]);
});

test('an update that does not work is taken back at the first replica that fails', () => {
  const broken = member({ generation: 2, isReady: false, failures: 1, reason: 'no config' });
  assert.equal(reconcile(shape(2, 2), [member(), member(), broken]).failure, 'no config');
  // Without anything that worked before there is nothing to go back to.
  assert.equal(reconcile(shape(2, 2, false), [broken]).failure, null);
});

test('a member whose node is to be free is replaced before it ends', () => {
  const leaving = member({ isLeaving: true });
  const first = reconcile(shape(1), [leaving]);
  assert.deepEqual([first.start, first.stop], [1, []]);
  assert.deepEqual(reconcile(shape(1), [leaving, member()]).stop, [leaving.taskId]);
});

test('where there is no room for one more, an old one makes room, after a while', () => {
  const old = member();
  const waiting = (ageMs: number) =>
    member({ generation: 2, state: 'queued', isReady: false, ageMs });
  const early = reconcile(shape(1, 2), [old, waiting(10_000)]);
  assert.deepEqual([early.stop, early.againMs], [[], 20_000]);
  assert.deepEqual(reconcile(shape(1, 2), [old, waiting(30_000)]).stop, [old.taskId]);
});

test('where both would need the same, the old one ends at once', () => {
  const old = member();
  const waiting = member({ generation: 2, state: 'queued', isReady: false });
  const exclusive = { ...shape(1, 2), isExclusive: true };
  assert.deepEqual(reconcile(exclusive, [old, waiting]).stop, [old.taskId]);
});

test('an update never leaves fewer to serve than there should be, nor runs two too many, and ends', () => {
  fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 6 }),
      fc.integer({ min: 1, max: 6 }),
      fc.infiniteStream(fc.nat(3)),
      (before, replicas, chance) => {
        let members = Array.from({ length: before }, () => member());
        for (let step = 0; step < 200; step++) {
          const { start, stop, isSettled } = reconcile(shape(replicas, 2), members);
          if (isSettled) {
            assert.ok(members.every(({ generation }) => generation === 2));
            return;
          }
          const stopped = members.filter(({ taskId }) => !stop.includes(taskId));
          const serving = stopped.filter(({ isReady }) => isReady).length;
          assert.ok(serving >= Math.min(before, replicas), 'too few serve');
          const fresh = { generation: 2, isReady: false, ageMs: 0 };
          members = [...stopped, ...Array.from({ length: start }, () => member(fresh))];
          assert.ok(members.length <= Math.max(before, replicas) + 1, 'too many run');
          // Some of the new ones get ready.
          members = members.map((one) =>
            chance.next().value === 0 ? { ...one, isReady: true } : one,
          );
        }
        assert.fail('it does not end');
      },
    ),
  );
});

test('one on each machine follows the machines, and is replaced on one after the other', () => {
  const places = { here: ['a', 'b'], away: ['c'] };
  assert.deepEqual(reconcileEach(shape(1), places, []).startOn, ['a', 'b']);
  const all = ['a', 'b', 'c', 'd'].map((home) => member({ home }));
  const [onA, onB, , onD] = all;
  // The machine of c may come back with it; that of d does not match any more.
  const moved = reconcileEach(shape(1), places, all);
  assert.deepEqual([moved.startOn, moved.stop, moved.isSettled], [[], [onD?.taskId], false]);
  const update = reconcileEach(shape(1, 2), places, all.slice(0, 2));
  assert.deepEqual([update.startOn, update.stop], [['a'], []]);
  const fresh = member({ home: 'a', generation: 2 });
  const next = reconcileEach(shape(1, 2), places, [...all.slice(0, 2), fresh]);
  assert.deepEqual([next.startOn, next.stop], [[], [onA?.taskId]]);
  assert.ok(onB);
  assert.deepEqual(reconcileEach(shape(1, 2), places, [onB, fresh]).startOn, ['b']);
  // The next machine waits until the one before serves, unless that cannot take it.
  const coming = member({ home: 'a', generation: 2, isReady: false });
  const early = reconcileEach(shape(1, 2), places, [onB, coming]);
  assert.deepEqual([early.startOn, early.againMs], [[], Number.POSITIVE_INFINITY]);
  const queued = { ...coming, state: 'queued' } as const;
  assert.equal(reconcileEach(shape(1, 2), places, [onB, queued]).againMs, 29_000);
  const placeless = { ...queued, ageMs: 30_000 };
  assert.deepEqual(reconcileEach(shape(1, 2), places, [onB, placeless]).startOn, ['b']);
  // One that waits only until the one before it has let go of its files is no reason to take down the next.
  const waiting = reconcileEach(shape(1, 2), places, [onB, { ...placeless, hasPlace: true }]);
  assert.deepEqual([waiting.startOn, waiting.stop, waiting.againMs], [[], [], Infinity]);
  assert.equal(reconcileEach(shape(0), places, all).stop.length, 3);
});
