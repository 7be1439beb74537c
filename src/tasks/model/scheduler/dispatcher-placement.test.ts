import assert from 'node:assert/strict';
import { test } from 'node:test';
import { freelyLent } from '../../../cluster/lending/model/rules.ts';
import { makeTaskId } from '../../../lib/ids.ts';
import { limits } from '../../../lib/limits.ts';
import { newRecord, registration, TestCluster, testGpu } from '../../testing/cluster.ts';
import { VolumePlaces } from '../placement/volume-locations.ts';
import type { TaskGroup } from '../records.ts';
import type { TaskSpec } from '../spec.ts';
import { defaultTiming } from '../timing.ts';
import { Dispatcher } from './dispatcher.ts';
import type { AccountLimits } from './fair-share.ts';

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

test('a drained node takes no new work, keeps what it runs, and can be used again', () => {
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

test('a node that was cut off gets no new work', () => {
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

test('memory that other programs use is not given away, and a task starts once it is free', () => {
  const cluster = new TestCluster();
  cluster.join('a', { memoryBytes: 1000 * mib });
  const measured = (freeMib: number, used: Readonly<Record<string, number>> = {}) => {
    const attempts = Object.entries(used).map(([task_id, usedMib]) => {
      return { task_id, attempt: 1, memory_bytes: usedMib * mib };
    });
    const system_metrics = { memory_available_bytes: freeMib * mib };
    cluster.say('a', { message_type: 'metrics', data: { system_metrics, attempts } });
  };
  const add = (memoryMib: number) => cluster.add({ resources: { memory_bytes: memoryMib * mib } });
  measured(500);
  const first = add(300);
  assert.equal(cluster.state(first), 'assigned');
  const second = add(300);
  assert.equal(cluster.state(second), 'queued', 'the first has not used its share yet');
  // It has now, and a program of somebody else ended: 100 of its own are still to come.
  measured(350, { [first]: 200 });
  assert.equal(cluster.state(second), 'queued');
  measured(400, { [first]: 200 });
  assert.equal(cluster.state(second), 'assigned');
});

test('what a task used is free when it ends, before anybody has measured it', () => {
  const cluster = new TestCluster();
  cluster.join('a', { memoryBytes: 1000 * mib });
  const id = cluster.add({ resources: { memory_bytes: 800 * mib } });
  const attempts = [{ task_id: id, attempt: 1, memory_bytes: 800 * mib }];
  const system_metrics = { memory_available_bytes: 100 * mib };
  cluster.say('a', { message_type: 'metrics', data: { system_metrics, attempts } });
  const next = cluster.add({ resources: { memory_bytes: 800 * mib } });
  assert.equal(cluster.state(next), 'queued');
  cluster.end(id);
  assert.equal(cluster.state(next), 'assigned');
});

test('a node with a full disk gets no task, and gets those that wait once there is space', () => {
  const cluster = new TestCluster();
  cluster.join('a', { diskBytes: 100 * mib });
  cluster.heartbeat('a', 'online', 0);
  const id = cluster.add();
  assert.equal(cluster.state(id), 'queued');
  const { summary } = cluster.dispatcher.explain(cluster.at.wallMs, { command: ['x'] });
  assert.match(summary, /^name-a: needs \d+ MiB of disk, 0 MiB were free$/);
  cluster.heartbeat('a', 'online', limits.diskFreeBytesMin);
  assert.equal(cluster.state(id), 'assigned');
});

test('a task that no node could ever run is refused with the reasons', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const refuse = (spec: object) => cluster.dispatcher.refusal({ command: ['x'], ...spec });
  assert.equal(refuse({}), null);
  assert.equal(refuse({ resources: { cpus: 4 } }), null);
  assert.match(refuse({ resources: { cpus: 5 } })?.summary ?? '', /^name-a: needs 5 CPUs, /);
  assert.equal(refuse({ requirements: { tags: ['gpu'] } })?.nodes.length, 1);
});

test('nothing is refused while a member has not been seen: it might be the one', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.handle({ type: 'member', member: { id: 'b', name: 'b', draining: false } });
  assert.equal(cluster.dispatcher.refusal({ command: ['x'], resources: { cpus: 99 } }), null);
});

test('without any worker a task is refused and told so', () => {
  const { dispatcher } = new TestCluster();
  assert.equal(dispatcher.refusal({ command: ['x'] })?.summary, 'the cluster has no worker yet');
});

test('a waiting task is explained node by node', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 1 });
  cluster.join('b', { cpus: 8 });
  cluster.drain('b', true);
  cluster.add();
  const why = cluster.dispatcher.explain(cluster.at.wallMs, { command: ['x'] });
  assert.deepEqual(
    why.nodes.map(({ node, rules }) => [node, rules.find(({ pass }) => !pass)?.rule]),
    [
      ['name-a', 'cpus'],
      ['name-b', 'drain'],
    ],
  );
});

test('why a task waits is said of the machines that could take it, not of all others', () => {
  const cluster = new TestCluster();
  for (const node of ['a', 'b', 'c']) cluster.join(node, { diskBytes: 100 * mib });
  cluster.drain('b', true);
  const why = (spec: object) =>
    cluster.dispatcher.explain(cluster.at.wallMs, { command: ['x'], ...spec }).summary;
  assert.equal(why({ requirements: { node: 'name-b' } }), 'name-b is being drained');
  assert.match(
    why({ requirements: { node: 'name-a' }, resources: { disk_bytes: 200 * mib } }),
    /^name-a: needs 200 MiB of disk, 100 MiB were free$/,
  );
  assert.match(why({ requirements: { tags: ['x'] } }), /^name-a, name-b, name-c: has no tag x$/);
});

test('a node whose hardware shrank holds what it runs and gets no more', () => {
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

test('a task for a whole node has its turn, however many small ones come', () => {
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
  assert.ok(running, 'the other node goes on with small ones');
});

test('where a place is kept, what ends in time may still go, and what never ends is not waited for', () => {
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
  assert.equal(other.state(other.add()), 'assigned', 'a service stays: nothing is kept beside it');
});

test('a place that was kept is there for others once its task has another, or is cancelled', () => {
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

test('a place is kept for a kind of task: one that comes back takes it before those behind it', () => {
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

/** Submits a task of somebody, which is stored with the next commit. */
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

test('who has least is a matter of what the machines lend and have now', () => {
  const gib = 2 ** 30;
  /** Both want the last place. */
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
  const open = { is_open: true, reasons: [], next_change_at: null, rules: freelyLent };
  const data = { ...open, cpus: 4, memory_bytes: 4 * gib };
  lent.say('a', { message_type: 'lending', data });
  assert.deepEqual(firstOfTwo(lent), ['bob'], 'ann has most of the memory that is lent');

  const found = new TestCluster();
  found.join('a', { cpus: 4, gpus: 1 });
  submitOf(found, 'ann', { resources: { cpus: 2 } });
  submitOf(found, 'bob', { resources: { cpus: 1, gpus: 1 } });
  const gpus = [0, 1, 2, 3].map((id) => testGpu(id));
  found.say('a', { message_type: 'metrics', data: { system_metrics: {}, gpus } });
  assert.deepEqual(firstOfTwo(found), ['bob'], 'he has one of four GPUs, and not all');
});

test('an account runs as many tasks as it may, and what waits for that is in nobody’s way', () => {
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
  const why = cluster.dispatcher.explain(cluster.at.wallMs, { command: ['x'] }, { owner: 'ann' });
  assert.match(
    why.summary,
    /^ann may run 2 at once, and does: it begins when one of them has ended/,
  );
  assert.equal(why.nodes[0]?.rules[0]?.rule, 'account');
  assert.equal(cluster.dispatcher.plan(cluster.at.wallMs, { command: ['x'] }, 'ann').node, null);
  cluster.handle({ type: 'limits', limits: new Map() });
  cluster.end(first);
  assert.equal(cluster.state(large), 'queued');
  cluster.cancel(large);
  assert.equal(cluster.state(third), 'assigned');
});

test('tasks of a group go to different machines where that is asked for, and replicas unless it is not', () => {
  const nodesOf = (placement: TaskSpec['placement'], isReplica = false) => {
    const cluster = new TestCluster();
    cluster.join('a', { cpus: 16 });
    for (const id of ['b', 'c']) cluster.join(id, { cpus: 4 });
    const spec = placement === undefined ? {} : { placement };
    const ids = [0, 1, 2].map((index) => {
      const group = { id: 'g1', generation: 0, ...(!isReplica && { index }) };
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

test('a task that was young when it was asked last has a place kept once it has waited long', () => {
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

test('what an account may not start yet begins when it may, also where nothing came free', () => {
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

test('a task whose volume is deleted goes elsewhere, though no node has changed', () => {
  const cluster = new TestCluster();
  const volumes = new VolumePlaces();
  cluster.dispatcher = new Dispatcher(defaultTiming, volumes);
  for (const nodeId of ['a', 'b']) {
    cluster.handle({ type: 'member', member: { id: nodeId, name: nodeId, draining: false } });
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

test('who waits is told for how long others have the place, where that can be known', () => {
  const cluster = new TestCluster();
  cluster.join('a', { cpus: 2 });
  const why = () => cluster.dispatcher.explain(cluster.at.wallMs, { command: ['x'] }).summary;
  const says = (id: string, words: string) => {
    const data = { task_id: id, attempt: 1, message: words };
    cluster.say('a', { message_type: 'task_progress', data });
  };
  const long = cluster.add({ timeout_ms: 3_600_000 });
  const other = cluster.add();
  for (const id of [long, other]) cluster.start(id);
  assert.match(why(), /have them, for up to about 1h$/);
  cluster.advanceWith(['a'], 60_000);
  assert.match(why(), /have them, for up to about 59m$/);
  says(other, '25% of the frames');
  assert.match(why(), /have them, for up to about 3m$/);
  cluster.end(long);
  cluster.start(cluster.add());
  cluster.advanceWith(['a'], 5000);
  says(other, 'nearly there');
  assert.match(why(), /have them$/);
});
