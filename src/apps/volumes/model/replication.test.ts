/** Tests what a replication covers, how bind mounts move, and when a copy may be promoted automatically. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import { applicationOf, ownDataOf, tieOf, uncopiedStorageOf } from './application.ts';
import { partNamesIn, requireLocated } from './part-names.ts';
import { planDataMove } from './relocation.ts';
import {
  afterRound,
  isRoutineRound,
  planReplication,
  type ReplicationFacts,
  type ReplicationRecord,
  replicationState,
} from './replication.ts';

function service(name: string, storage: Partial<TaskSpec>, project?: string): ServiceRecord {
  // Admission is not under test.
  const version = { generation: 1, spec: { command: ['x'], ...storage } as AdmittedSpec };
  return {
    ...version,
    id: name,
    name,
    owner: 'local',
    ownerId: 'local/0',
    createdAt: 0,
    replicas: 1,
    earlier: [version],
    isStopped: false,
    isProven: true,
    lastGeneration: 1,
    failure: null,
    ...(project && { project: { name: project } }),
  };
}

const inner = { source: '/srv/app/db', target: '/db', writable: true };
const outer = { source: '/srv/app', target: '/app', project: 'shop' };
const share = { source: '/srv/apple', target: '/media' };
const app = service('app', { mounts: [inner, outer, share] }, 'shop');
const db = service('db', { volumes: { data: '/data' } }, 'shop');

test('an application follows volumes and projects, and omits read-only shares', () => {
  const all = [
    app,
    db,
    service('dump', { volumes: { data: '/a', dumps: '/b' } }),
    service('other', { volumes: { own: '/a' } }),
  ];
  assert.deepEqual(applicationOf({ kind: 'volume', name: 'dumps' }, all), {
    services: all.slice(0, 3),
    volumes: ['data', 'dumps'],
    paths: [{ ...outer, writable: true }],
  });
  assert.deepEqual(
    [tieOf(db), tieOf({ ...db, replicas: 2 })],
    [null, 'each replica of db has its own data'],
  );
});

test('nested bind mounts use one volume away from home, and their paths after the return', () => {
  const ref = { kind: 'project', name: 'shop' } as const;
  const facts = {
    copy: { volumes: [], paths: [{ name: 'v', source: '/srv/app', isFile: false }] },
    fingerprints: new Map([['v', 'f']]),
    isTaken: () => false,
  };
  const move = (from: ServiceRecord, fromId: string, toId: string) =>
    planDataMove({ ...facts, application: applicationOf(ref, [from]), fromId, toId });
  const away = { ...app, location: move(app, 'a', 'b').location };
  assert.deepEqual(locatedSpec(away), {
    command: ['x'],
    mounts: [share],
    volumes: [
      { name: 'v', target: '/db', no_copy: true, subpath: 'db' },
      { name: 'v', target: '/app', no_copy: true, read_only: true },
    ],
  });
  assert.deepEqual(move(away, 'b', 'c').volumes, ['v']);
  const { location, returning, volumes } = move(away, 'b', 'a');
  assert.deepEqual(
    [volumes, returning.map((it) => [it.source, it.fingerprint])],
    [[], [['/srv/app', 'f']]],
  );
  assert.deepEqual(locatedSpec({ ...away, location }), app.spec);
});

test('a part is named as in the cluster, as in the Compose file or by its mount point', () => {
  const data = ownDataOf({ kind: 'project', name: 'shop' }, [
    app,
    service('web', { volumes: { shop_media: '/m' } }, 'shop'),
  ]);
  const host = { base: '/srv', paths: {}, unlocked: [], links: { '/srv/link': '/srv/app' } };
  const names = partNamesIn(data, [{ name: 'shop', hosts: { home: host } }]);
  const sourcesOf = (word: string) => requireLocated(word, names).map(({ source }) => source);
  for (const word of ['./app/', '/srv/app', '/app', './link'])
    assert.deepEqual(sourcesOf(word), ['/srv/app']);
  for (const word of ['media', 'shop_media', '/m'])
    assert.deepEqual(sourcesOf(word), ['shop_media']);
  for (const word of ['./app/db', './srv/app'])
    assert.throws(() => sourcesOf(word), { code: 'INVALID_ARGUMENT' });
});

test('a written share with a name is reported as missing from a backup', () => {
  const wiki = service('wiki', {
    mounts: [
      { ...inner, source: 'apps/wiki' },
      { ...share, source: 'media' },
    ],
  });
  assert.deepEqual(uncopiedStorageOf([app, db, wiki]), ['the shared directory apps/wiki']);
  const shares = { named_directories: { media: '/media' }, served_directories: { '/media': {} } };
  assert.equal(uncopiedStorageOf([wiki], shares)[1], 'the shared directory media');
});

const copy = {
  at: 1000,
  sourceTime: 0,
  baseTime: 0,
  pauseMs: 0,
  omissions: [],
  volumes: [],
  paths: [],
};
const record: ReplicationRecord = {
  id: 'r',
  owner: 'local',
  ownerId: 'local/0',
  owners: [],
  createdAt: 0,
  startedAt: 0,
  fromId: 'a',
  toId: 'b',
  everyMs: 60_000,
  pauseMsMax: 1,
  isFenced: true,
  error: null,
  promotion: null,
  copy,
  ref: { kind: 'volume', name: 'data' },
  failover: 'auto',
};

function planAt(
  wallMs: number,
  change: Partial<ReplicationRecord>,
  source: Partial<ReplicationFacts['source']> = {},
) {
  const plan = planReplication(
    { ...record, ...change },
    {
      wallMs,
      startedAt: 2000,
      isCovered: true,
      mayCopy: true,
      mayPromote: true,
      source: {
        isOnline: false,
        isLeaving: false,
        hasRegistered: true,
        hasLeaseExpired: true,
        ...source,
      },
      standby: { isOnline: true, acceptsWork: true },
    },
  );
  return plan.type === 'refuse' ? plan.reason : plan.type;
}

test('an automatic failover needs an unannounced loss, leases and a copy that was not late', () => {
  assert.equal(planAt(50_000, { error: 'the last round was cut off' }), 'fail-over');
  assert.equal(planAt(50_000, {}, { hasLeaseExpired: false }), 'wait');
  assert.equal(planAt(50_000, { failover: 'manual' }), 'wait');
  assert.match(planAt(50_000, { wasLate: true }), /more than 5m old/);
  assert.match(planAt(50_000, { isFenced: false }), /without a lease/);
  assert.match(planAt(50_000, { copy: null }), /no complete copy/);
  assert.match(planAt(1e9, { hasDeparted: true }), /stopped on purpose/);
});

test('after a cold start, a failover waits ten minutes', () => {
  assert.match(planAt(601_999, {}, { hasRegistered: false }), /less than 10m ago/);
  assert.equal(planAt(602_000, {}, { hasRegistered: false }), 'fail-over');
  assert.equal(
    planAt(50_000, { copy: { ...copy, at: 3000 } }, { hasRegistered: false }),
    'fail-over',
  );
});

test('data that exceeds the pause is frozen less and less often', () => {
  const after = (minutes: number, count: number) =>
    planAt(minutes * 60_000, { overruns: { count, at: 0 } }, { isOnline: true });
  assert.deepEqual(
    [after(7, 1), after(8, 1), after(63, 2), after(1440, 999)],
    ['wait', 'copy', 'wait', 'copy'],
  );
});

test('a copy is healthy only while it is recent and reachable', () => {
  assert.equal(replicationState(record, 301_000, true), 'ok');
  assert.equal(replicationState(record, 301_000, false), 'unreachable');
  assert.equal(replicationState(record, 301_001, true), 'late');
});

test('a round is routine unless it is the first of its day, or changes more than the time of the copy', () => {
  const steady = afterRound(record, copy);
  const isRoutine = (before: Partial<ReplicationRecord>, change: object = {}) =>
    isRoutineRound(
      { ...steady, ...before },
      afterRound(steady, { ...copy, at: copy.at + 60_000, pauseMs: 7, ...change }),
    );
  assert.ok(isRoutine({}));
  assert.ok(!isRoutine({}, { at: copy.at + 86_400_000 }));
  assert.ok(!isRoutine({}, { volumes: ['added'] }));
  assert.ok(!isRoutine({ copy: null }));
  assert.ok(!isRoutine({ restored: ['data'] }));
});
