/** Tests for backup destinations and states. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type BackupRecord, backupStatus, dueAt, parseDestination } from './backup.ts';

test('a destination is a directory, a node or an S3 URL without credentials', () => {
  assert.deepEqual(['/b/', 'nas:/b', 'nas', 's3:https://h:9/b'].map(parseDestination), [
    { kind: 'directory', path: '/b' },
    { kind: 'directory', path: '/b', node: 'nas' },
    { kind: 'managed', node: 'nas' },
    { kind: 's3', url: 'https://h:9/b' },
  ]);
  for (const text of ['', '/', './b', 'nas:b', 'sftp:u@h:/b', 's3://b', 's3:https://k:s@h/b'])
    assert.throws(() => parseDestination(text), { code: 'INVALID_ARGUMENT' }, text);
});

test('a scheduled backup becomes stale when it is overdue, and stays failed until it succeeds', () => {
  const hourMs = 3_600_000;
  const record: BackupRecord = {
    ...{
      name: 'data',
      owner: 'ann',
      ownerId: 'ann/0',
      createdAt: 0,
      configuredAt: 0,
      retention: { last: 1 },
      stops: false,
    },
    kind: 'volume',
    ...{ owners: [], exclude: [], live: [], pauseMsMax: 5000 },
    repository: {
      kind: 'managed',
      location: 'data',
      password: { name: 'P', createdAt: 0 },
      chosenBy: { owner: 'ann', ownerId: 'ann/0', createdAt: 0 },
    },
    schedule: { cron: '0 3 * * *', zone: 'UTC' },
  };
  const states = (at: BackupRecord) =>
    [4, 10, 34].map((hour) => backupStatus(at, hour * hourMs, 'nas', true).state);
  assert.equal(dueAt(record), 3 * hourMs);
  assert.deepEqual(states(record), ['pending', 'stale', 'stale']);
  const done = { ...record, endedAt: 3.5 * hourMs, succeededAt: 3.5 * hourMs };
  assert.deepEqual(states(done), ['ok', 'ok', 'stale']);
  assert.deepEqual(states({ ...done, error: 'no space' }), ['failed', 'failed', 'failed']);
  assert.equal(backupStatus(done, 4 * hourMs, 'nas', false).state, 'unreachable');
  assert.equal(dueAt({ ...done, error: 'too slow', isTooLarge: true }), 27 * hourMs);
  const retryMs = (failures: number) =>
    (dueAt({ ...done, error: 'no space', failures }) ?? 0) - done.endedAt;
  assert.deepEqual([1, 2, 5000].map(retryMs), [30_000, 60_000, hourMs]);
});
