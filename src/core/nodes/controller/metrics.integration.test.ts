/** Tests that the history of node metrics survives a restart and stays bounded on disk. */
import assert from 'node:assert/strict';
import { appendFile, mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { SystemMetrics } from '../../../domain/nodes/inventory.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { matches } from '../../../lib/validate.ts';
import { NodeMetrics } from './metrics.ts';
import { MetricsArchive, metricsRetentionModule } from './metrics-archive.ts';

const hourMs = 3_600_000;

async function setUp(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'muster-metrics-'));
  t.after(() => rm(directory, { recursive: true }));
  let nowMs = Date.UTC(2026, 0, 1);
  const clock = { ...createSystemClock(), wallNow: () => nowMs };
  const open = () =>
    new NodeMetrics({ clock, archive: new MetricsArchive(directory), requestMetrics: () => {} });
  /** Records two samples in each hour, and saves at its end. */
  async function run(metrics: NodeMetrics, hours: number): Promise<void> {
    for (let hour = 0; hour < hours; hour++) {
      for (const cpu of [10, 30]) {
        metrics.record('n1', { system_metrics: { cpu_usage: cpu } });
        nowMs += hourMs / 2;
      }
      await metrics.save();
    }
  }
  /** Runs the retention module's first pass. Returns a function that advances the time and runs another. */
  async function startRetention(path = directory) {
    let timer = Promise.withResolvers<() => void>();
    const after = (_delayMs: number, callback: () => void) => {
      timer.resolve(callback);
      return () => {};
    };
    const warnings: string[] = [];
    const log = { warn: (text: string) => void warnings.push(text) };
    await metricsRetentionModule(
      { clock: { ...clock, after }, log },
      new MetricsArchive(path),
    ).start?.();
    async function advanceHours(hours: number): Promise<void> {
      nowMs += hours * hourMs;
      const fire = await timer.promise;
      timer = Promise.withResolvers();
      fire();
      // The module sets its next timer when the pass has ended.
      await timer.promise;
      assert.deepEqual(warnings, []);
    }
    await advanceHours(0);
    return advanceHours;
  }
  return { directory, open, run, startRetention };
}

test('seven days of hourly summaries survive a restart, and older weeks are deleted', async (t) => {
  const { directory, open, run, startRetention } = await setUp(t);
  await run(open(), 24 * 22);
  await startRetention();
  const { stepMs, summaries } = await open().downsampled('n1', '7d');
  assert.deepEqual([stepMs, summaries.length], [hourMs, 7 * 24]);
  assert.ok(
    summaries.every(({ mean, max }) => mean['cpu_usage'] === 20 && max['cpu_usage'] === 30),
  );
  assert.equal((await readdir(directory)).length, 2);
});

test('a former leader deletes its expired history although it stores no new metrics', async (t) => {
  const { directory, open, run, startRetention } = await setUp(t);
  await run(open(), 1);
  const advanceHours = await startRetention();
  await advanceHours(7 * 24);
  assert.equal((await readdir(directory)).length, 1);
  await advanceHours(7 * 24);
  assert.deepEqual(await readdir(directory), []);
});

test('retention creates no directory on a node that has never been the leader', async (t) => {
  const { directory, startRetention } = await setUp(t);
  await startRetention(join(directory, 'metrics'));
  assert.deepEqual(await readdir(directory), []);
});

test('after a restart, hourly summaries precede the five-minute ones', async (t) => {
  const { open, run } = await setUp(t);
  await run(open(), 2);
  const restarted = open();
  await run(restarted, 1);
  const { summaries } = await restarted.downsampled('n1', '6h');
  assert.deepEqual(
    summaries.map(({ mean }) => mean['cpu_usage']),
    [20, 20, 10, 30],
  );
});

test('a damaged or incomplete line does not affect the others', async (t) => {
  const { directory, open, run } = await setUp(t);
  await run(open(), 1);
  const [week = ''] = await readdir(directory);
  await appendFile(
    join(directory, week, 'n1.jsonl'),
    '\nnull\n{"at_ms":1e300,"mean":{},"max":{}}\n{"at_ms":17',
  );
  await run(open(), 1);
  assert.equal((await open().downsampled('n1', '7d')).summaries.length, 2);
});

test('a file that cannot be written does not affect the history of other nodes', async (t) => {
  const { directory, open, run } = await setUp(t);
  await run(open(), 1);
  const [week = ''] = await readdir(directory);
  await mkdir(join(directory, week, 'n0.jsonl'));
  const metrics = open();
  metrics.record('n0', { system_metrics: {} });
  await assert.rejects(run(metrics, 1), { code: 'EISDIR' });
  assert.equal((await open().downsampled('n1', '7d')).summaries.length, 2);
});

test('a measurement that would overflow the history is rejected', () => {
  assert.ok(matches(SystemMetrics, { temperature: -40, network_in_bytes_per_s: 2 ** 64 }));
  for (const sample of [{ cpu_usage: 1e39 }, { temperature: -1e39 }, { cpu_power_watts: 1e308 }])
    assert.ok(!matches(SystemMetrics, sample));
});
