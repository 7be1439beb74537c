/** Tests of the choice of idle services to evict, on nodes of a real dispatcher with 8 GiB per GPU. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord, TestCluster } from '../../../core/scheduler/testing/cluster.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { addReplica, serviceRecord } from '../testing.ts';
import { chooseEvictions, evictableBy, planEvictions } from './gpu-eviction.ts';

/** 0 GiB requests a whole GPU. */
const specOf = (gibibytes: number): TaskSpec => ({
  command: ['true'],
  resources: { gpus: 1, ...(gibibytes > 0 && { gpu_memory_bytes: gibibytes * 2 ** 30 }) },
});

/** Starts the replicas in order, each as `[name, GiB, time of last use]`, and returns the victims' names. */
function evicted(
  gpus: readonly number[],
  replicas: readonly [string, number, number | null][],
  gibibytes: number,
) {
  const cluster = new TestCluster();
  for (const [index, count] of gpus.entries())
    cluster.join(`node${index}`, { gpus: count, cpus: 16 });
  const { dispatcher } = cluster;
  const evictable = replicas.flatMap(([taskId, size, usedAtMs]) => {
    cluster.handle({ type: 'submit', tasks: [newRecord(taskId, specOf(size))] });
    cluster.commit();
    const nodeId = dispatcher.view.task(taskId)?.nodeId;
    assert.ok(nodeId, `${taskId} is placed`);
    const demand = dispatcher.view.demandFor(specOf(size), 'local');
    const ids = { id: taskId, serviceId: taskId, account: 'local', nodeId };
    return usedAtMs === null ? [] : { ...ids, demand, usedAtMs };
  });
  const demand = dispatcher.view.demandFor(specOf(gibibytes), 'local');
  return chooseEvictions(demand, [...dispatcher.view.nodes()], evictable).map(({ id }) => id);
}

test('the least recently used replicas go first, and no more than necessary', () => {
  const replicas: [string, number, number][] = [
    ['a', 3, 20],
    ['b', 3, 10],
    ['c', 2, 30],
  ];
  assert.deepEqual(evicted([1], replicas, 3), ['b']);
  assert.deepEqual(evicted([1], replicas, 5), ['b', 'a']);
  assert.deepEqual(evicted([1], replicas, 0), ['b', 'a', 'c']);
});

test('the node with the least recently used replica is chosen', () => {
  assert.deepEqual(
    evicted(
      [1, 1],
      [
        ['a', 0, 20],
        ['b', 0, 10],
      ],
      0,
    ),
    ['b'],
  );
});

test('a replica is spared if a busy one keeps its GPU occupied anyway', () => {
  assert.deepEqual(
    evicted(
      [2],
      [
        ['busy', 4, null],
        ['a', 4, 10],
        ['b', 8, 20],
      ],
      6,
    ),
    ['b'],
  );
});

test('nothing is evicted if the replica fits already, or would still not fit', () => {
  assert.deepEqual(evicted([1], [['a', 3, 10]], 5), []);
  assert.deepEqual(
    evicted(
      [1],
      [
        ['busy', 4, null],
        ['a', 4, 10],
      ],
      6,
    ),
    [],
  );
});

test('an account that has reached its quota evicts only its own replicas', () => {
  const cluster = new TestCluster();
  cluster.join('node', { gpus: 1, cpus: 16 });
  cluster.add(specOf(0));
  const group = { kind: 'service', id: 'service', generation: 0 } as const;
  cluster.handle({ type: 'submit', tasks: [{ ...newRecord('waiting', specOf(0)), group }] });
  cluster.commit();
  const [waiting] = cluster.dispatcher.view.tasksInGroup(group.id);
  assert.ok(waiting);
  const { account, demand } = waiting;
  const idle = [account, 'other'].map((id) => {
    return { id, serviceId: id, account: id, nodeId: 'node', demand, usedAtMs: 0 };
  });
  const victims = () =>
    evictableBy(waiting, group.id, cluster.dispatcher.view, idle).map(({ id }) => id);
  assert.deepEqual(victims(), [account, 'other']);
  const limits = new Map([[account, { name: 'ann', weight: 1, maxRunning: null, maxGpus: 1 }]]);
  cluster.handle({ type: 'limits', limits });
  assert.deepEqual(victims(), [account]);
});

test('a service is evicted for a waiting replica only if it can sleep and has no recent request', () => {
  const plan = (idleMs: number | null, usedAtMs: number | null) => {
    const cluster = new TestCluster();
    cluster.join('node', { gpus: 1, cpus: 16 });
    const gateway = { ...defaultGatewaySettings, idle_ms: idleMs };
    const services = ['holder', 'waiter'].map((name) =>
      serviceRecord({ name, spec: specOf(0), gateway }),
    );
    for (const service of services) addReplica(cluster, service, service.name);
    return planEvictions(services, cluster.dispatcher.view, () => usedAtMs, 20_000);
  };
  assert.deepEqual(plan(60_000, 0), { waiting: ['waiter'], evicted: ['holder'] });
  assert.deepEqual(plan(60_000, 19_000), { waiting: ['waiter'], evicted: [] });
  assert.deepEqual(plan(60_000, null), { waiting: ['waiter'], evicted: [] });
  assert.deepEqual(plan(null, 0), { waiting: [], evicted: [] });
});
