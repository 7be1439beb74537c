/** Tests for backup destinations and states. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type BackupRecord,
  backupStatus,
  dueAt,
  dueSubset,
  type KeeperState,
  parseDestination,
} from './backup.ts';
import { retentionOf } from './retention.ts';

test('a destination is a directory, a node or a server without credentials', () => {
  assert.deepEqual(['/b/', 'nas:/b', 'nas', 's3:https://h:9/b'].map(parseDestination), [
    { kind: 'directory', path: '/b' },
    { kind: 'directory', path: '/b', node: 'nas' },
    { kind: 'managed', node: 'nas' },
    { kind: 's3', url: 'https://h:9/b' },
  ]);
  for (const text of [
    '',
    '/',
    './b',
    'nas:b',
    'sftp:-oX@h:/b',
    'sftp:/b',
    'rest:https://u:p@h/',
    's3://b',
    's3:https://k:s@h/b',
  ])
    assert.throws(() => parseDestination(text), { code: 'INVALID_ARGUMENT' }, text);
});

test('a scheduled backup becomes stale when it is overdue, and stays failed until it succeeds', () => {
  const hourMs = 3_600_000;
  const record: BackupRecord = {
    name: 'data',
    owner: 'ann',
    ownerId: 'ann/0',
    createdAt: 0,
    configuredAt: 0,
    retention: retentionOf({}),
    stops: false,
    kind: 'volume',
    owners: [],
    exclude: [],
    include: [],
    live: [],
    pauseMsMax: 5000,
    repository: {
      kind: 'managed',
      location: 'data',
      password: { name: 'P', createdAt: 0 },
      chosenBy: { owner: 'ann', ownerId: 'ann/0', createdAt: 0 },
    },
    schedule: { cron: '0 3 * * *', zone: 'UTC' },
  };
  const states = (at: BackupRecord, keeper: KeeperState = 'online') =>
    [4, 10, 34].map((hour) => backupStatus(at, hour * hourMs, 'nas', keeper).state);
  assert.equal(dueAt(record), 3 * hourMs);
  assert.deepEqual(states(record), ['pending', 'stale', 'stale']);
  const done = { ...record, endedAt: 3.5 * hourMs, succeededAt: 3.5 * hourMs };
  assert.deepEqual(states(done), ['ok', 'ok', 'stale']);
  assert.deepEqual(states({ ...done, error: 'no space' }), ['failed', 'failed', 'failed']);
  assert.deepEqual(states(done, 'offline'), ['unreachable', 'unreachable', 'stale']);
  assert.equal(states({ ...done, error: 'no space' }, 'offline')[0], 'failed');
  assert.equal(states(done, 'removed')[0], 'degraded');
  const both = { ...done, isDamaged: true, history: { lost: 'abc' } };
  assert.match(backupStatus(both, 0, 'nas', 'online').summary, /is damaged.*abc is gone/);
  assert.equal(dueAt({ ...done, error: 'too slow', isLasting: true }), 27 * hourMs);
  const retryMs = (failures: number) =>
    (dueAt({ ...done, error: 'no space', failures }) ?? 0) - done.endedAt;
  assert.deepEqual([1, 2, 5000].map(retryMs), [30_000, 60_000, hourMs]);
});

test('another part of the data is read every week', () => {
  const dueAfter = (days: number, subset: number) =>
    dueSubset({ dataCheck: { at: 0, subset } }, days * 86_400_000);
  assert.deepEqual([dueAfter(6, 1), dueAfter(7, 1), dueAfter(7, 12)], [undefined, 2, 1]);
});
