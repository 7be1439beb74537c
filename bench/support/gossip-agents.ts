import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { AgentClient, type HeardMembers } from './agent-client.ts';

/** Ours want one; in a namespace of its own it keeps nothing secret. */
const authKey = 'bench';
const gossipAgent = fileURLToPath(new URL('./gossip-agent.ts', import.meta.url));
const insideVariable = 'MUSTER_BENCH_INSIDE';

/** Whose agents gossip: HashiCorp's, of the Debian package, or ours. */
export const agentKinds = ['serf', 'muster'] as const;
export type AgentKind = (typeof agentKinds)[number];

/** One agent, a process of its own, driven by Serf's agent RPC. */
export interface GossipAgent {
  readonly name: string;
  readonly host: string;
  readonly process: ChildProcess;
  readonly client: AgentClient;
}

/**
 * Runs the program again, alone in a network namespace with a loopback device, and resolves when it ended.
 * In there `isInside` is true.
 *
 * @param script what it does
 * @param rules of nft, for what the network is to do wrong
 */
export async function runInNamespace(
  script: string,
  args: readonly string[] = [],
  rules = '',
): Promise<void> {
  const netns = `muster-bench-${process.pid}${args.join('')}`;
  execFileSync('ip', ['netns', 'add', netns]);
  try {
    execFileSync('ip', ['-n', netns, 'link', 'set', 'lo', 'up']);
    const inside = ['netns', 'exec', netns];
    if (rules !== '') execFileSync('ip', [...inside, 'nft', '-f', '-'], { input: rules });
    const child = spawn('ip', [...inside, process.execPath, script, ...args], {
      stdio: 'inherit',
      env: { ...process.env, [insideVariable]: '1' },
    });
    await once(child, 'exit');
  } finally {
    execFileSync('ip', ['netns', 'del', netns]);
  }
}

export function isInside(): boolean {
  return process.env[insideVariable] !== undefined;
}

/** Starts so many agents, `n0` and on, which know nobody yet. `heard` is told by whom. */
export async function startAgents(
  kind: AgentKind,
  count: number,
  heard: (by: string, ...what: Parameters<HeardMembers>) => void,
): Promise<readonly GossipAgent[]> {
  const started = Array.from({ length: count }, (_, index) => {
    const name = `n${index}`;
    const host = `127.20.0.${index + 1}`;
    return { name, host, process: startAgent(kind, name, host) };
  });
  return Promise.all(
    started.map(async (agent) => {
      const key = kind === 'serf' ? null : authKey;
      const client = await AgentClient.open(agent.host, key, (event, names) =>
        heard(agent.name, event, names),
      );
      return { ...agent, client };
    }),
  );
}

function startAgent(kind: AgentKind, name: string, host: string): ChildProcess {
  if (kind === 'muster') {
    const args = [gossipAgent, name, host, authKey];
    return spawn(process.execPath, args, { stdio: 'ignore' });
  }
  const args = ['agent', `-node=${name}`, `-bind=${host}:7946`, `-rpc-addr=${host}:7373`];
  return spawn('serf', args, { stdio: 'ignore' });
}

/** Ends them at once. */
export async function endAgents(agents: readonly GossipAgent[]): Promise<void> {
  for (const { client } of agents) client.close();
  await Promise.all(
    agents.map(async ({ process: child }) => {
      if (child.exitCode !== null || child.signalCode !== null) return;
      child.kill('SIGKILL');
      await once(child, 'exit');
    }),
  );
}
