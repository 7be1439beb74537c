/** Tests how jobs without a memory limit fit themselves to the memory and disk of each node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { TestCluster } from './testing/cluster.ts';
import { desktop, Household, outOfMemory, repeated } from './testing/household.ts';

const small = { id: 'pi', cpus: 4, memoryMb: 1024 };
const manyCores = { id: 'server', cpus: 16, memoryMb: 4096 };
const gib = 2 ** 30;

test('a batch of 120 items costs at most one kill for each slot, and the next batch none', () => {
  for (const [machines, mb, secondsMax] of [
    [[desktop, small], 600, 76],
    [[desktop, small], 1500, 94],
    [[manyCores], 600, 64],
  ] as const) {
    const household = new Household(machines);
    const slotCount = machines.reduce((sum, { cpus }) => sum + cpus, 0);
    const items = repeated(120, { seconds: 3, mb });
    const { failed, kills, seconds } = household.runBatch(items);
    assert.ok(
      failed === 0 && kills <= slotCount && seconds <= secondsMax,
      `${failed} failed, ${kills} kills, ${seconds} s`,
    );
    assert.equal(household.runBatch(items).kills, 0);
  }
});

test('items that are too short to be measured cost few kills too', () => {
  const { failed, kills } = new Household([manyCores]).runBatch(
    repeated(120, { seconds: 0.9, mb: 600 }),
  );
  assert.ok(failed === 0 && kills <= 16, `${failed} failed, ${kills} kills`);
});

test('more items run at once again when they become smaller', () => {
  const items = [
    ...repeated(16, { seconds: 3, mb: 1200 }),
    ...repeated(800, { seconds: 3, mb: 100 }),
  ];
  const { failed, seconds } = new Household([manyCores]).runBatch(items);
  assert.ok(failed === 0 && seconds < 260, `${seconds} s; three at a time would take 816 s`);
});

test('the estimate from an earlier batch does not slow down a batch of small items', () => {
  const household = new Household([manyCores]);
  household.runBatch(repeated(4, { seconds: 3, mb: 3000 }));
  assert.ok(household.runBatch(repeated(160, 3)).seconds <= 36);
});

test('an item that is too large for every node fails alone, and costs the others little', () => {
  const good = repeated(60, { seconds: 3, mb: 100 });
  const household = new Household([desktop, small]);
  const { failed, seconds, ids } = household.runBatch([{ seconds: 3, mb: 20_000 }, ...good]);
  assert.ok(failed === 1 && seconds < 36, `${failed} failed in ${seconds} s`);
  assert.match(
    household.task(ids[0] ?? '').reason ?? '',
    /it ran alone on name-desktop, which has 8 GiB of memory; no larger node/,
  );
});

test('a small task uses a free CPU while items wait for memory', () => {
  const household = new Household([manyCores]);
  household.submitBatch(repeated(32, { seconds: 3600, mb: 600 }));
  const untilMs = household.nowMs + 60_000;
  household.runUntil(() => household.nowMs >= untilMs);
  assert.equal(household.state(household.add({ command: ['uptime'] })), 'assigned');
});

test('a single job moves to a larger node without a retry, and says why it waits for it', () => {
  const cluster = new TestCluster();
  cluster.join('large', { cpus: 1 });
  const other = cluster.add();
  cluster.join('pi', { memoryBytes: gib });
  cluster.join('twin', { memoryBytes: gib });
  const id = cluster.add();
  cluster.end(id, 'failed', outOfMemory);
  const { summary } = cluster.dispatcher.view.explain(cluster.at.wallMs, cluster.task(id).spec, {
    id,
  });
  assert.match(summary, /name-pi, name-twin: the task needs a node with more memory than name-pi/);
  cluster.end(other);
  assert.deepEqual([cluster.task(id).nodeId, cluster.task(id).retries], ['large', 0]);
  cluster.end(id, 'failed', { ...outOfMemory, usage: { anon_peak_bytes: 7 * gib } });
  assert.equal(cluster.state(id), 'failed');
  assert.match(cluster.task(id).reason ?? '', /has 8 GiB of memory, and used at least 7 GiB/);
});

test('the peak that an untrusted node reports reserves no memory on a trusted one', () => {
  const cluster = new TestCluster();
  cluster.join('lent', { memoryBytes: gib });
  const node = { id: 'lent', name: 'lent', draining: false, isUntrusted: true };
  cluster.handle({ type: 'enrolled', node });
  const id = cluster.add({ allow_untrusted: true });
  cluster.join('large');
  cluster.end(id, 'failed', { ...outOfMemory, usage: { anon_peak_bytes: 7 * gib } });
  assert.equal(cluster.task(id).nodeId, 'large');
  const other = cluster.add();
  cluster.end(other, 'failed', { ...outOfMemory, usage: { anon_peak_bytes: 2 * gib } });
  assert.equal(cluster.state(other), 'assigned');
});

test('a job that may not be restarted fails at the first shortage', () => {
  const cluster = new TestCluster();
  cluster.join('pi', { memoryBytes: gib, features: ['restart'] });
  const id = cluster.add({ restart: 'no' });
  cluster.join('large', { features: ['restart'] });
  cluster.end(id, 'failed', outOfMemory);
  assert.equal(cluster.state(id), 'failed');
});

test('a job runs again only a limited number of times', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.add();
  const id = cluster.add();
  const diskFull = { exit_code: 1, execution_ms: 10, reason_code: 'disk_full' };
  while (cluster.state(id) === 'assigned') cluster.end(id, 'failed', diskFull);
  assert.deepEqual(
    [cluster.state(id), cluster.task(id).attempt],
    ['failed', taskLimits.shortageRerunsMax + 1],
  );
});

test('the items that have outlived a kill do not lower the ceiling further', () => {
  const cluster = new TestCluster();
  cluster.join('pi');
  const [killed = '', ...others] = cluster.addArray(12);
  const shortage = { execution_ms: 10, reason_code: 'out_of_memory' };
  const usage = { anon_peak_bytes: 40 << 20 };
  cluster.end(killed, 'failed', { ...shortage, usage, exit_code: 137 });
  for (const id of others.slice(0, 3))
    cluster.end(id, 'failed', { ...shortage, usage, exit_code: 0 });
  assert.equal(cluster.reserved('pi'), 3000);
});

test('an array runs fewer items on a node whose disk has filled', () => {
  const cluster = new TestCluster();
  cluster.join('pi');
  const ids = cluster.addArray(8);
  const diskFull = { exit_code: 1, execution_ms: 10, reason_code: 'disk_full' };
  for (const id of ids.slice(0, 2)) cluster.end(id, 'failed', diskFull);
  assert.equal(cluster.reserved('pi'), 2000);
  const id = ids[7] ?? '';
  assert.match(
    cluster.dispatcher.view.explain(cluster.at.wallMs, cluster.task(id).spec, { id }).summary,
    /has run out of disk space, so the job array runs 2 at a time there/,
  );
});
