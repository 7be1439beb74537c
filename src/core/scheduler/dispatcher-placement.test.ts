/**
 * Tests of queue order, resource accounting, node reservations and account limits in the
 * dispatcher.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import type { AccountLimits } from '../../domain/roles.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskGroup } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { makeTaskId } from '../../lib/ids.ts';
import { Dispatcher } from './dispatcher.ts';
import { remedies } from './placement/remedy.ts';
import { rules as placementRules } from './placement/rules.ts';
import { parseNodeSelector } from './placement/selector.ts';
import { VolumeLocations } from './placement/volume-locations.ts';
import { lendingWith, newRecord, registration, TestCluster, testGpu } from './testing/cluster.ts';

const mib = 2 ** 20;

test('the queue is served by priority, then by age', () => {
  const cluster = new TestCluster();
  const low = cluster.add({ priority: 'low' });
  const first = cluster.add();
  const second = cluster.add();
  const urgent = cluster.add({ priority: 'urgent' });
  cluster.join('a', { cpus: 1 });
  const order: string[] = [];
  for (let i = 0; i < 4; i++) {
    const [running] = [...cluster.stored.values()].filter(({ state }) => state === 'assigned');
    order.push(running?.id ?? '');
    cluster.end(running?.id ?? '');
  }
  assert.deepEqual(order, [urgent, first, second, low]);
});

test('a full cluster queues, and the next task starts when one ends', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const ids = Array.from({ length: 3 }, () => cluster.add());
  assert.deepEqual(
    ids.map((id) => cluster.state(id)),
    ['assigned', 'assigned', 'queued'],
  );
  assert.equal(cluster.reserved('a'), 2000);
  cluster.end(ids[0] ?? '', 'failed');
  assert.deepEqual(
    ids.map((id) => cluster.state(id)),
    ['failed', 'assigned', 'assigned'],
  );
});

test('a drained node keeps its tasks and gets no new ones until the drain is lifted', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const running = cluster.add();
  cluster.drain('a', true);
  const waiting = cluster.add();
  assert.deepEqual([cluster.state(running), cluster.state(waiting)], ['assigned', 'queued']);
  cluster.end(running);
  assert.deepEqual([cluster.state(running), cluster.state(waiting)], ['completed', 'queued']);
  cluster.drain('a', false);
  cluster.commit();
  assert.equal(cluster.state(waiting), 'assigned');
});

test('a disconnected node gets no new tasks', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.disconnect('a');
  assert.equal(cluster.state(cluster.add()), 'queued');
});

test('a task that waits for disk space starts when its node has more', () => {
  const cluster = new TestCluster();
  cluster.join('a', { diskBytes: 100 * mib });
  const id = cluster.add({ resources: { disk_bytes: 200 * mib } });
  cluster.heartbeat('a', 'online', 150 * mib);
  assert.equal(cluster.state(id), 'queued');
  cluster.heartbeat('a', 'online', 200 * mib);
  assert.equal(cluster.state(id), 'assigned');
});

test('a task waits while other programs use the memory that it needs', () => {
  const cluster = new TestCluster();
  cluster.join('a', { memoryBytes: 1000 * mib });
  const measured = (freeMib: number, used: Readonly<Record<string, number>> = {}) => {
    const attempts = Object.entries(used).map(([task_id, usedMib]) => {
      return { task_id, attempt: 1, memory_bytes: usedMib * mib };
    });
    const system_metrics = { memory_available_bytes: freeMib * mib };
    cluster.receiveFrom('a', { message_type: 'metrics', data: { system_metrics, attempts } });
  };
  const add = (memoryMib: number) => cluster.add({ resources: { memory_bytes: memoryMib * mib } });
  measured(500);
  const first = add(300);
  assert.equal(cluster.state(first), 'assigned');
  const second = add(300);
  assert.equal(cluster.state(second), 'queued', 'the first has not used its share yet');
  // The first task now uses 200 of its 300 MiB, and another program has exited.
  measured(350, { [first]: 200 });
  assert.equal(cluster.state(second), 'queued');
  measured(400, { [first]: 200 });
  assert.equal(cluster.state(second), 'assigned');
});

test('the memory of an ended task is free before the next measurement', () => {
  const cluster = new TestCluster();
  cluster.join('a', { memoryBytes: 1000 * mib });
  const id = cluster.add({ resources: { memory_bytes: 800 * mib } });
  const attempts = [{ task_id: id, attempt: 1, memory_bytes: 800 * mib }];
  const system_metrics = { memory_available_bytes: 100 * mib };
  cluster.receiveFrom('a', { message_type: 'metrics', data: { system_metrics, attempts } });
  const next = cluster.add({ resources: { memory_bytes: 800 * mib } });
  assert.equal(cluster.state(next), 'queued');
  cluster.end(id);
  assert.equal(cluster.state(next), 'assigned');
});

test('a node with a full disk gets no tasks until space is freed', () => {
  const cluster = new TestCluster();
  cluster.join('a', { diskBytes: 100 * mib });
  cluster.heartbeat('a', 'online', 0);
  const id = cluster.add();
  assert.equal(cluster.state(id), 'queued');
  const { summary } = cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'] });
  assert.match(summary, /^name-a: needs \d+ MiB of disk, 0 MiB were free$/);
  cluster.heartbeat('a', 'online', taskLimits.diskFreeBytesMin);
  assert.equal(cluster.state(id), 'assigned');
});

test('a task that no node could ever run is rejected with the reasons', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const refuse = (spec: object) =>
    cluster.dispatcher.view.explainUnsatisfiable({ command: ['x'], ...spec }, 'local');
  assert.equal(refuse({}), null);
  assert.equal(refuse({ resources: { cpus: 4 } }), null);
  assert.match(refuse({ resources: { cpus: 5 } })?.summary ?? '', /^name-a: needs 5 CPUs, /);
  assert.equal(refuse({ requirements: { tags: ['gpu'] } })?.nodes.length, 1);
});

test('a rejection has the remedy for the node that the task selects', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.join('b');
  const spec = { command: ['x'], requirements: { node: 'name-b', tags: ['fast'] } };
  assert.match(
    cluster.dispatcher.view.explainUnsatisfiable(spec, 'local')?.remedy ?? '',
    /tags on name-b$/,
  );
});

test('every permanent rule has a remedy', () => {
  assert.deepEqual(
    Object.keys(remedies),
    placementRules.filter((rule) => rule.isPermanent).map(({ name }) => name),
  );
});

test('no task is rejected while an unregistered node might fit it', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.handle({ type: 'enrolled', node: { id: 'b', name: 'b', draining: false } });
  assert.equal(
    cluster.dispatcher.view.explainUnsatisfiable(
      { command: ['x'], resources: { cpus: 99 } },
      'local',
    ),
    null,
  );
});

test('a task is rejected with a reason if the cluster has no worker', () => {
  const { dispatcher } = new TestCluster();
  assert.equal(
    dispatcher.view.explainUnsatisfiable({ command: ['x'] }, 'local')?.summary,
    'the cluster has no worker yet',
  );
});

test('a waiting task is explained node by node', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 1 });
  cluster.join('b', { cpus: 8 });
  cluster.drain('b', true);
  cluster.add();
  const why = cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'] });
  assert.deepEqual(
    why.nodes.map(({ node, rules }) => [node, rules.find(({ pass }) => !pass)?.rule]),
    [
      ['name-a', 'cpus'],
      ['name-b', 'drain'],
    ],
  );
});

test('the wait summary covers only the nodes that could run the task', () => {
  const cluster = new TestCluster();
  for (const node of ['a', 'b', 'c']) cluster.join(node, { diskBytes: 100 * mib });
  cluster.drain('b', true);
  const why = (spec: object) =>
    cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'], ...spec }).summary;
  assert.equal(why({ requirements: { node: 'name-b' } }), 'name-b is being drained');
  assert.match(
    why({ requirements: { node: 'name-a' }, resources: { disk_bytes: 200 * mib } }),
    /^name-a: needs 200 MiB of disk, 100 MiB were free$/,
  );
  assert.match(
    why({ requirements: { tags: ['x'] } }),
    /^name-a, name-b, name-c: the node has no tag x$/,
  );
});

test('a node whose hardware shrank keeps its tasks and gets no more until they fit', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 4 });
  const ids = Array.from({ length: 4 }, () => cluster.add());
  const attempts = ids.map((id) => ({ task_id: id, attempt: 1, state: 'running' }) as const);
  cluster.register('a', { cpus: 2, attempts });
  const next = cluster.add();
  for (const id of ids.slice(0, 3)) {
    assert.equal(cluster.state(next), 'queued');
    cluster.end(id);
  }
  assert.equal(cluster.state(next), 'assigned');
});

test('a task that needs a whole node is not starved by small tasks', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  cluster.join('b', { cpus: 2 });
  const small = Array.from({ length: 4 }, () => cluster.add());
  const large = cluster.add({ resources: { cpus: 2 } });
  const later = Array.from({ length: 20 }, () => cluster.add());
  let ended = 0;
  for (const id of [...small, ...later]) {
    if (cluster.state(large) === 'assigned') break;
    if (cluster.state(id) !== 'assigned') continue;
    cluster.end(id);
    ended += 1;
  }
  assert.equal(cluster.state(large), 'assigned');
  assert.ok(ended < 10, `after ${ended} small ones`);
  const [running] = later.filter((id) => cluster.state(id) === 'assigned');
  assert.ok(running, 'the other node continues to run small tasks');
});

test('short tasks backfill a reserved node, and no reservation waits for a service', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 3 });
  const long = cluster.add({ timeout_ms: 60_000 });
  const short = cluster.add({ timeout_ms: 5000 });
  const large = cluster.add({ resources: { cpus: 3 } });
  const quick = cluster.add({ timeout_ms: 1000 });
  const slow = cluster.add({ timeout_ms: 120_000 });
  assert.deepEqual(
    [long, short, large, quick, slow].map((id) => cluster.state(id)),
    ['assigned', 'assigned', 'queued', 'assigned', 'queued'],
  );
  for (const id of [long, short, quick]) cluster.end(id);
  assert.deepEqual([cluster.state(large), cluster.state(slow)], ['assigned', 'queued']);

  const other = new TestCluster();
  other.join('a', { cpus: 2 });
  other.add({ lifetime: 'service', resources: { cpus: 1 } });
  assert.equal(other.state(other.add({ resources: { cpus: 2 } })), 'queued');
  assert.equal(
    other.state(other.add()),
    'assigned',
    'the service never ends, so the node is not reserved',
  );
});

test('a reservation is released when its task is placed elsewhere or cancelled', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  cluster.add();
  const large = cluster.add({ resources: { cpus: 2 } });
  const small = cluster.add();
  assert.equal(cluster.state(small), 'queued');
  cluster.join('b', { cpus: 2 });
  assert.deepEqual([cluster.state(large), cluster.state(small)], ['assigned', 'assigned']);

  const other = new TestCluster();
  other.join('a', { cpus: 2 });
  other.add();
  const unwanted = other.add({ resources: { cpus: 2 } });
  const waiting = other.add();
  other.handle({ type: 'cancel', taskId: unwanted, reason: 'not needed' });
  other.commit();
  assert.equal(other.state(waiting), 'assigned');
});

test('a retried task can use a reservation held by a later task with the same demand', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const first = cluster.add({ resources: { cpus: 2 }, max_retries: 1, retry_delay_ms: 1000 });
  const second = cluster.add({ resources: { cpus: 2 } });
  cluster.end(first, 'failed');
  assert.equal(cluster.state(second), 'assigned');
  const third = cluster.add({ resources: { cpus: 2 } });
  cluster.advance(2000);
  cluster.end(second);
  cluster.end(first);
  assert.equal(cluster.state(third), 'assigned');
});

/** Submits and commits a task for the given owner. */
function submitOf(
  cluster: TestCluster,
  owner: string,
  spec: Partial<TaskSpec> = {},
  group: TaskGroup | null = null,
): string {
  const id = makeTaskId(cluster.at.wallMs, cluster.stored.size, 1);
  cluster.handle({ type: 'submit', tasks: [{ ...newRecord(id, spec), owner, group }] });
  cluster.commit();
  return id;
}

function grant(name: string, of: Partial<AccountLimits>) {
  const granted = new Map([[name, { name, weight: 1, maxRunning: null, ...of }]]);
  return { type: 'limits', limits: granted } as const;
}

test('an account with twice the weight gets twice as much', () => {
  const cluster = new TestCluster();
  cluster.handle(grant('ann', { weight: 2 }));
  const ofBob = Array.from({ length: 6 }, () => submitOf(cluster, 'bob'));
  const ofAnn = Array.from({ length: 6 }, () => submitOf(cluster, 'ann'));
  cluster.join('a', { cpus: 6 });
  const placed = (ids: readonly string[]) =>
    ids.filter((id) => cluster.state(id) === 'assigned').length;
  assert.deepEqual([placed(ofAnn), placed(ofBob)], [4, 2]);
});

test('fair shares use the current lent capacity and GPU count', () => {
  const gib = 2 ** 30;
  /** Submits one task each for ann and bob, and returns the owners whose task was placed. */
  const firstOfTwo = (cluster: TestCluster) => {
    const tasks = ['ann', 'bob'].map((owner, at) => {
      return { ...newRecord(makeTaskId(cluster.at.wallMs, 100 + at, 1)), owner };
    });
    cluster.handle({ type: 'submit', tasks });
    cluster.commit();
    return tasks.filter(({ id }) => cluster.state(id) === 'assigned').map(({ owner }) => owner);
  };
  const lent = new TestCluster();
  lent.join('a', { cpus: 4, memoryBytes: 8 * gib });
  submitOf(lent, 'ann', { resources: { cpus: 1, memory_bytes: 3 * gib } });
  submitOf(lent, 'bob', { resources: { cpus: 2 } });
  const open = { is_open: true, reasons: [], next_change_at: null, rules: unrestrictedLending };
  const data = { ...open, cpus: 4, memory_bytes: 4 * gib };
  lent.receiveFrom('a', { message_type: 'lending', data });
  assert.deepEqual(firstOfTwo(lent), ['bob'], 'ann holds most of the lent memory');

  const found = new TestCluster();
  found.join('a', { cpus: 4, gpus: 1 });
  submitOf(found, 'ann', { resources: { cpus: 2 } });
  submitOf(found, 'bob', { resources: { cpus: 1, gpus: 1 } });
  const gpus = [0, 1, 2, 3].map((id) => testGpu(id));
  found.receiveFrom('a', { message_type: 'metrics', data: { system_metrics: {}, gpus } });
  assert.deepEqual(firstOfTwo(found), ['bob'], 'bob holds only one of four GPUs');
});

test('maxRunning limits an account, and its waiting tasks do not block others', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 4 });
  cluster.handle(grant('ann', { maxRunning: 2 }));
  const first = submitOf(cluster, 'ann', { timeout_ms: 60_000 });
  submitOf(cluster, 'bob', { timeout_ms: 60_000 });
  const large = submitOf(cluster, 'ann', { resources: { cpus: 3 } });
  const second = submitOf(cluster, 'ann', { timeout_ms: 1 });
  const third = submitOf(cluster, 'ann');
  const ofBob = submitOf(cluster, 'bob');
  const states = () => [large, second, third, ofBob].map((id) => cluster.state(id));
  assert.deepEqual(states(), ['queued', 'assigned', 'queued', 'assigned']);
  const why = cluster.dispatcher.view.explain(
    cluster.at.wallMs,
    { command: ['x'] },
    { owner: 'ann' },
  );
  assert.match(
    why.summary,
    /^ann has reached the limit of 2 running tasks: this task starts when other work of the account ends/,
  );
  assert.equal(why.nodes[0]?.rules[0]?.rule, 'account');
  assert.equal(
    cluster.dispatcher.view.plan(cluster.at.wallMs, { command: ['x'] }, 'ann').node,
    null,
  );
  cluster.handle({ type: 'limits', limits: new Map() });
  cluster.end(first);
  assert.equal(cluster.state(large), 'queued');
  cluster.cancel(large);
  assert.equal(cluster.state(third), 'assigned');
});

test('replicas are spread across nodes by default, and array elements only on request', () => {
  const nodesOf = (placement: TaskSpec['placement'], isReplica = false) => {
    const cluster = new TestCluster();
    cluster.join('a', { cpus: 16 });
    for (const id of ['b', 'c']) cluster.join(id, { cpus: 4 });
    const spec = placement === undefined ? {} : { placement };
    const ids = [0, 1, 2].map((index) => {
      const group: TaskGroup = isReplica
        ? { kind: 'service', id: 'web', generation: 0 }
        : { kind: 'array', id: 'g1', generation: 0, index };
      return submitOf(cluster, 'ann', spec, group);
    });
    return ids.map((id) => cluster.task(id).nodeId).join('');
  };
  assert.equal(nodesOf(undefined), 'aaa');
  assert.equal(nodesOf('spread'), 'abc');
  assert.equal(nodesOf('pack'), 'bbb');
  assert.equal(nodesOf(undefined, true), 'abc');
  assert.equal(nodesOf('pack', true), 'bbb');
});

test('a task that was too young for a reservation gets one after waiting', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const first = cluster.add();
  const second = cluster.add();
  const large = makeTaskId(cluster.at.wallMs, 1, 2);
  const record = newRecord(large, { resources: { cpus: 2 } });
  cluster.handle({ type: 'submit', tasks: [{ ...record, createdAt: cluster.at.wallMs }] });
  cluster.commit();
  cluster.advanceWith(['a'], 60_000);
  const small = cluster.add();
  cluster.end(first);
  assert.equal(cluster.state(small), 'queued');
  cluster.end(second);
  assert.equal(cluster.state(large), 'assigned');
});

test('a task blocked by its account limit starts when the account drops below it, on any node', () => {
  const cluster = new TestCluster();
  for (const id of ['a', 'b']) cluster.join(id, { cpus: 1 });
  cluster.handle(grant('ann', { maxRunning: 1 }));
  const first = submitOf(cluster, 'ann', { requirements: { node: 'a' } });
  const second = submitOf(cluster, 'ann', { requirements: { node: 'b' } });
  cluster.commit();
  assert.equal(cluster.state(second), 'queued');
  cluster.end(first);
  assert.equal(cluster.state(second), 'assigned');
});

test('a task is placed elsewhere when its volume is deleted, without any node changing', () => {
  const cluster = new TestCluster();
  const volumes = new VolumeLocations();
  cluster.dispatcher = new Dispatcher(defaultTiming, volumes);
  for (const nodeId of ['a', 'b']) {
    cluster.handle({ type: 'enrolled', node: { id: nodeId, name: nodeId, draining: false } });
    const data = { ...registration({ cpus: 1 }), features: ['volumes'] };
    cluster.handle({ type: 'register', nodeId, session: 1, data });
  }
  cluster.add({ requirements: { node: 'a' } });
  volumes.put('data', 'a');
  const id = cluster.add({ volumes: { data: '/data' } });
  cluster.commit();
  assert.equal(cluster.state(id), 'queued');
  volumes.delete('data');
  cluster.add({ resources: { cpus: 9 } });
  assert.equal(cluster.state(id), 'assigned');
});

test('a locked host path holds off its writers on every node, until it is unlocked', () => {
  const cluster = new TestCluster();
  const volumes = new VolumeLocations();
  cluster.dispatcher = new Dispatcher(defaultTiming, volumes);
  const features = ['mounts', 'files', 'remote_mounts'];
  const lending = lendingWith({
    directories: ['/srv'],
    writable_directories: ['/srv'],
    open_directories: ['/srv'],
    named_directories: { lab: '/srv' },
    served_directories: { '/srv': {} },
  });
  cluster.join('a', { features, lending });
  cluster.join('b', { features });
  const add = (node: string, source: string, writable = true) =>
    cluster.add({
      mounts: [{ source, target: '/data', writable }],
      requirements: { node: `name-${node}` },
    });
  volumes.pathLocks.add({ nodeId: 'a', source: '/srv/shop' });
  const held = [add('a', '/srv/shop/uploads'), add('b', 'lab')];
  for (const id of [add('a', 'lab/shop', false), add('b', 'lab/other')])
    assert.equal(cluster.state(id), 'assigned');
  for (const id of held) assert.equal(cluster.state(id), 'queued');
  volumes.pathLocks.clear();
  cluster.handle({ type: 'volumes' });
  cluster.commit();
  for (const id of held) assert.equal(cluster.state(id), 'assigned');
});

test('the wait summary names each holder of the missing resource once, largest first', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2, memoryBytes: 8 * 2 ** 30 });
  const why = (resources: object) =>
    cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'], resources }).summary;
  cluster.start(cluster.add({ name: 'db', resources: { cpus: 0, memory_bytes: 4 * 2 ** 30 } }));
  for (const name of ['sweep', 'sweep']) cluster.start(cluster.add({ name }));
  assert.match(why({ cpus: 1 }), /held by 2 tasks of sweep \(\S+\)$/);
  assert.match(why({ cpus: 0, memory_bytes: 6 * 2 ** 30 }), /held by db /);
});

test('the wait summary names an earlier job array whose waiting tasks start first', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 1 });
  const why = (more: object = {}) =>
    cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'], ...more }, { owner })
      .summary;
  const { owner } = cluster.task(cluster.addArray(3, { name: 'sweep' })[0] ?? '');
  assert.match(
    why(),
    /; the waiting tasks of sweep \(\S+\) start first, unless .* higher priority$/,
  );
  assert.doesNotMatch(why({ priority: 'high' }), /start first/);
});

test('the wait summary estimates how long the resources will be held, if possible', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const why = () => cluster.dispatcher.view.explain(cluster.at.wallMs, { command: ['x'] }).summary;
  const reportProgress = (id: string, text: string) => {
    const data = { task_id: id, attempt: 1, message: text };
    cluster.receiveFrom('a', { message_type: 'task_progress', data });
  };
  const long = cluster.add({ timeout_ms: 3_600_000 });
  const other = cluster.add();
  for (const id of [long, other]) cluster.start(id);
  assert.match(why(), /held by .*, for up to about 1h$/);
  cluster.advanceWith(['a'], 60_000);
  assert.match(why(), /held by .*, for up to about 59m$/);
  reportProgress(other, '25% of the frames');
  assert.match(why(), /held by .*, for up to about 3m$/);
  cluster.end(long);
  cluster.start(cluster.add());
  cluster.advanceWith(['a'], 5000);
  reportProgress(other, 'nearly there');
  assert.match(why(), /held by .*\)$/);
});

test('a task that has backfilled the reservation of another account cannot be extended', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const earlier = submitOf(cluster, 'eve', { timeout_ms: 60_000 });
  submitOf(cluster, 'ann', { resources: { cpus: 2 } });
  const quick = submitOf(cluster, 'eve', { timeout_ms: 1000 });
  assert.equal(cluster.dispatcher.view.extensionRefusal(earlier, 120_000), null);
  assert.match(cluster.dispatcher.view.extensionRefusal(quick, 120_000) ?? '', /is reserved/);
});

test('a task runs only on a node that it selects, whatever was placed before it', async () => {
  const selectors = ['a', 'e', 'name-e', 'z=1', '-a'];
  const submission = fc.record({
    node: fc.constantFrom(...selectors),
    maxRunning: fc.constantFrom(undefined, null, 2),
  });
  const property = fc.property(fc.array(submission, { maxLength: 12 }), (submissions) => {
    const cluster = new TestCluster();
    for (const id of ['a', 'b', 'c', 'd', 'e']) cluster.join(id, { cpus: 16 });
    const labelled = { id: 'e', name: 'name-e', draining: false, labels: { z: '1' } };
    cluster.handle({ type: 'enrolled', node: labelled });
    for (const { node, maxRunning } of submissions) {
      const spec = { requirements: { node } };
      const [id = ''] =
        maxRunning === undefined ? [cluster.add(spec)] : cluster.addArray(1, spec, { maxRunning });
      const placed = cluster.dispatcher.view.node(cluster.task(id).nodeId ?? '');
      assert.ok(placed, `the task for ${node} is placed`);
      assert.equal(parseNodeSelector(node).missing(placed), undefined, `${node} got ${placed.id}`);
    }
  });
  await fc.assert(property, { numRuns: 200 });
});

test('a dry run agrees with placement about a reserved node', () => {
  for (const [spec, node] of [
    [{}, null],
    [{ timeout_ms: 1000 }, 'name-a'],
    [{ priority: 'high' }, 'name-a'],
  ] as const) {
    const cluster = new TestCluster();
    cluster.join('a');
    cluster.add({ timeout_ms: 600_000 });
    cluster.add({ resources: { cpus: 4 } });
    const { view } = cluster.dispatcher;
    assert.equal(view.plan(cluster.at.wallMs, { command: ['x'], ...spec }, 'local').node, node);
    assert.equal(cluster.state(cluster.add(spec)), node === null ? 'queued' : 'assigned');
  }
});

test('why names the reservation that a task waits for, also if the task has a volume', () => {
  for (const spec of [{}, { volumes: { data: '/data' } }]) {
    const cluster = new TestCluster();
    cluster.handle({ type: 'enrolled', node: { id: 'a', name: 'a', draining: false } });
    const data = { ...registration({ cpus: 4 }), features: ['volumes'] };
    cluster.handle({ type: 'register', nodeId: 'a', session: 1, data });
    cluster.add({ timeout_ms: 600_000 });
    cluster.add({ resources: { cpus: 4 } });
    const task = cluster.task(cluster.add(spec));
    assert.equal(task.state, 'queued');
    const { summary } = cluster.dispatcher.view.explain(cluster.at.wallMs, task.spec, task);
    assert.match(summary, /is reserved for/);
  }
});
