/** Tests of the service reconciler during node failures, with the real dispatcher and a fake clock. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QueueSlotBudget, queueCapacityFor } from '../../../core/scheduler/active-tasks.ts';
import { defaultPolicy } from '../../../core/scheduler/placement/node-policy.ts';
import { TestCluster } from '../../../core/scheduler/testing/cluster.ts';
import { noChangedGroups } from '../../../core/tasks/controller/reconciler.ts';
import { newTask } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { admitted } from '../../../domain/testing.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { replicasOf } from '../model/replicas.ts';
import type { ServiceRecord } from '../model/service.ts';
import { Services } from './services.ts';

const groupId = '0123456789abcdef';
const stepMs = 500;
const features = ['volumes', 'ports'];

/** Runs one service on nodes that start and stop replicas without delay. */
class ServiceCluster {
  readonly cluster = new TestCluster();
  /** The nodes that send heartbeats and obey the controller. */
  readonly connected = new Set<string>();
  /** The nodes on which every replica exits at once. */
  readonly broken = new Set<string>();
  readonly started: string[] = [];
  readonly stopped: string[] = [];
  readonly #store = createMemoryStore();
  #services: Services | null = null;

  static async start(nodes: readonly string[], replicas: number, spec: Partial<TaskSpec> = {}) {
    const created = new ServiceCluster();
    const body: ServiceRecord = {
      id: groupId,
      name: 'web',
      owner: 'local',
      ownerId: 'local/0',
      createdAt: 0,
      spec: admitted({ command: ['web'], lifetime: 'service', ...spec }),
      generation: 1,
      lastGeneration: 1,
      replicas,
      isStopped: false,
      isProven: true,
      earlier: [],
      failure: null,
    };
    await created.#store.open();
    await created.#store.commit([
      { kind: 'document.put', collection: 'services', id: 'web', body },
    ]);
    for (const node of nodes) created.join(node);
    await created.startReconciler();
    created.run(60_000);
    return created;
  }

  async startReconciler(): Promise<void> {
    this.#services = new Services({
      store: this.#store,
      clock: { ...createSystemClock(), now: () => this.cluster.nowMs },
      random: createSystemRandom(),
      wake() {},
      addressOf: () => undefined,
      publishRoutes() {},
      mayCreateVolumes: () => true,
    });
    await this.#services.start();
  }

  /** Turns on `--auth` in the store, and starts a reconciler that reads it. */
  async requireSignIn(): Promise<void> {
    // `start` stored this record.
    const stored = (await this.#store.document('services', 'web')) as ServiceRecord;
    const body = { ...stored, gateway: { ...defaultGatewaySettings, auth: {} } };
    await this.#store.commit([{ kind: 'document.put', collection: 'services', id: 'web', body }]);
    await this.startReconciler();
  }

  join(node: string): void {
    this.cluster.join(node, { features });
    this.connected.add(node);
  }

  /** Registers a node again, with all attempts that the store has for it. */
  reconnect(node: string): void {
    const attempts = [...this.cluster.stored.values()]
      .filter(({ nodeId, state }) => nodeId === node && state === 'running')
      .map(({ id, attempt }) => ({ task_id: id, attempt, state: 'running' as const }));
    this.cluster.register(node, { features, attempts });
    this.connected.add(node);
  }

  /** Silences a node right after a heartbeat. Gossip reports the failure six seconds later. */
  cut(node: string, verdict: 'failed' | 'unsure' = 'failed'): void {
    this.cluster.heartbeat(node);
    this.connected.delete(node);
    this.run(6000);
    this.cluster.handle({ type: 'gossip', verdicts: new Map([[node, verdict]]) });
  }

  /** The nodes of the ready replicas, such as `aab`. */
  get ready(): string {
    const members = replicasOf(this.cluster.dispatcher.view, groupId, this.cluster.at);
    return members
      .flatMap(({ isReady, slot }) => (isReady ? [slot ?? ''] : []))
      .sort()
      .join('');
  }

  run(ms: number, afterEachStep = () => {}): void {
    const { cluster } = this;
    for (let left = ms; left > 0; left -= stepMs) {
      cluster.advance(stepMs);
      for (const node of this.connected) cluster.heartbeat(node);
      this.#reconcile();
      for (const { record } of cluster.dispatcher.view.tasksInGroup(groupId)) {
        if (!this.connected.has(record.nodeId ?? '')) continue;
        if (record.cancelReason !== null) cluster.end(record.id, 'cancelled');
        else if (record.state !== 'assigned') continue;
        else if (this.broken.has(record.nodeId ?? '')) cluster.end(record.id, 'failed');
        else cluster.start(record.id);
      }
      afterEachStep();
    }
  }

  #reconcile(): void {
    const { cluster } = this;
    const { at } = cluster;
    const { view } = cluster.dispatcher;
    const events = cluster.events.splice(0);
    const changedGroups = noChangedGroups();
    if (events.some(({ type }) => type === 'group_changed')) changedGroups.service.add(groupId);
    const { start = [], stop = [] } =
      this.#services?.reconcile(at, view, {
        haveNodesChanged: events.some(({ type }) => type === 'node_changed'),
        changedGroups,
        slotBudget: new QueueSlotBudget(view, queueCapacityFor(Number.POSITIVE_INFINITY)),
      }) ?? {};
    for (const replica of stop) {
      this.stopped.push(replica.taskId);
      cluster.handle({ type: 'cancel', ...replica });
    }
    for (const replica of start) {
      const id = `r${this.started.length + 1}`;
      this.started.push(id);
      const task = newTask({
        ...replica,
        id,
        ownerId: 'local/0',
        priority: 2,
        createdAt: at.wallMs,
      });
      cluster.handle({ type: 'submit', tasks: [task] });
    }
    cluster.commit();
  }
}

test('a replica on a machine that loses power is replaced within 10 s', async () => {
  for (const nodes of [
    ['a', 'b'],
    ['a', 'b', 'c'],
  ]) {
    const service = await ServiceCluster.start(nodes, nodes.length);
    service.cut('b', nodes.length === 2 ? 'unsure' : 'failed');
    service.run(4000);
    assert.match(service.ready, nodes.length === 2 ? /^aa$/ : /^a[ac]c$/);
    service.run(600_000);
    assert.deepEqual([service.started.length, service.stopped], [nodes.length + 1, ['r2']]);
  }
});

test('when a partitioned node returns, its replica stays and the substitute gets SIGTERM', async () => {
  const service = await ServiceCluster.start(['a', 'b'], 2);
  service.cut('b');
  service.run(4000);
  service.cluster.sent();
  service.connected.add('b');
  service.run(2000, () => assert.equal(service.ready, 'ab'));
  const cancels = service.cluster.sent().filter((line) => line.includes('SIG'));
  assert.deepEqual(cancels, ['a: SIGTERM r3/1']);
});

test('a new controller replaces absent replicas within 10 s, and keeps those that report late', async () => {
  const service = await ServiceCluster.start(['a', 'b', 'c'], 3);
  service.connected.clear();
  service.cluster.restart();
  await service.startReconciler();
  service.reconnect('a');
  service.cluster.handle({ type: 'gossip', verdicts: new Map([['c', 'alive']]) });
  service.run(3000);
  service.reconnect('c');
  service.run(7000);
  assert.match(service.ready, /^a[ac]c$/);
  service.run(25_000);
  service.reconnect('b');
  service.run(1000);
  assert.deepEqual([service.ready, service.stopped], ['abc', ['r4']]);
});

test('a replica with a volume is not ready while its node is absent, and is never replaced', async () => {
  const service = await ServiceCluster.start(['a', 'b'], 1, { volumes: { data: '/data' } });
  service.cut('a');
  service.run(600_000);
  assert.equal(service.ready, '');
  service.reconnect('a');
  service.run(1000);
  assert.deepEqual([service.ready, service.started, service.cluster.attempts], ['a', ['r1'], []]);
});

test('replicas spread out one at a time, without dropping below the desired count', async () => {
  const service = await ServiceCluster.start(['a'], 5);
  service.join('b');
  service.join('c');
  service.run(9000);
  assert.equal(service.ready, 'aaaaa');
  service.run(600_000, () => {
    assert.ok(service.ready.length >= 5);
    assert.ok(service.cluster.dispatcher.view.tasksInGroup(groupId).length <= 6);
  });
  assert.match(service.ready, /^aab[bc]c$/);
  assert.equal(service.stopped.length, 3);
});

test('replicas that have a volume or are packed do not move', async () => {
  for (const spec of [{ volumes: { data: '/data' } }, { placement: 'pack' }] as const) {
    const service = await ServiceCluster.start(['a'], 2, spec);
    service.join('b');
    service.run(120_000);
    assert.deepEqual([service.started, service.stopped], [['r1', 'r2'], []]);
  }
});

test('a move to a node where the replica fails is abandoned, and retried with a backoff', async () => {
  const service = await ServiceCluster.start(['a'], 2);
  service.broken.add('b');
  service.join('b');
  service.run(300_000, () => assert.equal(service.ready, 'aa'));
  assert.deepEqual(service.stopped, ['r3', 'r4', 'r5']);
});

test('a node that keeps failing must stay online for longer before replicas move to it', async () => {
  const service = await ServiceCluster.start(['a', 'b'], 2);
  const readyAfterReturn = [1, 2, 3].map(() => {
    service.cut('b');
    service.run(60_000);
    service.cluster.handle({ type: 'gossip', verdicts: new Map() });
    service.reconnect('b');
    service.run(30_000);
    return service.ready;
  });
  assert.deepEqual(readyAfterReturn, ['ab', 'ab', 'aa']);
});

for (const [when, hasOwnNetwork, stopped] of [
  ['keeps a replica that has its own network', true, []],
  ['stops a replica whose network is not reported', undefined, ['r1']],
  ['stops a replica that started before its node could isolate it', false, ['r1']],
] as const) {
  test(`a service that requires a sign-in ${when}`, async () => {
    const service = await ServiceCluster.start(['a'], 1, { ports: { http: {} } });
    const readiness = {
      is_ready: true,
      ports: { http: 20_000 },
      ...(hasOwnNetwork !== undefined && { has_own_network: hasOwnNetwork }),
    };
    const policy = {
      ...defaultPolicy,
      host_network: 'everyone' as const,
      network_features: ['ports' as const],
    };
    service.cluster.register('a', { features, policy });
    service.run(1000);
    const attempts = [{ task_id: 'r1', attempt: 1, state: 'running' as const, readiness }];
    service.cluster.register('a', { features, policy, attempts });
    service.run(10_000);
    assert.equal(service.ready, 'a');
    await service.requireSignIn();
    service.run(1000);
    assert.deepEqual(service.stopped, stopped);
  });
}
