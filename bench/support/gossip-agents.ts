/** Starts Serf and Muster gossip agents in an isolated network namespace. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { AgentClient, type MemberEventListener } from './agent-client.ts';

const gossipAgent = fileURLToPath(new URL('./gossip-agent.ts', import.meta.url));
const insideVariable = 'MUSTER_BENCH_INSIDE';

/** The gossip implementations to compare: HashiCorp Serf (Debian's package) and Muster. */
export const agentKinds = ['serf', 'muster'] as const;
export type AgentKind = (typeof agentKinds)[number];

/** An agent process and the means to control it. */
export interface GossipAgent {
  readonly name: string;
  readonly host: string;
  readonly process: ChildProcess;
  readonly client: Pick<AgentClient, 'join' | 'close'>;
}

/**
 * Runs a script in a new network namespace that has only a loopback device, and waits for it to
 * exit. `isInNamespace` returns true in that process.
 *
 * @param script Path of the script.
 * @param rules An nftables ruleset that injects network faults.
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

export function isInNamespace(): boolean {
  return process.env[insideVariable] !== undefined;
}

/**
 * Starts `count` unjoined agents named `n0`, `n1` and so on. `onMembers` also gets the observer's
 * name.
 */
export async function startAgents(
  kind: AgentKind,
  count: number,
  onMembers: (by: string, ...details: Parameters<MemberEventListener>) => void,
): Promise<readonly GossipAgent[]> {
  const start = kind === 'serf' ? startSerfAgent : startMusterAgent;
  return Promise.all(
    Array.from({ length: count }, (_, index) => {
      const name = `n${index}`;
      return start(name, `127.20.0.${index + 1}`, (event, names) => onMembers(name, event, names));
    }),
  );
}

async function startSerfAgent(
  name: string,
  host: string,
  onMembers: MemberEventListener,
): Promise<GossipAgent> {
  const args = ['agent', `-node=${name}`, `-bind=${host}:7946`, `-rpc-addr=${host}:7373`];
  const child = spawn('serf', args, { stdio: 'ignore' });
  return { name, host, process: child, client: await AgentClient.open(host, onMembers) };
}

async function startMusterAgent(
  name: string,
  host: string,
  onMembers: MemberEventListener,
): Promise<GossipAgent> {
  const child = spawn(process.execPath, [gossipAgent, name, host], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  const lines = createInterface({ input: child.stdout });
  await once(lines, 'line');
  lines.on('line', (line) => {
    const [event = '', ...names] = line.split(' ');
    onMembers(event, names);
  });
  const client = {
    join: (address: string) => void child.stdin.write(`${address}\n`),
    close: () => lines.close(),
  };
  return { name, host, process: child, client };
}

/** Kills the agents and waits for them to exit. */
export async function killAgents(agents: readonly GossipAgent[]): Promise<void> {
  for (const { client } of agents) client.close();
  await Promise.all(
    agents.map(async ({ process: child }) => {
      if (child.exitCode !== null || child.signalCode !== null) return;
      child.kill('SIGKILL');
      await once(child, 'exit');
    }),
  );
}
