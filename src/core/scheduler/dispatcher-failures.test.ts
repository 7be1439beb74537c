/** Tests how tasks and job arrays avoid the nodes on which their program does not work. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord, TestCluster } from './testing/cluster.ts';
import {
  desktop,
  Household,
  type Item,
  laptop,
  type Machine,
  notStarted,
  packagesFailed,
  pi,
  repeated,
} from './testing/household.ts';

const broken = (machine: Machine): Machine => ({ ...machine, program: 'broken' });
const missing = (machine: Machine): Machine => ({ ...machine, program: 'missing' });
const equal = (machines: readonly Machine[]) => machines.map((one) => ({ ...one, slowness: 1 }));

function clusterOf(...nodes: readonly string[]): TestCluster {
  const cluster = new TestCluster();
  for (const node of nodes) cluster.join(node, { cpus: 1 });
  return cluster;
}

test('a command that never started tries each node once, uses no retry, and names the nodes', () => {
  const cluster = clusterOf('a', 'b', 'c');
  const id = cluster.add();
  for (const node of ['a', 'b', 'c']) {
    assert.deepEqual([cluster.state(id), cluster.task(id).nodeId], ['assigned', node]);
    cluster.end(id, 'failed', notStarted);
  }
  const { state, retries, reason } = cluster.task(id);
  assert.deepEqual(
    [state, retries, reason],
    ['failed', 0, 'command not found: encode (tried name-a, name-b, name-c)'],
  );
});

test('the order in which nodes were tried is not a part of the reason', () => {
  const cluster = clusterOf('b');
  const id = cluster.add();
  cluster.join('a', { cpus: 1 });
  for (const node of ['b', 'a']) {
    assert.equal(cluster.task(id).nodeId, node);
    cluster.end(id, 'failed', notStarted);
  }
  assert.equal(cluster.task(id).reason, 'command not found: encode (tried name-a, name-b)');
});

test('a task whose setup command has failed tries another node', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add();
  cluster.end(id, 'failed', { exit_code: 1, execution_ms: 900, reason_code: 'setup_failed' });
  assert.deepEqual([cluster.task(id).nodeId, cluster.task(id).retries], ['b', 0]);
});

test('a replica that cannot start tries each node before it counts as restarted', () => {
  const cluster = clusterOf('a', 'b', 'c');
  const id = cluster.add({ lifetime: 'service' });
  const status = () => [cluster.state(id), cluster.task(id).nodeId, cluster.task(id).retries];
  cluster.end(id, 'failed', packagesFailed);
  assert.deepEqual(status(), ['assigned', 'b', 0]);
  cluster.end(id, 'failed', notStarted);
  assert.deepEqual(status(), ['assigned', 'c', 0]);
  cluster.end(id, 'failed', packagesFailed);
  assert.deepEqual(status(), ['pending', 'c', 1]);
  cluster.advance(1000);
  assert.deepEqual(status(), ['assigned', 'a', 1]);
  cluster.end(id, 'failed', packagesFailed);
  assert.deepEqual(status(), ['assigned', 'b', 1], 'the other nodes get another turn');
});

test('a replica stays if it has run, if it is bound to its node, or if the others are busy', () => {
  const crash = { exit_code: 1, execution_ms: 5 };
  for (const [cause, spec, outcome] of [
    ['has run', {}, crash],
    ['pinned', { requirements: { node: 'a' } }, packagesFailed],
    ['volume', { volumes: { data: '/data' } }, packagesFailed],
    ['busy', { resources: { cpus: 1 } }, packagesFailed],
  ] as const) {
    const cluster = new TestCluster();
    for (const node of ['a', 'b']) cluster.join(node, { cpus: 1, features: ['volumes'] });
    if (cause === 'busy') cluster.add({ requirements: { node: 'b' } });
    const id = cluster.add({ lifetime: 'service', ...spec });
    cluster.end(id, 'failed', outcome);
    cluster.advance(1000);
    const { nodeId, attempt, retries } = cluster.task(id);
    assert.deepEqual([nodeId, attempt, retries], ['a', 2, 1], cause);
  }
});

test('exit status 127 alone does not move a task', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add();
  cluster.end(id, 'failed', { exit_code: 127, execution_ms: 1 });
  assert.equal(cluster.state(id), 'failed');
});

test('a task fails with the cause if no node can create its container', () => {
  const cluster = clusterOf('a', 'b');
  const id = cluster.add();
  const outcome = { ...notStarted, exit_code: null, reason: 'docker failed: no such device' };
  cluster.end(id, 'lost', outcome);
  cluster.end(id, 'lost', outcome);
  assert.equal(cluster.state(id), 'failed');
  assert.match(cluster.task(id).reason ?? '', /^docker failed: no such device/);
});

test('a command that never started waits for a busy node, also after a restart, and says so', () => {
  const cluster = clusterOf('a', 'b');
  const other = cluster.add({ name: 'build', requirements: { node: 'b' } });
  cluster.start(other);
  const id = cluster.add();
  cluster.end(id, 'failed', notStarted);
  cluster.advanceWith(['a', 'b'], 60_000);
  const { summary } = cluster.dispatcher.view.explain(cluster.at.wallMs, cluster.task(id).spec, {
    id,
  });
  assert.match(summary, /^name-a: command not found: encode; all 1 CPUs of name-b .* build/);
  const small = cluster.add();
  assert.equal(
    cluster.task(small).nodeId,
    'a',
    'the task has not reserved the node that it avoids',
  );
  cluster.end(small);
  cluster.restart();
  cluster.register('b', { cpus: 1, attempts: [{ task_id: other, attempt: 1, state: 'running' }] });
  cluster.register('a', { cpus: 1 });
  cluster.end(other);
  assert.deepEqual([cluster.task(id).nodeId, cluster.task(id).attempt], ['b', 2]);
});

test('a command that never started does not wait for a node that has gone or is full of services', () => {
  const full = clusterOf('a', 'b');
  full.add({ lifetime: 'service', resources: { cpus: 1 }, requirements: { node: 'b' } });
  const typo = full.add();
  full.end(typo, 'failed', notStarted);
  assert.deepEqual([full.state(typo), full.task(typo).reason], ['failed', notStarted.reason]);

  const gone = clusterOf('a', 'b');
  gone.add({ requirements: { node: 'b' } });
  const id = gone.add();
  gone.end(id, 'failed', notStarted);
  gone.disconnect('b');
  gone.advance(1000);
  gone.end(id, 'failed', notStarted);
  assert.equal(gone.state(id), 'failed');
});

test('a retry and a rejected task prefer another node, but do not wait for one', () => {
  for (const fail of [
    (cluster: TestCluster, id: string) => cluster.end(id, 'failed'),
    (cluster: TestCluster, id: string) => cluster.reject(id),
  ]) {
    for (const [isBusy, expected] of [
      [false, 'b'],
      [true, 'a'],
    ] as const) {
      const cluster = clusterOf('a', 'b');
      if (isBusy) cluster.add({ requirements: { node: 'b' } });
      const id = cluster.add({ max_retries: 1 });
      fail(cluster, id);
      cluster.advance(1000);
      assert.deepEqual([cluster.state(id), cluster.task(id).nodeId], ['assigned', expected]);
    }
  }
});

test('a retry that a user has requested prefers another node', () => {
  const cluster = clusterOf('a', 'b');
  cluster.handle({ type: 'submit', tasks: [{ ...newRecord('t'), origin: { failedOn: 'a' } }] });
  cluster.commit();
  assert.equal(cluster.task('t').nodeId, 'b');
});

test('a retry stays on the fast node if its array has succeeded there', () => {
  const household = new Household([pi, desktop]);
  const { ids } = household.runBatch([0.5, 'bad'], { max_retries: 1 });
  assert.equal(household.task(ids[1] ?? '').nodeId, 'desktop');
});

test('a node without the program costs no item, and the failures do not affect other work', () => {
  const household = new Household(equal([missing(pi), laptop, desktop]));
  const { failed, seconds } = household.runBatch(repeated(42, 2));
  assert.deepEqual([failed, seconds], [0, 14]);
  assert.equal(household.task(household.add()).nodeId, 'pi');
});

test('a typo in an array fails promptly, and most items try only one node', () => {
  const household = new Household([desktop, laptop, pi].map(missing));
  const { failed, seconds, ids } = household.runBatch(repeated(100, 2));
  assert.ok(failed === 100 && seconds < 5, `${failed} items failed in ${seconds} s`);
  assert.ok(household.attempts.length < 150, `${household.attempts.length} attempts`);
  assert.ok(ids.every((id) => /tried (name-\w+(, |\))){3}/.test(household.task(id).reason ?? '')));
});

test('a broken node costs at most its slots and four items, and none with a retry', () => {
  for (const [count, item] of [
    [40, 2],
    [1000, 0.01],
    [40, 3600],
  ] as const) {
    for (const machines of [
      [broken(pi), laptop, desktop],
      [pi, laptop, broken(desktop)],
    ]) {
      for (const household of [machines, equal(machines)]) {
        const { failed } = new Household(household).runBatch(repeated(count, item));
        assert.ok(failed <= 8, `${failed} of ${count} items of ${item} s failed`);
        if (item > 2) continue;
        assert.equal(
          new Household(household).runBatch(repeated(count, item), { max_retries: 1 }).failed,
          0,
        );
      }
    }
  }
});

test('a node that breaks midway costs at most its slots and seven items', () => {
  // Items of unequal size are still running, and succeed, after the first failures.
  const items = Array.from({ length: 300 }, (_, index) => 2 + (index % 7));
  for (const cpus of [1, 4, 16]) {
    const machines = [{ ...broken(desktop), cpus, breaksAfter: 20 }, laptop];
    const { failed } = new Household(machines).runBatch(items);
    assert.ok(failed > 0 && failed <= cpus + 7, `${failed} items failed in ${cpus} slots`);
    assert.equal(new Household(machines).runBatch(items, { max_retries: 1 }).failed, 0);
  }
});

test('bad items in the middle cost the healthy nodes little time', () => {
  for (const [badCount, size] of [1, 3, 4, 6, 8, 12, 50].flatMap((count) => [
    [count, 2] as const,
    [count, 600] as const,
  ])) {
    const good = Array.from({ length: 100 }, (_, index) => size * (1 + (index % 7) / 7));
    const run = (bad: readonly Item[]) =>
      new Household([pi, laptop, desktop]).runBatch([...good, ...bad, ...good]).seconds;
    const ratio = run(repeated(badCount, 'bad')) / run([]);
    assert.ok(
      ratio < 1.15,
      `${badCount} bad items among items of ${size} s: ${ratio} times as long`,
    );
  }
});

test('a probe that keeps running reopens all slots of its node', () => {
  const household = new Household([{ id: 'a', cpus: 1 }, desktop]);
  const { seconds } = household.runBatch([3600, ...repeated(6, 'bad'), ...repeated(4, 3600)]);
  assert.ok(seconds < 4000, `${seconds} s`);
});

test('the retry of an item waits for another node if this one has had no success', () => {
  const household = new Household([broken(desktop), { id: 'nas', cpus: 1, slowness: 2 }]);
  household.submitBatch([60], { requirements: { node: 'nas' } });
  assert.equal(household.runBatch([2], { max_retries: 1 }).failed, 0);
});

test('a broken node stays excluded while the other one has bad items too', () => {
  const household = new Household(equal([broken(pi), desktop]));
  const { failed } = household.runBatch([2, ...repeated(12, 'bad'), ...repeated(98, 2)]);
  assert.ok(failed <= 20, `${failed} items failed`);
});

test('bad items at the start exclude no healthy node for long', () => {
  for (const badCount of [1, 4, 12, 50]) {
    const items = [...repeated(badCount, 'bad'), ...repeated(200, 2)];
    const { failed, seconds } = new Household([pi, laptop, desktop]).runBatch(items);
    assert.equal(failed, badCount);
    assert.ok(
      seconds < 90,
      `${seconds} s after ${badCount} bad items; the desktop alone takes 100 s`,
    );
  }
});

test('a healthy node does not wait for the first success if the good items are long', () => {
  const household = new Household([
    { id: 'a', cpus: 1 },
    { id: 'b', cpus: 1 },
  ]);
  const { seconds } = household.runBatch([3600, ...repeated(3, 'bad'), 3600]);
  assert.ok(seconds < 3700, `${seconds} s`);
});

test('if most items are bad, as with grep, all nodes keep working', () => {
  const items = Array.from({ length: 600 }, (_, index) => (index % 11 === 10 ? 2 : 'bad'));
  const { done } = new Household(equal([pi, laptop, desktop])).runBatch(items);
  assert.equal(Object.keys(done).length, 3);
});

test('a broken node gets no more items while the good one is busy with another array', () => {
  const household = new Household([broken(pi), desktop]);
  household.submitBatch(repeated(60, 10));
  const { failed } = household.runBatch(repeated(200, 2));
  assert.ok(failed <= 8, `${failed} items failed`);
});

test('a healthy node resumes after bad items although the other node stays busy', () => {
  const household = new Household([pi, desktop]);
  household.add({ resources: { cpus: 4 } });
  const { failed, seconds } = household.runBatch([...repeated(8, 'bad'), ...repeated(20, 1)]);
  assert.ok(
    failed === 8 && seconds < 600,
    `${failed} items failed, and the array took ${seconds} s`,
  );
});

test('a short absence of the good node costs no items, and a long one ends the array', () => {
  for (const faulty of [broken(pi), missing(pi)]) {
    for (const absentMs of [30_000, 3_600_000]) {
      const household = new Household([faulty, desktop]);
      const ids = household.submitBatch(repeated(200, 2));
      const runFor = (ms: number) => {
        const untilMs = household.nowMs + ms;
        household.runUntil(
          () => household.nowMs >= untilMs || household.dispatcher.view.activeCount === 0,
        );
      };
      runFor(10_000);
      household.drain('desktop', true);
      runFor(absentMs);
      assert.equal(household.dispatcher.view.activeCount === 0, absentMs > 120_000);
      const failed = ids.filter((id) => household.state(id) === 'failed').length;
      if (absentMs < 120_000) assert.ok(failed <= 8, `${failed} items failed`);
    }
  }
});

test('a command that never started waits for a sleeping node, but not for ever', () => {
  const cluster = clusterOf('a', 'b');
  cluster.handle({ type: 'asleep', nodeId: 'b' });
  cluster.disconnect('b');
  const id = cluster.add();
  cluster.end(id, 'failed', notStarted);
  assert.equal(cluster.state(id), 'queued');
  cluster.advanceWith(['a'], 125_000);
  cluster.end(id, 'failed', notStarted);
  assert.equal(cluster.state(id), 'failed');
});

test('a node that cannot start a verified task casts no vote', () => {
  const cluster = clusterOf('a', 'b', 'c');
  const id = cluster.add({ verify: 2 });
  cluster.end(id, 'failed', notStarted);
  assert.deepEqual([cluster.task(id).nodeId, cluster.dispatcher.view.votersOf(id)], ['b', []]);
});

test('the retry of an array stays away from the node on which it has only failed', () => {
  const tallies = () => ({ desktop: { done: 0, failed: 8 }, laptop: { done: 32, failed: 0 } });
  const household = new Household([broken(desktop), laptop]);
  assert.deepEqual(household.runBatch(repeated(8, 2), {}, { generation: 1, tallies }).done, {
    laptop: 8,
  });
});

test('the retry of an array stays away from a node that broke midway', () => {
  const tallies = () => ({
    desktop: { done: 20, failed: 8, streak: { count: 8, since: 5 }, succeededAt: 4 },
    laptop: { done: 32, failed: 0, succeededAt: 9 },
  });
  const household = new Household([broken(desktop), laptop]);
  assert.equal(household.runBatch(repeated(8, 2), {}, { generation: 1, tallies }).failed, 0);
});

test('the retry of an array that has failed everywhere still uses every node', () => {
  const tallies = () => ({ desktop: { done: 0, failed: 1 } });
  const { done } = new Household([desktop, laptop]).runBatch(
    repeated(40, 2),
    {},
    { generation: 1, tallies },
  );
  assert.ok((done['desktop'] ?? 0) > 30);
  const few = new Household([desktop, laptop]).runBatch([2], {}, { generation: 1, tallies });
  assert.deepEqual(few.done, { laptop: 1 }, 'a short retry prefers the other node');
});

test('only successes enlarge bundles', () => {
  const cluster = clusterOf('a');
  const [first = '', second = ''] = cluster.addArray(100);
  const assignedCount = () => cluster.dispatcher.view.node('a')?.allocation.tasks.size;
  cluster.end(first, 'failed');
  assert.equal(assignedCount(), 1);
  cluster.end(second);
  assert.equal(assignedCount(), 4);
});
