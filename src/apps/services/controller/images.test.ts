/** Tests that a change waits for its images, with a node whose downloads the test ends. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { untilPrepared } from '../../../domain/changes/preparing.ts';
import { admitted } from '../../../domain/testing.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { serviceLimits } from '../limits.ts';
import { keptImagesOf } from '../model/kept-images.ts';
import { type ServiceRecord, withNewVersion } from '../model/service.ts';
import { Prefetches } from '../node/prefetches.ts';
import { serviceRecord } from '../testing.ts';
import { ServiceImages } from './images.ts';

const db = serviceRecord({ name: 'db', spec: { command: [], image: 'db:1' } });
const updated = (service: ServiceRecord, image: string, command: string[] = []) => ({
  ...withNewVersion(service, admitted({ command, image }), null),
  isProven: true,
});

function startCluster(state = 'running') {
  const clock = new ManualClock();
  const prefetches = new Prefetches(clock);
  const pulls: PromiseWithResolvers<void>[] = [];
  const pull = () => {
    const download = Promise.withResolvers<void>();
    pulls.push(download);
    return download.promise;
  };
  const stored = { db };
  const node = {
    id: 'n',
    name: 'nas',
    online: true,
    closedReason: null,
    isolationLevels: new Set(),
  };
  const dispatcher = {
    tasksInGroup: () => [{ record: { state, nodeId: 'n', spec: db.spec } }],
    node: () => node,
    nodesFor: () => [node],
    demandFor: () => ({ isolationLevels: ['sandbox'], role: 'admin' }),
    accountOf: () => 'ann',
  };
  // The stubs implement only the members that `ServiceImages` uses.
  const images = new ServiceImages({
    clock,
    queue: { dispatcher },
    services: { find: () => stored.db },
    imageRelay: { permit: () => 'permit' },
    links: {
      request: async (_id: string, _type: string, data: DataOf<'image_prepare'>) => ({
        progress: await prefetches.poll(data, pull),
      }),
    },
  } as never);
  return {
    pulls,
    stored,
    /** Returns the distinct lines that a client prints, as they arrive. */
    deploy(...names: readonly string[]): ReadonlySet<string> {
      const lines = new Set<string>();
      untilPrepared(
        () => images.require(names.map((name) => ({ service: updated(db, name) }))),
        (progress) => lines.add(progress),
      ).then(
        () => lines.add('applied'),
        (error: unknown) => lines.add(errorText(error)),
      );
      return lines;
    },
    async wait(seconds: number) {
      for (let second = 0; second < seconds; second++) {
        clock.advance(1000);
        await settle();
      }
    },
  };
}

test('a change waits for its slowest image, and fetches each image once', async () => {
  const cluster = startCluster();
  const lines = cluster.deploy('db:2', 'web:2');
  cluster.pulls[0]?.resolve();
  await cluster.wait(100);
  assert.deepEqual([...lines], ['nas: fetching web:2']);
  cluster.pulls[1]?.resolve();
  await cluster.wait(5);
  assert.deepEqual([lines.has('applied'), cluster.pulls.length], [true, 2]);
});

test('a failed download rejects the change, and the next request tries again', async () => {
  const cluster = startCluster();
  const lines = cluster.deploy('db:2');
  cluster.pulls[0]?.reject(new MusterError('NOT_FOUND', 'no such image'));
  await cluster.wait(1);
  assert.match([...lines].join(), /^nas cannot get the image of db: no such image/);
  cluster.deploy('db:2');
  assert.equal(cluster.pulls.length, 2);
});

test('a change does not wait if it keeps the image, or if nothing is running', async () => {
  for (const [state, image] of Object.entries({ running: 'db:1', pending: 'db:2' })) {
    const lines = startCluster(state).deploy(image);
    await settle();
    assert.deepEqual([...lines], ['applied']);
  }
});

test('a request is repeated if the service has changed during the download', async () => {
  const cluster = startCluster();
  const lines = cluster.deploy('db:2');
  cluster.stored.db = { ...db, replicas: 3 };
  cluster.pulls[0]?.resolve();
  await cluster.wait(1);
  assert.deepEqual([...lines], ['db has changed in the meantime', 'applied']);
});

test('downloads beyond the limit of an account wait for the others', async () => {
  const cluster = startCluster();
  const max = serviceLimits.imagePrefetchesMax;
  cluster.deploy(...Array.from({ length: max + 1 }, (_, at) => `app:${at}`));
  await cluster.wait(5);
  assert.equal(cluster.pulls.length, max);
  cluster.pulls[0]?.resolve();
  await cluster.wait(5);
  assert.equal(cluster.pulls.length, max + 1);
});

test('nodes keep the previous image, also after a later change that keeps the new one', () => {
  const service = updated(updated(updated(db, 'db:2'), 'db:3'), 'db:3', ['--verbose']);
  assert.deepEqual(
    keptImagesOf(service, 'ann').map(({ name }) => name),
    ['db:3', 'db:2'],
  );
});
