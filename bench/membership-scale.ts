import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import type { MemberChange } from '../src/cluster/gossip/model/serf/serf-types.ts';
import { profiles, pushPullIntervalMs } from '../src/cluster/gossip/model/swim/profile.ts';
import { MembershipNetwork } from '../tests/sim/membership-network.ts';
import { type Series, svgPlot } from './support/svg-plot.ts';

const seed = 1;
const sizes = [10, 50, 254, 1000, 2000];
const losses = [0, 0.1, 0.2, 0.3];
const lossNodes = 254;
/** After the loss has changed, before anything is measured. */
const settleMs = 60_000;
/** Gossip about so many joins at once takes minutes where nodes are many: 21 kB/s are told by each. */
const quietMsMax = 600_000;
const timeoutMs = 120_000;
/** At each loss, for accusations of nodes that are well. */
const calmMs = 120_000;
/** 2,000 nodes that know 2,000 members each: 2 KB for each of them. */
const heapMegabytesMax = 16_000;

interface Seen {
  readonly joinSeconds: number;
  readonly failureSeconds: number;
  readonly bytesPerSecond: number;
}

/**
 * The production machines of membership in a simulator, up to 2,000 virtual nodes: until a join and a
 * crash are known everywhere, bytes per node, and what loss of packets does. Plots in bench/plots.
 */
export async function run(): Promise<void> {
  // The bound of a heap is set when its process starts.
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
    const from = network.sightings.length;
    network.run(calmMs);
    const wrong = network.sightings.slice(from).filter(({ change }) => change === 'failed').length;
    const seen = measure(network, lossNodes);
    print(`${lossNodes} nodes, ${loss * 100} % loss, ${wrong} false failures`, seen);
    return [loss * 100, { ...seen, wrong }] as const;
  });
  plotSizes(bySize);
  plotLosses(byLoss);
}

/** A cluster in which all see all, then at that loss. */
function cluster(size: number, loss: number): MembershipNetwork {
  const network = new MembershipNetwork(seed);
  for (let i = 0; i < size; i++) {
    network.addNode(`n${i}`);
    if (i === 0) continue;
    network.join(`n${i}`, `n${i >> 1}`);
    // As machines come: not all in the same millisecond.
    network.run(10);
  }
  const found = sightings(network, 'join', size * (size - 1), 0);
  must(network.run(timeoutMs, found), 'not all found each other');
  network.lossShare = loss;
  network.run(settleMs);
  network.run(quietMsMax, () => isQuiet(network));
  return network;
}

/** Is nothing waiting to be gossiped, in ten nodes of all? */
function isQuiet(network: MembershipNetwork): boolean {
  const nodes = [...network.nodes.values()];
  const some = nodes.filter((_, index) => index % Math.ceil(nodes.length / 10) === 0);
  return some.every(({ serf }) =>
    Object.entries(serf.stats()).every(([name, count]) => count === 0 || !name.endsWith('queue')),
  );
}

function measure(network: MembershipNetwork, size: number): Seen {
  const sent = () => [...network.nodes.values()].reduce((sum, { sentBytes }) => sum + sentBytes, 0);
  const before = sent();
  // Every node exchanges whole states once in that time, which grows with the cluster.
  const idleMs = pushPullIntervalMs(profiles.lan, size);
  network.run(idleMs);
  const bytesPerSecond = (sent() - before) / size / (idleMs / 1000);
  const joined = sightings(network, 'join', 2 * size);
  network.addNode('late');
  network.join('late', 'n1');
  const joinMs = must(network.run(timeoutMs, joined), 'a join was missed');
  network.run(5000);
  const failed = sightings(network, 'failed', size, undefined, 'n3');
  network.crash('n3');
  const failureMs = must(network.run(timeoutMs, failed), 'a crash was missed');
  return { joinSeconds: joinMs / 1000, failureSeconds: failureMs / 1000, bytesPerSecond };
}

/** Whether so many changes were seen, of whomever or of one node; looks at each sighting once. */
function sightings(
  network: MembershipNetwork,
  change: MemberChange,
  count: number,
  from = network.sightings.length,
  about?: string,
): () => boolean {
  let next = from;
  let seen = 0;
  return () => {
    for (; next < network.sightings.length; next++) {
      const sighting = network.sightings[next];
      if (sighting?.change !== change) continue;
      if (about === undefined || sighting.about === about) seen += 1;
    }
    return seen >= count;
  };
}

function must(tookMs: number, problem: string): number {
  if (tookMs >= timeoutMs) throw new Error(`${problem} within ${timeoutMs / 1000} s`);
  return tookMs;
}

function print(what: string, { joinSeconds, failureSeconds, bytesPerSecond }: Seen): void {
  console.log(
    `${what}: a join known everywhere after ${joinSeconds.toFixed(2)} s, ` +
      `a crash after ${failureSeconds.toFixed(2)} s, idle ${bytesPerSecond.toFixed(0)} B/s per node`,
  );
}

/**
 * The suspicion that nobody shortens lasts `suspicionMultiplier` × log10(N) probe intervals; before it
 * come the probe's own interval and, on average, part of another.
 */
function expectedFailureSeconds(nodes: number): number {
  const { suspicionMultiplier, probeIntervalMs } = profiles.lan;
  return ((suspicionMultiplier * Math.max(1, Math.log10(nodes)) + 1.5) * probeIntervalMs) / 1000;
}

/** Each round of gossip tells `gossipNodes` others: those who know grow by that factor. */
function expectedJoinSeconds(nodes: number): number {
  const { gossipNodes, gossipIntervalMs } = profiles.lan;
  return ((Math.log(nodes) / Math.log(1 + gossipNodes)) * gossipIntervalMs) / 1000;
}

function plotSizes(bySize: readonly (readonly [number, Seen])[]): void {
  const of = (name: string, pick: (seen: Seen) => number): Series => ({
    name,
    points: bySize.map(([size, seen]) => [size, pick(seen)]),
  });
  const expected = (name: string, at: (nodes: number) => number): Series => ({
    name,
    points: sizes.map((size) => [size, at(size)]),
    isExpectation: true,
  });
  save('membership-times', {
    title: 'Until every node knows (simulated, LAN profile, no loss)',
    xLabel: 'nodes',
    yLabel: 'seconds',
    xScale: 'log',
    series: [
      of('crash, seen', (seen) => seen.failureSeconds),
      expected('crash, expected', expectedFailureSeconds),
      of('join, seen', (seen) => seen.joinSeconds),
      expected('join, expected', expectedJoinSeconds),
    ],
  });
  save('membership-bytes', {
    title: 'What an idle node sends (simulated, LAN profile)',
    xLabel: 'nodes',
    yLabel: 'bytes per second',
    xScale: 'log',
    series: [of('packets and exchanges of states', (seen) => seen.bytesPerSecond)],
  });
}

function plotLosses(
  byLoss: readonly (readonly [number, Seen & { readonly wrong: number }])[],
): void {
  const of = (name: string, pick: (seen: Seen & { readonly wrong: number }) => number): Series => ({
    name,
    points: byLoss.map(([loss, seen]) => [loss, pick(seen)]),
  });
  save('membership-loss', {
    title: `${lossNodes} nodes with lost packets (simulated, LAN profile)`,
    xLabel: '% of packets lost',
    yLabel: 'seconds; failures',
    xScale: 'linear',
    series: [
      of('crash known everywhere, s', (seen) => seen.failureSeconds),
      of('join known everywhere, s', (seen) => seen.joinSeconds),
      of('false failures in 2 minutes', (seen) => seen.wrong),
    ],
  });
}

function save(name: string, plot: Parameters<typeof svgPlot>[0]): void {
  writeFileSync(new URL(`./plots/${name}.svg`, import.meta.url), svgPlot(plot));
}

if (import.meta.main) simulate();
