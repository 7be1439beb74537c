/** Benchmark of gossip membership at scale, in simulation. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import type { MemberChange } from '../src/cluster/membership/gossip/model/serf/serf-types.ts';
import { profiles, pushPullIntervalMs } from '../src/domain/cluster/gossip-profile.ts';
import { MembershipNetwork } from '../tests/sim/membership-network.ts';
import { type Series, svgPlot } from './support/svg-plot.ts';

const seed = 1;
const sizes = [10, 50, 254, 1000, 2000];
const losses = [0, 0.1, 0.2, 0.3];
const lossNodes = 254;
/** Time to wait after changing the loss rate before measuring. */
const settleMs = 60_000;
/**
 * In a large cluster, gossip about the initial joins takes minutes to drain at 21 kB/s per node.
 */
const quietMsMax = 600_000;
const timeoutMs = 120_000;
/** Window for counting false failures at each loss rate. */
const falseFailureWindowMs = 120_000;
/** 2,000 nodes with 2,000 member records each, at 2 KB per record. */
const heapMegabytesMax = 16_000;

interface Measurement {
  readonly joinSeconds: number;
  readonly failureSeconds: number;
  readonly bytesPerSecond: number;
}

/**
 * Simulates gossip membership with up to 2,000 virtual nodes. Runs the production state machines
 * and measures convergence time after a join and after a crash, bytes sent per node, and the effect
 * of packet loss. Writes plots to bench/plots.
 */
export async function run(): Promise<void> {
  // The heap limit can only be set at process start.
  const heap = `--max-old-space-size=${heapMegabytesMax}`;
  spawnSync(process.execPath, [heap, import.meta.filename], { stdio: 'inherit' });
}

function simulate(): void {
  const bySize = sizes.map((size) => {
    const seen = measure(cluster(size, 0), size);
    print(`${size} nodes`, seen);
    return [size, seen] as const;
  });
  const byLoss = losses.map((loss) => {
    const network = cluster(lossNodes, loss);
    const from = network.observedChanges.length;
    network.run(falseFailureWindowMs);
    const wrong = network.observedChanges
      .slice(from)
      .filter(({ change }) => change === 'failed').length;
    const seen = measure(network, lossNodes);
    print(`${lossNodes} nodes, ${loss * 100} % loss, ${wrong} false failures`, seen);
    return [loss * 100, { ...seen, wrong }] as const;
  });
  plotSizes(bySize);
  plotLosses(byLoss);
}

/** Builds a fully converged cluster, then applies the loss rate. */
function cluster(size: number, loss: number): MembershipNetwork {
  const network = new MembershipNetwork(seed);
  for (let i = 0; i < size; i++) {
    network.addNode(`n${i}`);
    if (i === 0) continue;
    network.join(`n${i}`, `n${i >> 1}`);
    // Stagger the joins, as in a real cluster.
    network.run(10);
  }
  const found = observedChanges(network, 'join', size * (size - 1), 0);
  checkConverged(network.run(timeoutMs, found), 'the cluster did not converge');
  network.lossShare = loss;
  network.run(settleMs);
  network.run(quietMsMax, () => isQuiet(network));
  return network;
}

/** Returns whether the gossip queues are empty in a sample of ten nodes. */
function isQuiet(network: MembershipNetwork): boolean {
  const nodes = [...network.nodes.values()];
  const some = nodes.filter((_, index) => index % Math.ceil(nodes.length / 10) === 0);
  return some.every(({ serf }) =>
    Object.entries(serf.stats()).every(([name, count]) => count === 0 || !name.endsWith('queue')),
  );
}

function measure(network: MembershipNetwork, size: number): Measurement {
  const sent = () => [...network.nodes.values()].reduce((sum, { sentBytes }) => sum + sentBytes, 0);
  const before = sent();
  // Measure over one push/pull interval, in which every node syncs its full state once. The
  // interval grows with the cluster.
  const idleMs = pushPullIntervalMs(profiles.lan, size);
  network.run(idleMs);
  const bytesPerSecond = (sent() - before) / size / (idleMs / 1000);
  const joined = observedChanges(network, 'join', 2 * size);
  network.addNode('late');
  network.join('late', 'n1');
  const joinMs = checkConverged(network.run(timeoutMs, joined), 'a join did not reach every node');
  network.run(5000);
  const failed = observedChanges(network, 'failed', size, undefined, 'n3');
  network.crash('n3');
  const failureMs = checkConverged(
    network.run(timeoutMs, failed),
    'a crash was not detected by every node',
  );
  return { joinSeconds: joinMs / 1000, failureSeconds: failureMs / 1000, bytesPerSecond };
}

/**
 * Returns a predicate that is true once `count` changes have been observed, optionally only those
 * about one node. Each sighting is scanned once.
 */
function observedChanges(
  network: MembershipNetwork,
  change: MemberChange,
  count: number,
  from = network.observedChanges.length,
  about?: string,
): () => boolean {
  let next = from;
  let seen = 0;
  return () => {
    for (; next < network.observedChanges.length; next++) {
      const sighting = network.observedChanges[next];
      if (sighting?.change !== change) continue;
      if (about === undefined || sighting.subject === about) seen += 1;
    }
    return seen >= count;
  };
}

function checkConverged(tookMs: number, failure: string): number {
  if (tookMs >= timeoutMs) throw new Error(`${failure} within ${timeoutMs / 1000} s`);
  return tookMs;
}

function print(label: string, { joinSeconds, failureSeconds, bytesPerSecond }: Measurement): void {
  console.log(
    `${label}: join converged in ${joinSeconds.toFixed(2)} s, ` +
      `crash in ${failureSeconds.toFixed(2)} s, idle ${bytesPerSecond.toFixed(0)} B/s per node`,
  );
}

/**
 * Without confirmations, a suspicion lasts `suspicionMultiplier` × log10(N) probe intervals. It is
 * preceded by the failed probe's interval and, on average, part of another.
 */
function expectedFailureSeconds(nodes: number): number {
  const { suspicionMultiplier, probeIntervalMs } = profiles.lan;
  return ((suspicionMultiplier * Math.max(1, Math.log10(nodes)) + 1.5) * probeIntervalMs) / 1000;
}

/** Each gossip round reaches `gossipNodes` peers, so the informed set grows exponentially. */
function expectedJoinSeconds(nodes: number): number {
  const { gossipNodes, gossipIntervalMs } = profiles.lan;
  return ((Math.log(nodes) / Math.log(1 + gossipNodes)) * gossipIntervalMs) / 1000;
}

function plotSizes(bySize: readonly (readonly [number, Measurement])[]): void {
  const of = (name: string, pick: (seen: Measurement) => number): Series => ({
    name,
    points: bySize.map(([size, seen]) => [size, pick(seen)]),
  });
  const expected = (name: string, at: (nodes: number) => number): Series => ({
    name,
    points: sizes.map((size) => [size, at(size)]),
    isExpectation: true,
  });
  save('membership-times', {
    title: 'Convergence time (simulated, LAN profile, no loss)',
    xLabel: 'nodes',
    yLabel: 'seconds',
    xScale: 'log',
    series: [
      of('crash, measured', (seen) => seen.failureSeconds),
      expected('crash, expected', expectedFailureSeconds),
      of('join, measured', (seen) => seen.joinSeconds),
      expected('join, expected', expectedJoinSeconds),
    ],
  });
  save('membership-bytes', {
    title: 'Traffic sent by an idle node (simulated, LAN profile)',
    xLabel: 'nodes',
    yLabel: 'bytes per second',
    xScale: 'log',
    series: [of('packets and state syncs', (seen) => seen.bytesPerSecond)],
  });
}

function plotLosses(
  byLoss: readonly (readonly [number, Measurement & { readonly wrong: number }])[],
): void {
  const of = (
    name: string,
    pick: (seen: Measurement & { readonly wrong: number }) => number,
  ): Series => ({
    name,
    points: byLoss.map(([loss, seen]) => [loss, pick(seen)]),
  });
  save('membership-loss', {
    title: `${lossNodes} nodes with packet loss (simulated, LAN profile)`,
    xLabel: '% of packets lost',
    yLabel: 'seconds; failures',
    xScale: 'linear',
    series: [
      of('crash convergence, s', (seen) => seen.failureSeconds),
      of('join convergence, s', (seen) => seen.joinSeconds),
      of('false failures in 2 minutes', (seen) => seen.wrong),
    ],
  });
}

function save(name: string, plot: Parameters<typeof svgPlot>[0]): void {
  writeFileSync(new URL(`./plots/${name}.svg`, import.meta.url), svgPlot(plot));
}

if (import.meta.main) simulate();
