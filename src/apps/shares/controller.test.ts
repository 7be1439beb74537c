/** Tests that a restarted controller keeps writers apart before their nodes have registered. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeInput } from '../../core/scheduler/node-input.ts';
import { lendingWith, TestCluster } from '../../core/scheduler/testing/cluster.ts';
import type { Write } from '../../platform/store/ports.ts';
import { rememberedSharesModule } from './controller.ts';

const rules = {
  directories: ['/mnt/nfs'],
  writable_directories: ['/mnt/nfs'],
  single_writer_directories: ['/mnt/nfs'],
  named_directories: { nfs: '/mnt/nfs' },
};
const sharing = { features: ['mounts', 'files'], lending: lendingWith(rules) };
const writing = (source: string) => ({ mounts: [{ source, target: '/data', writable: true }] });

test('a writer of a host path excludes the writers of its share after a restart', async () => {
  const cluster = new TestCluster();
  const writes: Write[] = [];
  const documents = async () => writes.filter((it) => it.kind === 'document.put');
  const moduleOf = () =>
    rememberedSharesModule({
      // The module only loads documents.
      store: { documents } as never,
      queue: () => ({
        dispatcher: cluster.dispatcher.view,
        track: (input: NodeInput) => cluster.handle(input),
      }),
    });
  const { reconciler } = moduleOf();
  const commit = () => {
    for (const step of reconciler.stepsForBatch?.(cluster.at, cluster.commit()) ?? []) {
      step.apply();
      writes.push(step.write);
    }
  };
  cluster.join('a', sharing);
  for (const directory of ['db', 'other']) {
    cluster.submit(writing(`/mnt/nfs/${directory}`));
    commit();
  }
  assert.equal(writes.length, 1, 'unchanged shares are stored once');
  cluster.join('b', sharing);
  const second = cluster.add(writing('nfs/db'));

  cluster.restart();
  await moduleOf().start?.();
  cluster.register('b', sharing);
  assert.equal(cluster.state(second), 'queued');
});
