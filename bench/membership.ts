/** Benchmark of gossip membership against HashiCorp Serf. */
import { readFileSync } from 'node:fs';
import {
  type AgentKind,
  agentKinds,
  type GossipAgent,
  isInNamespace,
  killAgents,
  runInNamespace,
  startAgents,
} from './support/gossip-agents.ts';
import { cpuMilliseconds, residentMegabytes } from './support/node.ts';

const sizes = [5, 20, 50];
/** Twice the push/pull (full state sync) interval. */
const idleSeconds = 60;
const rounds = 5;

/**
 * Gossip membership compared with Debian's serf. Every agent is a separate process with the LAN
 * profile and no encryption. Measures join convergence, failure detection after `kill -9`, and the
 * cost of an idle node. Requires root to create a network namespace, which keeps other traffic out
 * of the byte counts.
 */
export async function run(): Promise<void> {
  if (!isInNamespace()) return runInNamespace(import.meta.filename);
  for (const size of sizes) {
    for (const kind of agentKinds) {
      const figures: Figures[] = [];
      for (let round = 0; round < rounds; round++)
        figures.push(await measure(kind, size, round === 0));
      print(kind, size, figures);
    }
  }
}

interface Figures {
  readonly joinMs: number;
  /** Failure detection time of each surviving node, sorted. */
  readonly failedMs: readonly number[];
  /** Measured in the first round only. */
  readonly idle: IdleCost | null;
}

/** Resource usage of one idle node. */
interface IdleCost {
  readonly bytesPerSecond: number;
  /** Percent of one core. */
  readonly cpuPercent: number;
  readonly megabytes: number;
}

async function measure(kind: AgentKind, size: number, withIdle: boolean): Promise<Figures> {
  const victim = `n${size - 1}`;
  const seen = new Map(Array.from({ length: size }, (_, index) => [`n${index}`, 1]));
  const failures = new Map<string, number>();
  const converged = Promise.withResolvers<void>();
  const detected = Promise.withResolvers<void>();
  const agents = await startAgents(kind, size, (by, event, names) => {
    if (event === 'member-join') {
      const others = names.filter((name) => name !== by).length;
      seen.set(by, (seen.get(by) ?? 0) + others);
      if ([...seen.values()].every((known) => known === size)) converged.resolve();
    } else if (names.includes(victim) && !failures.has(by)) {
      failures.set(by, performance.now());
      if (failures.size === size - 1) detected.resolve();
    }
  });
  const joinedAt = performance.now();
  for (const { client } of agents.slice(1)) client.join(agents[0]?.host ?? '');
  await converged.promise;
  const joinMs = performance.now() - joinedAt;
  const idle = withIdle ? await idleCost(agents) : null;
  const killedAt = performance.now();
  agents.at(-1)?.process.kill('SIGKILL');
  await detected.promise;
  const failedMs = [...failures.values()].map((at) => at - killedAt).toSorted((a, b) => a - b);
  await killAgents(agents);
  return { joinMs, failedMs, idle };
}

async function idleCost(agents: readonly GossipAgent[]): Promise<IdleCost> {
  // Wait for the gossip caused by the joins to finish.
  await new Promise((resolve) => setTimeout(resolve, 5000));
  const cpu = () => agents.reduce((sum, { process: { pid = 0 } }) => sum + cpuMilliseconds(pid), 0);
  const before = { cpuMs: cpu(), bytes: loopbackBytes() };
  await new Promise((resolve) => setTimeout(resolve, idleSeconds * 1000));
  const perNode = idleSeconds * agents.length;
  return {
    bytesPerSecond: (loopbackBytes() - before.bytes) / perNode,
    cpuPercent: (cpu() - before.cpuMs) / 10 / perNode,
    megabytes: residentMegabytes(agents[0]?.process.pid ?? 0),
  };
}

/** Returns the total loopback traffic in this network namespace, including headers. */
function loopbackBytes(): number {
  const line = readFileSync('/proc/net/dev', 'utf8')
    .split('\n')
    .find((text) => text.trim().startsWith('lo:'));
  return Number(line?.split(':')[1]?.trim().split(/\s+/)[0]);
}

function print(kind: string, size: number, all: readonly Figures[]): void {
  const seconds = (ms: number | undefined) => ((ms ?? 0) / 1000).toFixed(2);
  const joined = all.map(({ joinMs }) => joinMs).toSorted((a, b) => a - b);
  const failed = all.flatMap(({ failedMs }) => failedMs).toSorted((a, b) => a - b);
  const { bytesPerSecond = 0, cpuPercent = 0, megabytes = 0 } = all[0]?.idle ?? {};
  console.log(
    `${kind.padEnd(6)} ${String(size).padStart(2)} nodes: ` +
      `converged in ${seconds(joined[joined.length >> 1])} s, ` +
      `failed p50 ${seconds(failed[failed.length >> 1])} max ${seconds(failed.at(-1))} s; ` +
      `idle ${bytesPerSecond.toFixed(0)} B/s, ${cpuPercent.toFixed(2)} % of a core, ` +
      `${megabytes.toFixed(0)} MB`,
  );
}

if (import.meta.main) await run();
