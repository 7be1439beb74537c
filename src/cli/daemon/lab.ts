/** Handler for `muster lab`, which runs a multi-node test cluster on loopback addresses. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../client/connect.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { NodeView } from '../../core/nodes/api/nodes.ts';
import { shellWords } from '../../lib/command-text.ts';
import { errorText, reworded, toMusterError } from '../../lib/errors.ts';
import { type Cli, commandName } from '../cli.ts';
import { nodeTableView } from '../nodes/views.ts';
import { whileNoting } from '../progress.ts';
import { assertDemoCanRun, runDemo } from './lab-demo.ts';
import { startInBackground } from './launch.ts';

const nodesDefault = 3;
const readyMs = 60_000;
const stopMs = 20_000;
const pollMs = 50;
/**
 * These ports avoid the defaults, which a real node may have bound on all addresses. They are fixed
 * because nodes in a reused directory reconnect to their previous addresses. The memory server
 * picks any free port.
 */
const labPorts = [
  ...['--http-port', '17443', '--link-port', '17947', '--gossip-port', '17946'],
  ...['--gateway-port', '18443', '--beacon-port', '17100'],
];

interface LabOptions {
  readonly nodes?: number;
  readonly directory?: string;
  readonly demo?: boolean;
}

/** Delay before restarting a node that exited; long enough for the others to detect the failure. */
const restartDelayMs = 20_000;

interface LabNode {
  readonly home: string;
  child: ChildProcess;
}

/**
 * Runs the lab until Ctrl-C. Nodes that exit are restarted, so that users can try out failures. Without a
 * terminal, the demo ends the lab.
 */
export async function lab(cli: Cli, _: readonly string[], options: LabOptions): Promise<number> {
  if (options.demo) assertDemoCanRun();
  const persistentDirectory =
    options.directory === undefined ? undefined : resolve(options.directory);
  const directory = persistentDirectory ?? (await mkdtemp(join(tmpdir(), 'muster-lab-')));
  await mkdir(directory, { recursive: true, mode: 0o711 });
  // Tasks must be able to traverse this directory. Otherwise the nodes would create the work
  // directories outside it, where the lab never deletes them.
  if (persistentDirectory === undefined) await chmod(directory, 0o711);
  const nodes: LabNode[] = [];
  const stopping = new AbortController();
  const interrupted = new Promise<undefined>((done) => {
    // Keep the handlers installed, so that a second Ctrl-C does not orphan the nodes.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => done(undefined));
  });
  const count = options.nodes ?? nodesDefault;
  const { signal } = stopping;
  const controllerHome = join(directory, 'node-1');
  const starting = startAll(cli, directory, { count, nodes, signal });
  let demo: Promise<boolean> | undefined;
  const run = async () => {
    await starting;
    const online = withClient(controllerHome, (client) => untilOnline(client, count));
    await whileNoting(cli, 'still waiting for the nodes', online);
    signal.throwIfAborted();
    if (options.demo) {
      demo = showDemo(cli, controllerHome, { nodes, signal });
      if (!(await demo)) return 1;
      if (!cli.out.isTty) return 0;
    }
    await printReady(cli, controllerHome, count);
    await Promise.all(nodes.map((node, at) => supervise(cli, node, at + 1, { directory, signal })));
    return 0;
  };
  try {
    return (await Promise.race([interrupted, run()])) ?? 0;
  } finally {
    stopping.abort();
    // The nodes must stop even if the output is closed.
    await Promise.allSettled([cli.note('stopping …'), demo]);
    await whileNoting(cli, 'still stopping', Promise.all(nodes.map(stop)));
    // Another node may still have been starting. Ignore its error and stop it too.
    await starting.catch(() => {});
    await Promise.all(nodes.map(stop));
    if (persistentDirectory === undefined) await rm(directory, { recursive: true, force: true });
  }
}

interface LabPlan {
  readonly count: number;
  /** Nodes are appended as they are spawned. */
  readonly nodes: LabNode[];
  /** Once aborted, no more nodes are started. */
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
    await startOne(cli, home, number, { code, onSpawn }).catch(rethrowWithLabHint);
  }
}

/** Returns whether every step of the demo succeeded. */
async function showDemo(
  cli: Cli,
  home: string,
  { nodes, signal }: Omit<LabPlan, 'count'>,
): Promise<boolean> {
  const [, ...workers] = nodes.map((node, at) => ({
    name: `lab-${at + 1}`,
    pid: node.child.pid ?? Number.NaN,
    async restart() {
      await stop(node);
      await startAgain(cli, node, at + 1);
    },
  }));
  try {
    await withClient(home, (client) => runDemo(cli, { home, client, workers, signal }));
    return true;
  } catch (error) {
    if (signal.aborted) return false;
    await cli.err.write(
      `muster: the demo failed: ${errorText(error)}\n` +
        `To check this machine, run: ${commandName()} doctor\n`,
    );
    return false;
  }
}

async function startOne(
  cli: Cli,
  home: string,
  number: number,
  started: {
    /** The join code for the lab's cluster. A node that is already a member ignores the code. */
    readonly code: string | undefined;
    readonly onSpawn: (child: ChildProcess) => void;
  },
): Promise<void> {
  const starting = startInBackground(cli, {
    home,
    args: ['--bind', `127.0.0.${number}`, '--name', `lab-${number}`, ...labPorts],
    // Override inherited settings: the first node must create a cluster even if MUSTER_JOIN is set.
    secrets: { MUSTER_JOIN: started.code ?? '' },
    timeoutMs: readyMs,
    // Only the lab process should receive Ctrl-C; it then stops the nodes and their tasks.
    detached: true,
    onReport: () => {},
    onSpawn: started.onSpawn,
  });
  await whileNoting(cli, `still starting lab-${number}`, starting);
}

/**
 * Restarts the node whenever it exits, until `signal` aborts. Rejects if a restart fails or is
 * aborted.
 */
async function supervise(
  cli: Cli,
  node: LabNode,
  number: number,
  { directory, signal }: { readonly directory: string; readonly signal: AbortSignal },
): Promise<void> {
  for (;;) {
    if (!hasEnded(node)) await once(node.child, 'exit');
    if (signal.aborted) return;
    await cli.note(`lab-${number} exited; restarting it in ${restartDelayMs / 1000} s`);
    await delay(restartDelayMs, undefined, { signal });
    // A restarted node needs a new join code only if it has left the cluster.
    const invite = () => inviteFrom(join(directory, 'node-1')).catch(() => undefined);
    const code = number === 1 ? undefined : await invite();
    signal.throwIfAborted();
    await startAgain(cli, node, number, code);
  }
}

async function startAgain(cli: Cli, node: LabNode, number: number, code?: string): Promise<void> {
  const onSpawn = (child: ChildProcess) => {
    node.child = child;
  };
  await startOne(cli, node.home, number, { code, onSpawn });
}

function hasEnded({ child }: LabNode): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

/**
 * Rethrows a startup error. The daemon's suggestion to use another port is replaced, because
 * `muster lab` has no port flags.
 */
function rethrowWithLabHint(error: unknown): never {
  if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
  const suggestion = 'only one lab can run at a time; check whether another is running';
  throw reworded(error, { suggestion });
}

async function withClient<T>(home: string, use: (client: MusterClient) => Promise<T>): Promise<T> {
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  try {
    return await use(client);
  } finally {
    await client.close();
  }
}

async function inviteFrom(home: string): Promise<string> {
  return (await withClient(home, (client) => client.request('POST /join/codes'))).code;
}

async function printReady(cli: Cli, home: string, count: number): Promise<void> {
  const { url } = await withClient(home, async (client) => {
    const nodes = await untilOnline(client, count);
    await cli.showList(nodeTableView(nodes), nodes, '');
    return await client.request('POST /signin-links');
  });
  const name = commandName();
  await cli.note(
    `\nThe lab is ready. Console:\n\n  ${url}\n\nIn another terminal:\n\n` +
      `  export ${shellWords([`MUSTER_HOME=${home}`])}\n` +
      `  ${name} run --each -- printenv MUSTER_NODE\n  ${name} run --on lab-${count} -- uname -a\n  ${name} nodes list\n\n` +
      'Press Ctrl-C here to stop the lab.',
  );
}

/** Waits until all nodes are online or the timeout expires, and returns the nodes. */
async function untilOnline(client: MusterClient, count: number): Promise<readonly NodeView[]> {
  const deadline = performance.now() + readyMs;
  for (;;) {
    const nodes = await client.all('GET /nodes');
    const online = nodes.filter(({ state }) => state === 'online');
    if (online.length === count || performance.now() > deadline) return nodes;
    await delay(pollMs);
  }
}

/** Stops a node and its tasks. Sends SIGKILL if the node does not exit in time. */
async function stop({ home, child }: LabNode): Promise<void> {
  if (hasEnded({ home, child })) return;
  // With `allSettled`, this promise never rejects, even if the child emits an error.
  const ended = Promise.allSettled([once(child, 'exit')]);
  const client = await connect({ socketPath: join(home, 'muster.sock') });
  const shutdown = client
    .request('POST /node/shutdown', { kill_tasks: true })
    .catch(() => child.kill('SIGTERM'));
  const timedOut = await Promise.race([
    ended.then(() => false),
    delay(stopMs, true, { ref: false }),
  ]);
  if (timedOut) child.kill('SIGKILL');
  await ended;
  await client.close();
  await shutdown;
}
