import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Cli, commandName } from '../../cli/cli.ts';
import { connect } from '../../client/connect.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { NodeView } from '../../cluster/nodes/api.ts';
import { nodeListView } from '../../cluster/nodes/cli/views.ts';
import { shellWords } from '../../lib/command-text.ts';
import { reworded, toMusterError } from '../../lib/errors.ts';
import { startInBackground } from './launch.ts';

const nodesDefault = 3;
const readyMs = 60_000;
const stopMs = 20_000;
const pollMs = 50;
/**
 * None is that of a node which runs here already, on all addresses. They stay the same, since the nodes of a
 * kept folder look for each other where they were. Memory is lent at any port that is free.
 */
const labPorts = [
  ...['--http-port', '17443', '--link-port', '17947', '--gossip-port', '17946'],
  ...['--gateway-port', '18443', '--beacon-port', '17100'],
];

interface LabOptions {
  readonly nodes?: number;
  readonly directory?: string;
}

/** A node that ends is back after this long: the others have missed it by then. */
const awayMs = 20_000;

/** One node of the lab. */
interface LabNode {
  readonly home: string;
  child: ChildProcess;
}

/** Starts the nodes, and again when they end, until Ctrl-C: people try what happens when machines fail. */
export async function lab(cli: Cli, _: readonly string[], options: LabOptions): Promise<number> {
  const kept = options.directory === undefined ? undefined : resolve(options.directory);
  const directory = kept ?? (await mkdtemp(join(tmpdir(), 'muster-lab-')));
  await mkdir(directory, { recursive: true, mode: 0o711 });
  // The nodes' tasks must get through to their folders; else these would be elsewhere, and stay there.
  if (kept === undefined) await chmod(directory, 0o711);
  const nodes: LabNode[] = [];
  const stopping = new AbortController();
  const interrupted = new Promise<undefined>((done) => {
    // Whoever presses it twice must not leave nodes behind.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => done(undefined));
  });
  const count = options.nodes ?? nodesDefault;
  const starting = startAll(cli, directory, { count, nodes, signal: stopping.signal });
  try {
    const upkeep = starting.then(() =>
      Promise.all(
        nodes.map((node, at) => keepUp(cli, node, at + 1, { directory, signal: stopping.signal })),
      ),
    );
    await Promise.race([interrupted, upkeep]);
    return 0;
  } finally {
    stopping.abort();
    await cli.note('stopping …');
    await Promise.all(nodes.map(stop));
    // One more may have been on its way. How its start fails now is of no interest.
    await starting.catch(() => {});
    await Promise.all(nodes.map(stop));
    if (kept === undefined) await rm(directory, { recursive: true, force: true });
  }
}

interface LabPlan {
  readonly count: number;
  /** Filled as the processes start. */
  readonly nodes: LabNode[];
  /** No further node is started. */
  readonly signal: AbortSignal;
}

async function startAll(
  cli: Cli,
  directory: string,
  { count, nodes, signal }: LabPlan,
): Promise<void> {
  for (let number = 1; number <= count; number++) {
    const home = join(directory, `node-${number}`);
    const first = nodes[0];
    const code = first && (await inviteFrom(first.home));
    if (signal.aborted) return;
    await cli.note(`starting node ${number} of ${count} on 127.0.0.${number} …`);
    const onSpawn = (child: ChildProcess) => nodes.push({ home, child });
    await startOne(cli, home, number, { code, onSpawn }).catch(orSecondLab);
  }
  await greet(cli, join(directory, 'node-1'), count);
}

async function startOne(
  cli: Cli,
  home: string,
  number: number,
  started: {
    /** Counts for who is in no cluster yet. */
    readonly code: string | undefined;
    readonly onSpawn: (child: ChildProcess) => void;
  },
): Promise<void> {
  await startInBackground(cli, {
    home,
    args: ['--bind', `127.0.0.${number}`, '--name', `lab-${number}`, ...labPorts],
    // The first makes a cluster, whatever this machine is told to join. What there is once on a machine
    // belongs to its own node.
    secrets: {
      MUSTER_JOIN: started.code ?? '',
      MUSTER_SOCKET_GROUP: undefined,
      MUSTER_AGENT_RPC: undefined,
    },
    timeoutMs: readyMs,
    // Ctrl-C shall reach the lab alone, which then ends its nodes with their tasks.
    detached: true,
    onReport: () => {},
    onSpawn: started.onSpawn,
  });
}

/** Starts the node again whenever it has ended, until the lab does. Rejects then, or when it cannot. */
async function keepUp(
  cli: Cli,
  node: LabNode,
  number: number,
  { directory, signal }: { readonly directory: string; readonly signal: AbortSignal },
): Promise<void> {
  for (;;) {
    if (!hasEnded(node)) await once(node.child, 'exit');
    if (signal.aborted) return;
    await cli.note(`lab-${number} has ended; it is back in ${awayMs / 1000} s`);
    await delay(awayMs, undefined, { signal });
    // It knows its cluster, unless somebody let it leave.
    const invite = () => inviteFrom(join(directory, 'node-1')).catch(() => undefined);
    const code = number === 1 ? undefined : await invite();
    signal.throwIfAborted();
    const onSpawn = (child: ChildProcess) => {
      node.child = child;
    };
    await startOne(cli, node.home, number, { code, onSpawn });
  }
}

function hasEnded({ child }: LabNode): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

/** What the daemon suggests, another port, the lab has no flag for. */
function orSecondLab(error: unknown): never {
  if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
  const suggestion = 'does another lab run here? end it first, there is room for one';
  throw reworded(error, { suggestion });
}

async function inviteFrom(home: string): Promise<string> {
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  try {
    return (await client.request('POST /join/codes')).code;
  } finally {
    await client.close();
  }
}

async function greet(cli: Cli, home: string, count: number): Promise<void> {
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  let url: string;
  try {
    await cli.showList(nodeListView, await untilOnline(client, count), '');
    ({ url } = await client.request('POST /signin-links'));
  } finally {
    await client.close();
  }
  const name = commandName();
  await cli.note(
    `\nThe lab is ready. Its console:\n\n  ${url}\n\nIn another terminal:\n\n` +
      `  export ${shellWords([`MUSTER_HOME=${home}`])}\n` +
      `  ${name} run -- hostname\n  ${name} run --on lab-${count} -- uname -a\n  ${name} nodes list\n\n` +
      'Ctrl-C here ends it.',
  );
}

/** The nodes once all have their link, or as they are after a while. */
async function untilOnline(client: MusterClient, count: number): Promise<readonly NodeView[]> {
  const deadline = performance.now() + readyMs;
  for (;;) {
    const nodes = await client.all('GET /nodes');
    const online = nodes.filter(({ state }) => state === 'online');
    if (online.length === count || performance.now() > deadline) return nodes;
    await delay(pollMs);
  }
}

/** Ends a node with its tasks; by force when it does not end. */
async function stop({ home, child }: LabNode): Promise<void> {
  if (hasEnded({ home, child })) return;
  // Never rejects.
  const ended = Promise.allSettled([once(child, 'exit')]);
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  const asked = client
    .request('POST /node/shutdown', { kill_tasks: true })
    .catch(() => child.kill('SIGTERM'));
  const isLate = await Promise.race([ended.then(() => false), delay(stopMs, true, { ref: false })]);
  if (isLate) child.kill('SIGKILL');
  await ended;
  await client.close();
  await asked;
}
