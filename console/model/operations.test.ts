/** Tests the banners of operations. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { currentOperations, problemAfter } from './operations.ts';

const at = new Date(0).toISOString();
const update: Parameters<typeof problemAfter>[0] = {
  kind: 'update',
  state: 'succeeded',
  id: '1',
  name: 'shop',
  owner: 'user:ann',
  services: [],
  volumes: [],
  warnings: [],
  is_committed: true,
  progress: null,
  error: null,
  started_at: at,
  ended_at: at,
  undo: { id: 'shop', snapshot: '1' },
};

test('the undo of an update outlasts the backups of a day', () => {
  const all = [update, { ...update, kind: 'backup', undo: null }] as const;
  assert.deepEqual(currentOperations(all, 3_600_000), [update]);
  assert.deepEqual(currentOperations(all, 25 * 3_600_000), []);
});

test('an update names the services that fail or were rolled back', () => {
  const failure = { version: 2, reason: '', at, task_id: null };
  const crash = { code: 'exited', values: {}, message: '', remedy: '', is_fatal: true } as const;
  const problem = problemAfter(update, [
    { name: 'db', state: 'running', failure: null, problems: [] },
    { name: 'web', state: 'failing', failure: null, problems: [crash] },
    { name: 'api', state: 'running', failure, problems: [] },
  ]);
  assert.equal(problem, 'web is failing and api was rolled back');
});
