/** Tests of the lease of a source whose only witness is the only controller. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import type { FenceOf } from '../../../core/worker/model/fence.ts';
import { FrozenAttempts } from '../../../core/worker/model/frozen-attempts.ts';
import type { WriterGuard } from '../../../execution/volumes/model/jobs.ts';
import type { WriterLease } from '../model/writer-leases.ts';
import { writerLeasesModule } from './writer-leases.ts';

const lease: WriterLease = {
  id: 'data',
  source_id: 'source',
  is_source_online: true,
  witness_ids: ['main'],
  is_revoked: false,
  outlasts_witness: true,
  lease_ms: 30_000,
  services: ['db'],
  volumes: [],
};

test('a lease outlasts a controller that is shut down until gossip forgets it, but not its return', async () => {
  const clock = new ManualClock();
  let members = [{ node_id: 'main', name: 'main', status: 'left' }];
  let fenceOf: FenceOf = () => null;
  const module = writerLeasesModule(
    { clock, log: { warn() {} }, identity: { nodeId: 'source' } } as never,
    {
      leaseFile: { read: async () => ({ leases: [lease], open_ended: [] }), write: async () => {} },
      volumeJobs: { setGuards: async () => {} },
    },
    {
      gossip: { serf: null, views: () => members as never, responders: new Map() },
      frozen: new FrozenAttempts(),
      link: { generation: 1 },
      worker: () => ({
        running: () => [],
        replicas: () => [],
        find: () => undefined,
        setFences(next) {
          fenceOf = next;
        },
      }),
    },
  );
  const fenceAfterMinute = () => {
    for (let seconds = 0; seconds < 60; seconds++) clock.advance(1000);
    return fenceOf({ lifetime: 'service', name: 'db' } as never);
  };
  await module.start?.();
  module.acknowledged(0);
  await module.linkHandlers?.writer_leases?.({ leases: [lease] });
  assert.equal(fenceAfterMinute(), null);
  members = [];
  assert.equal(fenceAfterMinute(), null);
  module.acknowledged(clock.now());
  assert.equal(fenceAfterMinute(), 'expired');
});

/** A source that has just started, with one replica. */
async function startSource(setGuards: (guards: readonly WriterGuard[]) => Promise<void>) {
  const [clock, frozen] = [new ManualClock(), new FrozenAttempts()];
  const key = { taskId: 'replica', attempt: 1 };
  const attempt = { assignment: { ...key, spec: { lifetime: 'service', name: 'db' } } } as never;
  const module = writerLeasesModule(
    { clock, log: { warn() {}, error() {} }, identity: { nodeId: 'source' } } as never,
    {
      leaseFile: { read: async () => ({ leases: [lease], open_ended: [] }), write: async () => {} },
      volumeJobs: { setGuards },
    },
    {
      gossip: { serf: null, views: () => [], responders: new Map() },
      link: { generation: 1 },
      frozen,
      worker: () => ({
        running: () => [key],
        replicas: () => [],
        find: () => attempt,
        setFences() {},
      }),
    },
  );
  await module.start?.();
  const connect = async () => {
    module.acknowledged(clock.now());
    await module.linkHandlers?.writer_leases?.({ leases: [lease] });
  };
  const prepare = async () => await module.hook.prepare?.(attempt, {});
  return { key, connect, prepare };
}

test('a new daemon leaves the deadline of a guard until a renewal, and names a writer before its launch', async () => {
  let guards: readonly WriterGuard[] = [];
  const source = await startSource(async (next) => void (guards = next));
  await source.prepare();
  assert.deepEqual(guards, [{ id: 'data' }]);
  await source.connect();
  await source.prepare();
  assert.deepEqual(guards, [
    { id: 'data', renewal: { remainingMs: 33_000, attempts: [source.key] } },
  ]);
});

test('a writer is not launched without a guard', async () => {
  const source = await startSource(() => Promise.reject(new Error('the disk has failed')));
  await assert.rejects(source.connect());
  await assert.rejects(source.prepare(), /failed to guard/);
});
