/** Measures the daemons' memory, descriptors and threads under a long workload. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterNode } from '../e2e/support/muster-node.ts';

/** Every code path has run by this time, so later growth indicates a leak. */
const baselineMinutes = Number(process.env['SOAK_BASELINE_MINUTES'] ?? 5);
/**
 * JIT-compiled code keeps accumulating after the baseline. The runtime starts a few helper threads only
 * when it first needs them, and a worker has just five threads before that.
 */
const growthMax = { megabytes: 1.25, descriptors: 1.1, threads: 1.5 };

/** A daemon's resource usage. */
interface Usage {
  readonly megabytes: number;
  readonly descriptors: number;
  readonly threads: number;
}

async function usageOf(node: MusterNode): Promise<Usage> {
  const pid = await node.pid();
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const read = (name: string) => Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1]);
  return {
    megabytes: read('VmRSS') / 1024,
    threads: read('Threads'),
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
  };
}

/** Returns the median of each field over one minute, because a single sample may hit a burst. */
async function measureForMinute(node: MusterNode): Promise<Usage> {
  const samples: Usage[] = [];
  for (let second = 0; second < 60; second += 3) {
    samples.push(await usageOf(node));
    await delay(3000);
  }
  const median = (read: (held: Usage) => number) =>
    samples.map(read).toSorted((one, other) => one - other)[samples.length >> 1] ?? Number.NaN;
  return {
    megabytes: median((held) => held.megabytes),
    descriptors: median((held) => held.descriptors),
    threads: median((held) => held.threads),
  };
}

async function watch(
  node: MusterNode,
  minutes: number,
): Promise<{ name: string; held: readonly Usage[] }> {
  const held: Usage[] = [];
  while (held.length < minutes) held.push(await measureForMinute(node));
  return { name: node.name, held };
}

/**
 * Repeats each activity for the whole time. Reports the usage of every minute, and asserts that it is
 * bounded.
 */
export async function assertNoLeaks(
  t: TestContext,
  { nodes, minutes }: { readonly nodes: readonly MusterNode[]; readonly minutes: number },
  activities: readonly (() => Promise<unknown>)[],
): Promise<void> {
  const ended = new AbortController();
  const repeat = async (act: () => Promise<unknown>) => {
    while (!ended.signal.aborted) await act();
  };
  const watched = Promise.all(nodes.map((node) => watch(node, minutes)));
  const [histories] = await Promise.all([
    watched.finally(() => ended.abort()),
    ...activities.map(repeat),
  ]);
  const grown: string[] = [];
  for (const { name, held } of histories) {
    for (const metric of ['megabytes', 'descriptors', 'threads'] as const) {
      const series = held.map((one) => one[metric]);
      // Print the whole series, because a leak and a one-time step have the same end points.
      const line = `${name}, ${metric} per minute: ${series.map(Math.round).join(' ')}`;
      t.diagnostic(line);
      const before = series[baselineMinutes - 1] ?? 0;
      const after = series.at(-1) ?? Infinity;
      // An unreadable value is NaN, which fails this comparison.
      const isBounded = after <= before * growthMax[metric];
      if (!isBounded) grown.push(line);
    }
  }
  assert.deepEqual(grown, [], `usage grew beyond the limit after minute ${baselineMinutes}`);
}
