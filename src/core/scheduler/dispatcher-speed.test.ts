/** Tests how the dispatcher places jobs on machines of unequal speed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { features } from './placement/demand.ts';
import { defaultPolicy } from './placement/node-policy.ts';
import { success, TestCluster } from './testing/cluster.ts';
import { desktop, Household, laptop, pi, repeated } from './testing/household.ts';

/** The slow machine joins first, so that it wins every tie. */
const all = [pi, laptop, desktop];
/** The same machines if their reports show no difference, as with a slow link or a CPU quota. */
const unreported = all.map((machine) => ({ ...machine, speed: 1 }));

const nodeOf = (cluster: TestCluster, spec: Partial<TaskSpec> = {}) =>
  cluster.task(cluster.add(spec)).nodeId;

function explain(cluster: TestCluster, id: string): string {
  const task = cluster.task(id);
  return cluster.dispatcher.view.explain(cluster.at.wallMs, task.spec, task).summary;
}

test('a job goes to the fastest node that has room, and a dry run names that node', () => {
  const household = new Household(all);
  const { view } = household.dispatcher;
  for (const expected of [...Array(4).fill('desktop'), 'laptop', 'laptop', 'pi']) {
    assert.equal(
      view.plan(household.at.wallMs, { command: ['x'] }, 'local').node,
      `name-${expected}`,
    );
    assert.equal(nodeOf(household), expected);
  }
});

test('the reported speed plays no part for services, GPU tasks, small tasks or an explicit placement', () => {
  const specs: readonly Partial<TaskSpec>[] = [
    { lifetime: 'service' },
    { resources: { gpus: 1 } },
    { resources: { cpus: 0.5 } },
    { placement: 'pack' },
    { placement: 'spread' },
  ];
  for (const spec of specs) {
    const cluster = new TestCluster();
    cluster.join('slow', { speed: 0.1, gpus: 1 });
    cluster.join('fast', { speed: 1, gpus: 1 });
    assert.equal(nodeOf(cluster, spec), 'slow', JSON.stringify(spec));
  }
});

test('a warm cache outweighs a moderate difference in speed, but not a large one', () => {
  for (const [speed, expected] of [
    [0.5, 'slow'],
    [0.125, 'fast'],
  ] as const) {
    const cluster = new TestCluster();
    cluster.join('slow', { speed, features });
    cluster.join('fast', { speed: 1, features });
    cluster.end(cluster.add({ caches: ['pip'], requirements: { node: 'slow' } }));
    assert.equal(nodeOf(cluster, { caches: ['pip'] }), expected);
  }
});

test('a short batch takes no longer than on the fastest machine, and a long one uses all', () => {
  for (const [count, item, seconds, done] of [
    [4, 10, 10, { desktop: 4 }],
    [12, 10, 30, { desktop: 10, laptop: 2 }],
    [600, 2, 228, { desktop: 454, laptop: 90, pi: 56 }],
  ] as const) {
    const result = new Household(all).runBatch(repeated(count, item));
    assert.deepEqual([result.seconds, result.done], [seconds, done]);
  }
});

test('items without a task count as waiting, so the start of a long array is not held back', () => {
  const household = new Household(all);
  const ids = household.submitBatch(repeated(10, 10), {}, { backlog: () => 1000 });
  assert.ok(ids.every((id) => household.state(id) === 'assigned'));
});

test('a held item is explained, reserves nothing, blocks nobody and needs no further machine', () => {
  const household = new Household([pi, desktop]);
  const held = household.submitBatch(repeated(5, 600)).at(-1) ?? '';
  const untilMs = household.nowMs + 60_000;
  household.runUntil(() => household.nowMs >= untilMs);
  assert.match(explain(household, held), /name-pi: a task takes about 8 times as long/);
  assert.deepEqual(household.dispatcher.view.waitingDemands(household.at.wallMs), []);
  assert.equal(nodeOf(household, { resources: { cpus: 4 } }), 'pi');
});

test('a sleeping machine is not wanted for items that would be held back from it', () => {
  const household = new Household([pi, desktop]);
  household.disconnect('pi');
  household.submitBatch(repeated(5, 600));
  const [waiting] = household.dispatcher.view.waitingDemands(household.at.wallMs);
  assert.equal(waiting?.avoids({ id: 'pi' }), true);
});

test('the slow machine works if the fast one is busy with other work, or cannot run the items', () => {
  const busy = new Household([pi, desktop]);
  busy.add({ resources: { cpus: 4 } });
  assert.deepEqual(busy.runBatch(repeated(4, 10)).done, { pi: 4 });
  const drained = new Household([pi, desktop]);
  const held = drained.submitBatch(repeated(5, 600)).at(-1) ?? '';
  drained.drain('desktop', true);
  drained.commit();
  assert.equal(drained.task(held).nodeId, 'pi');
});

test('items that hang on the fast machine hold the others back only for a limited time', () => {
  for (const [first, waitSeconds] of [
    [[1], 60],
    [[], 7200],
  ] as const) {
    const household = new Household([pi, desktop]);
    const startMs = household.nowMs;
    const held = household.submitBatch([...first, ...repeated(4, 1e6), 1]).at(-1) ?? '';
    household.runUntil(() => household.state(held) !== 'queued');
    assert.ok(Math.abs((household.nowMs - startMs) / 1000 - waitSeconds) <= 2);
  }
});

test('run times correct the reports, within an array and for later arrays of the kind', () => {
  const household = new Household(unreported);
  assert.equal(household.runBatch(repeated(100, 2)).seconds, 40);
  assert.equal(household.runBatch(repeated(4, 10)).seconds, 10);
  assert.equal(nodeOf(household), 'desktop');
  assert.equal(nodeOf(household, { command: ['other'] }), 'pi');
});

test('one large item does not make its node look slow', () => {
  for (const position of [0, 2, 20]) {
    const household = new Household([
      { id: 'a', cpus: 1 },
      { id: 'b', cpus: 1 },
    ]);
    household.runBatch(repeated(40, 2).with(position, 50));
    assert.equal(nodeOf(household), 'a');
  }
});

test('arrays with items of different sizes are not compared with each other', () => {
  const household = new Household(all);
  household.runBatch(repeated(60, 2));
  household.runBatch(repeated(4, 1000));
  assert.equal(nodeOf(household), 'desktop');
});

/** Runs tasks with the spec three times on each node, and returns the node that the next one gets. */
function afterRuns(spec: Partial<TaskSpec>, timesOnA: readonly (readonly [number, number])[]) {
  const policy = { ...defaultPolicy, network_features: ['ports' as const] };
  const cluster = new TestCluster();
  for (const node of ['a', 'b']) cluster.join(node, { features, policy });
  const run = (node: string, [totalMs, executionMs]: readonly [number, number]) => {
    const ids = [0, 1].map(() => cluster.add({ ...spec, requirements: { node } }));
    cluster.advanceWith(['a', 'b'], totalMs);
    for (const id of ids) cluster.end(id, 'completed', { ...success, execution_ms: executionMs });
  };
  for (const times of timesOnA) {
    run('a', times);
    run('b', [2000, 2000]);
  }
  return nodeOf(cluster, spec);
}

test('transfers count as run time, but a preparation that a node needs only once does not', () => {
  const slowTransfer = [20_000, 2000] as const;
  assert.equal(afterRuns({}, [slowTransfer]), 'b');
  assert.equal(afterRuns({ image: 'large' }, [slowTransfer]), 'a');
});

test('run times also rank nodes for small tasks, but the lifetime of a server is no run time', () => {
  const slow = [[20_000, 20_000]] as const;
  assert.equal(afterRuns({ resources: { cpus: 0.5 } }, slow), 'b');
  assert.equal(afterRuns({ ports: { calls: {} } }, slow), 'a');
});

test('an untrusted node attracts no work by its report or by its run times', () => {
  const household = new Household([desktop, { id: 'liar', cpus: 4, slowness: 0.05 }]);
  household.handle({
    type: 'enrolled',
    node: { id: 'liar', name: 'liar', draining: false, isUntrusted: true },
  });
  const spec = { allow_untrusted: true };
  assert.equal(nodeOf(household, spec), 'desktop');
  assert.ok((household.runBatch(repeated(100, 10), spec).done['liar'] ?? 0) > 50);
  assert.deepEqual(household.runBatch(repeated(7, 10), spec).done, { desktop: 3, liar: 4 });
});

test('a new controller learns the speeds from the stored tasks', () => {
  const household = new Household(unreported);
  const { ids } = household.runBatch(repeated(100, 2));
  household.restart();
  for (const { id, cpus } of unreported) household.register(id, { cpus, speed: 1 });
  for (const id of ids) household.dispatcher.learnFrom(household.task(id));
  assert.equal(nodeOf(household), 'desktop');
});
