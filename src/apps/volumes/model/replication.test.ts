/** Tests what a replication covers, how bind mounts move, and when a copy may be promoted automatically. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import {
  applicationOf,
  failoverRefusal,
  type ReplicationRecord,
  replicationState,
  tieOf,
  withMovedPaths,
} from './replication.ts';

function service(name: string, storage: Partial<TaskSpec>, project?: string): ServiceRecord {
  // Admission is not under test.
  const version = { generation: 1, spec: { command: ['x'], ...storage } as AdmittedSpec };
  return {
    ...{
      ...version,
      id: name,
      name,
      owner: 'local',
      ownerId: 'local/0',
      createdAt: 0,
      replicas: 1,
      earlier: [version],
    },
    ...{ isStopped: false, isProven: true, lastGeneration: 1, failure: null },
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

test('nested bind mounts become subpaths of one volume, also for a rollback', () => {
  const { spec, earlier } = withMovedPaths(app, [{ name: 'v', source: '/srv/app', isFile: false }]);
  assert.deepEqual(spec.volumes, [
    { name: 'v', target: '/db', no_copy: true, subpath: 'db' },
    { name: 'v', target: '/app', no_copy: true, read_only: true },
  ]);
  assert.deepEqual([spec.mounts, earlier[0]?.spec], [[share], spec]);
});

test('an automatic failover needs leases and a copy that is not late', () => {
  const record: ReplicationRecord = {
    ...{
      id: 'r',
      owner: 'local',
      ownerId: 'local/0',
      owners: [],
      createdAt: 0,
      startedAt: 0,
      fromId: 'a',
      toId: 'b',
    },
    ...{
      everyMs: 60_000,
      pauseMsMax: 1,
      isFenced: true,
      error: null,
      activating: null,
      promotion: null,
    },
    anchor: { kind: 'volume', name: 'data' },
    failover: 'auto',
    copy: { at: 1000, sourceTime: 0, pauseMs: 0, omissions: [], volumes: [], paths: [] },
  };
  assert.equal(failoverRefusal({ ...record, error: 'the last round was cut off' }, 301_000), null);
  assert.equal(replicationState(record, 301_001), 'late');
  assert.match(failoverRefusal(record, 301_001) ?? '', /more than 5m old/);
  assert.match(failoverRefusal({ ...record, isFenced: false }, 2000) ?? '', /without a lease/);
  assert.match(failoverRefusal({ ...record, copy: null }, 2000) ?? '', /no complete copy/);
});
