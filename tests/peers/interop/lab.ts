/** Fixture for Serf interoperability tests: a LAN with real Serf agents and Muster gossip nodes. */
import { type ChildProcess, execFile, type StdioOptions, spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { NodeOptions } from '../../../src/cluster/membership/gossip/testing.ts';
import type { Machine } from '../../e2e/support/machine.ts';
import { TestBed } from '../../e2e/support/test-bed.ts';
import { until } from '../../support/until.ts';
import type { Call, NodeProcessMessage } from './node-process.ts';

const run = promisify(execFile);
/** Timeout for the `serf` CLI, which hangs forever if its agent has just exited. */
const cliTimeoutMs = 30_000;
const nodeProcess = fileURLToPath(new URL('./node-process.ts', import.meta.url));
const isInstalled = (program: string) =>
  ['/usr/bin', '/usr/sbin', '/sbin', '/bin'].some((directory) =>
    existsSync(join(directory, program)),
  );

/** Returns the reason to skip the tests on this machine, or false if they can run. */
export function labSkipReason(): string | false {
  if (process.getuid?.() !== 0) return 'needs root, for network namespaces';
  if (!['ip', 'nft', 'nsenter'].every(isInstalled))
    return 'needs iproute2, nftables and util-linux';
  return isInstalled('serf') ? false : 'needs the serf agent: apt-get install serf';
}

export type Members = ReadonlyMap<string, { status: string; tags: Record<string, string> }>;

/** A cluster member on one host of the lab: either a real Serf agent or a Muster gossip node. */
export interface LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs: boolean;
  members(): Promise<Members>;
  join(address: string): Promise<void>;
  setTag(name: string, value: string): Promise<void>;
  sendEvent(name: string, payload: string): Promise<void>;
  /** Sends a query and returns the acks and responses by node name. */
  query(name: string, payload: string, extra?: QueryExtra): Promise<LabQueryResult>;
  leave(): Promise<void>;
  signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): Promise<void>;
  readonly ended: Promise<void>;
}

export interface QueryExtra {
  readonly nodes?: readonly string[];
  readonly tags?: Readonly<Record<string, string>>;
  readonly relayFactor?: number;
}

export interface LabQueryResult {
  readonly acks: readonly string[];
  readonly responses: ReadonlyMap<string, string>;
}

/** A LAN with one machine per member, at addresses from 10.77.0.1. */
export class Lab {
  readonly #bed: TestBed;
  readonly #hosts: readonly Machine[];
  readonly #children = new Set<ChildProcess>();

  private constructor(bed: TestBed, hosts: readonly Machine[]) {
    this.#bed = bed;
    this.#hosts = hosts;
  }

  static async create(size: number): Promise<Lab> {
    const bed = await TestBed.create();
    const hosts: Machine[] = [];
    for (let host = 1; host <= size; host++) hosts.push(await bed.machine(`host${host}`));
    return new Lab(bed, hosts);
  }

  get directory(): string {
    return this.#bed.directory;
  }

  async destroy(): Promise<void> {
    const ended = [...this.#children].map(exited);
    for (const child of this.#children) child.kill('SIGKILL');
    await Promise.all(ended);
    await this.#bed.destroy();
  }

  #host(host: number): Machine {
    const machine = this.#hosts[host - 1];
    if (machine === undefined) throw new Error(`there is no host ${host}`);
    return machine;
  }

  /** Partitions these hosts from the rest, or heals that partition. */
  async separate(hosts: readonly number[], isPartitioned: boolean): Promise<void> {
    const machines = hosts.map((host) => this.#host(host));
    await (isPartitioned
      ? this.#bed.lan.separate(machines)
      : this.#bed.lan.healSeparation(machines));
  }

  /**
   * Enters only the host's network namespace, so the command stays a direct child that can be
   * signalled.
   */
  #command(host: number, ...command: readonly string[]): [string, readonly string[]] {
    return ['nsenter', [`--target=${this.#host(host).firstPid}`, '--net', '--', ...command]];
  }

  #spawn(host: number, command: readonly string[], stdio: StdioOptions): ChildProcess {
    const child = spawn(...this.#command(host, ...command), { stdio });
    this.#children.add(child);
    void exited(child).then(() => this.#children.delete(child));
    return child;
  }

  /** Starts a Muster gossip node. */
  async startMuster(host: number, options: Partial<NodeOptions> = {}): Promise<OurMember> {
    const name = options.name ?? `our${host}`;
    const address = this.#bed.lan.addressOf(this.#host(host));
    const child = this.#spawn(
      host,
      [process.execPath, nodeProcess],
      ['ignore', 'inherit', 'inherit', 'ipc'],
    );
    const member = new OurMember(child, name, address);
    child.send({ ...options, name, host: address });
    await member.untilEvent(`${name} starts`, ([label]) => label === 'started');
    return member;
  }

  /** Starts a real Serf agent. */
  async startSerf(
    host: number,
    options: { name?: string; encrypt?: string; join?: string; args?: readonly string[] } = {},
  ): Promise<RealMember> {
    const { name = `real${host}`, encrypt, join: peer, args = [] } = options;
    const command = [
      'serf',
      'agent',
      `-node=${name}`,
      `-bind=${this.#bed.lan.addressOf(this.#host(host))}:7946`,
    ];
    command.push(`-event-handler=query:question=echo -n ${name} heard $(cat)`);
    command.push(`-event-handler=user=cat >> ${this.directory}/${name}-$SERF_USER_EVENT`);
    if (encrypt !== undefined) command.push(`-encrypt=${encrypt}`);
    if (peer !== undefined) command.push(`-join=${peer}`);
    const serf = async (...more: string[]) => {
      const inside = this.#command(host, 'serf', ...more);
      return (await run(...inside, { timeout: cliTimeoutMs })).stdout;
    };
    const log = openSync(join(this.directory, `${name}.log`), 'a+');
    const start = () => {
      const child = this.#spawn(host, [...command, ...args], ['ignore', log, log]);
      return {
        child,
        member: new RealMember(child, name, this.#bed.lan.addressOf(this.#host(host)), serf),
      };
    };
    let started = start();
    await until(`${name} starts`, async () => {
      // Under load from other tests the agent may fail to create a thread and exit, so restart it.
      if (started.child.exitCode !== null || started.child.signalCode !== null) started = start();
      try {
        await serf('info');
        return true;
      } catch (error) {
        // An agent that has not responded within the timeout is hung.
        if (error instanceof Error && 'killed' in error && error.killed)
          started.child.kill('SIGKILL');
        const logTail = readFileSync(join(this.directory, `${name}.log`), 'utf8').slice(-2000);
        throw new Error(`${String(error)}\n${logTail}`, { cause: error });
      }
    });
    closeSync(log);
    return started.member;
  }
}

function exited(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve();
  return new Promise((resolve) => child.once('exit', () => resolve()));
}

/** A Muster gossip node in a child process. */
export class OurMember implements LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs = true;
  readonly ended: Promise<void>;
  readonly #child: ChildProcess;
  readonly #calls = new Map<number, (message: { value?: unknown; problem?: string }) => void>();
  /** Every event that the node has reported, as its type followed by its arguments. */
  readonly reportedEvents: (readonly unknown[])[] = [];
  #lastCall = 0;

  constructor(child: ChildProcess, name: string, address: string) {
    this.#child = child;
    this.name = name;
    this.address = address;
    this.ended = exited(child);
    child.on('message', (message: NodeProcessMessage) => {
      if ('happened' in message) this.reportedEvents.push([message.happened, ...message.args]);
      else this.#calls.get(message.id)?.(message);
    });
  }

  call<T>(method: string, ...args: readonly unknown[]): Promise<T> {
    this.#lastCall += 1;
    const call: Call = { id: this.#lastCall, method, args };
    return new Promise((resolve, reject) => {
      this.#calls.set(call.id, ({ value, problem }) => {
        this.#calls.delete(call.id);
        if (problem === undefined) resolve(value as T);
        else reject(new Error(problem));
      });
      this.#child.send(call);
    });
  }

  async untilEvent(
    label: string,
    matches: (happened: readonly unknown[]) => boolean,
  ): Promise<void> {
    await until(label, () => this.reportedEvents.some(matches));
  }

  async members(): Promise<Members> {
    const list = await this.call<[string, string, Record<string, string>][]>('members');
    return new Map(list.map(([name, status, tags]) => [name, { status, tags }]));
  }

  async join(address: string): Promise<void> {
    await this.call('join', [address]);
  }

  async setTag(name: string, value: string): Promise<void> {
    const currentTags = (await this.members()).get(this.name)?.tags;
    await this.call('setTags', { ...currentTags, [name]: value });
  }

  async sendEvent(name: string, payload: string): Promise<void> {
    await this.call('sendEvent', name, payload);
  }

  async query(name: string, payload: string, extra: QueryExtra = {}): Promise<LabQueryResult> {
    const { nodes = [], tags = {}, relayFactor = 0 } = extra;
    const request = { name, payload, requestAck: true, timeoutMs: 2000, relayFactor };
    const { acks, responses } = await this.call<{
      acks: string[];
      responses: [string, string][];
    }>('query', { ...request, filter: { nodes, tags } });
    return { acks, responses: new Map(responses) };
  }

  async leave(): Promise<void> {
    await this.call('leave');
  }

  async signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): Promise<void> {
    this.#child.kill(signal);
    if (signal === 'SIGKILL') await this.ended;
  }
}

/** A HashiCorp Serf agent. */
export class RealMember implements LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs = false;
  readonly ended: Promise<void>;
  readonly #child: ChildProcess;
  /** Runs the `serf` CLI on the agent's host. */
  readonly serf: (...args: string[]) => Promise<string>;

  constructor(
    child: ChildProcess,
    name: string,
    address: string,
    serf: (...args: string[]) => Promise<string>,
  ) {
    this.#child = child;
    this.name = name;
    this.address = address;
    this.serf = serf;
    this.ended = exited(child);
  }

  async members(): Promise<Members> {
    const listed: {
      members: { name: string; status: string; tags: Record<string, string> }[];
    } = JSON.parse(await this.serf('members', '-format=json'));
    return new Map(listed.members.map(({ name, status, tags }) => [name, { status, tags }]));
  }

  async join(address: string): Promise<void> {
    await this.serf('join', address);
  }

  async setTag(name: string, value: string): Promise<void> {
    await this.serf('tags', '-set', `${name}=${value}`);
  }

  async sendEvent(name: string, payload: string): Promise<void> {
    await this.serf('event', name, payload);
  }

  async query(name: string, payload: string, extra: QueryExtra = {}): Promise<LabQueryResult> {
    const args = ['-format=json', '-timeout=2s', `-relay-factor=${extra.relayFactor ?? 0}`];
    for (const node of extra.nodes ?? []) args.push(`-node=${node}`);
    for (const [tag, expression] of Object.entries(extra.tags ?? {})) {
      args.push('-tag', `${tag}=${expression}`);
    }
    const result: { Acks?: string[]; Responses?: Record<string, string> } = JSON.parse(
      await this.serf('query', ...args, name, payload),
    );
    return { acks: result.Acks ?? [], responses: new Map(Object.entries(result.Responses ?? {})) };
  }

  async leave(): Promise<void> {
    await this.serf('leave');
  }

  async signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): Promise<void> {
    this.#child.kill(signal);
    if (signal === 'SIGKILL') await this.ended;
  }
}
