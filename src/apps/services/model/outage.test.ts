/** Tests the state of a service that is down, and the cause that its alert names. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TestCluster } from '../../../core/scheduler/testing/cluster.ts';
import { addReplica, serviceRecord } from '../testing.ts';
import { replicasOf, serviceCounts } from './replicas.ts';
import { stateOf } from './service.ts';

test('a service on an offline node is unreachable, and its outage names the node', () => {
  const cluster = new TestCluster();
  for (const id of ['a', 'b']) cluster.join(id);
  const web = serviceRecord({
    spec: { command: ['web'], lifetime: 'service', requirements: { node: 'name-a' } },
  });
  addReplica(cluster, web, 'one');
  cluster.disconnect('a');
  cluster.advanceWith(['b'], 60_000);
  const { view } = cluster.dispatcher;
  assert.equal(stateOf(web, replicasOf(view, web.id, { wallMs: 0 })).state, 'unreachable');
  assert.deepEqual(serviceCounts([web], view, 0)[0]?.outage, {
    cause: 'its node name-a is not online',
    offlineNodeId: 'a',
  });
});

test('an outage names the exit status, but neither output nor images', () => {
  const causeOf = (problem: string) => {
    const web = serviceRecord({ exits: [{ taskId: 'one', nodeId: 'a', slot: null, problem }] });
    return serviceCounts([web], new TestCluster().dispatcher.view, 0)[0]?.outage?.cause;
  };
  assert.equal(
    causeOf('the process exited with status 1: hunter2'),
    'the process exited with status 1',
  );
  assert.equal(causeOf('cannot pull private/image'), 'a replica has failed');
});
