/** Tests which projects need the approval of no-locks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { missingNoLocks, type NodeService } from './no-locks.ts';

const service = (name: string, source: string, writable = true, containers = 1): NodeService => ({
  name,
  containers,
  isolationLevels: ['sandbox', 'container'],
  spec: {
    command: [],
    image: 'app',
    mounts: [{ source, target: '/data', writable, project: name === 'blog' ? name : 'shop' }],
  },
});

function reasonFor(
  services: readonly NodeService[],
  {
    level = 'sandbox',
    others = [],
  }: { level?: IsolationLevel; others?: readonly NodeService[] } = {},
) {
  const locking = {
    project: 'shop',
    bindfsPaths: ['/nfs/a', '/nfs/ab', '/nfs/a/db', '/nfs/open', '/nfs'],
    unlocked: ['/nfs/open'],
  };
  // The check reads no other fields.
  const node = { name: 'nas', isolationLevels: new Set([level]) } as unknown as Candidate;
  return missingNoLocks(node, locking, services, others).at(-1)?.description ?? 'none';
}

const web = service('web', '/nfs/a');

test('nested paths, replicas and deployed services count as a second writer', () => {
  assert.match(reasonFor([web, service('db', '/nfs/a/db')]), /^web and db share it,/);
  assert.match(reasonFor([service('web', '/nfs/a', true, 2)]), /^the replicas of web/);
  assert.match(reasonFor([web], { others: [service('blog', '/nfs')] }), /^web and blog/);
});

test('a reader of the same project counts, whichever of the two is deployed', () => {
  const reader = service('backup', '/nfs/a', false);
  assert.match(reasonFor([web, reader]), /^web and backup/);
  assert.match(reasonFor([reader], { others: [web] }), /^web and backup/);
  assert.equal(reasonFor([service('job', '/srv')], { others: [web, reader] }), 'none');
});

test('no-locks for a directory does not extend to its parent', () => {
  assert.match(reasonFor([service('all', '/nfs', true, 2)]), /^the replicas of all/);
  assert.equal(reasonFor([service('all', '/nfs'), service('cache', '/nfs/open')]), 'none');
});

test('readers of other projects, siblings, local or unlocked paths, and the containers of an engine need no consent', () => {
  const second = service('job', '/nfs/a');
  for (const services of [
    [web, service('sibling', '/nfs/ab')],
    [web, { ...second, containers: 0 }],
    [service('pair', '/nfs/open', true, 2)],
    [service('one', '/srv'), service('two', '/srv')],
  ])
    assert.equal(reasonFor(services), 'none', services[1]?.name);
  assert.equal(reasonFor([web], { others: [service('blog', '/nfs', false)] }), 'none');
  assert.equal(reasonFor([web, second], { level: 'container' }), 'none');
  const inRunc = { ...web, isolationLevels: ['sandbox'] } as const;
  assert.match(reasonFor([inRunc, second], { level: 'container' }), /^web and job/);
});
