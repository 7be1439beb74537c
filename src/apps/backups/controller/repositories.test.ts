/** Tests which node opens a repository if the user names none. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Repositories } from './repositories.ts';

test('a lent node does not get the password of a repository by sharing its path', () => {
  const nas = { id: 'nas', state: 'online', roles: ['worker'], isLent: false };
  const laptop = {
    ...nas,
    id: 'laptop',
    isLent: true,
    lending: { rules: { directories: ['/mnt'] } },
  };
  // `anyWorker` uses no other dependency.
  const repositories = new Repositories({ nodeDirectory: { list: () => [laptop, nas] } } as never);
  assert.equal(repositories.anyWorker('/mnt/usb'), 'nas');
  assert.equal(repositories.anyWorker(), 'nas');
});
