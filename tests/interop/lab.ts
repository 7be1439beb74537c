import { type ChildProcess, execFile, type StdioOptions, spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { NodeOptions } from '../../src/cluster/gossip/memberlist.ts';
import type { Machine } from '../e2e/support/machine.ts';
import { TestBed } from '../e2e/support/test-bed.ts';
import { until } from '../support/until.ts';
import type { Call, Told } from './node-process.ts';

const run = promisify(execFile);
/** The tool of the agents waits for ever for one that has just ended. */
const toolMsMax = 30_000;
const nodeProcess = fileURLToPath(new URL('./node-process.ts', import.meta.url));
const isHere = (program: string) =>
  ['/usr/bin', '/usr/sbin', '/sbin', '/bin'].some((directory) =>
    existsSync(join(directory, program)),
  );

/** Why the lab cannot be built here; false when it can. */
export function whyNoLab(): string | false {
  if (process.getuid?.() !== 0) return 'needs root, for network namespaces';
  if (!['ip', 'nft', 'nsenter'].every(isHere)) return 'needs iproute2, nftables and util-linux';
  return isHere('serf') ? false : 'needs the serf agent: apt-get install serf';
}

export type Members = ReadonlyMap<string, { status: string; tags: Record<string, string> }>;

/** One host of the lab with one member of the cluster: a real agent, or a node of ours. */
export interface LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs: boolean;
  members(): Promise<Members>;
  join(address: string): Promise<void>;
  setTag(name: string, value: string): Promise<void>;
  sendEvent(name: string, payload: string): Promise<void>;
  /** Acks and responses by node. */
  query(name: string, payload: string, extra?: QueryExtra): Promise<QueryAnswers>;
  leave(): Promise<void>;
  signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): Promise<void>;
  readonly ended: Promise<void>;
}

export interface QueryExtra {
  readonly nodes?: readonly string[];
  readonly tags?: Readonly<Record<string, string>>;
  readonly relayFactor?: number;
}

export interface QueryAnswers {
  readonly acks: readonly string[];
  readonly responses: ReadonlyMap<string, string>;
}

/** A LAN with a machine for each member, 10.77.0.1 and up. */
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

  /** Puts these hosts on a network of their own, or back. */
  async separate(hosts: readonly number[], isApart: boolean): Promise<void> {
    const machines = hosts.map((host) => this.#host(host));
    await (isApart ? this.#bed.lan.separate(machines) : this.#bed.lan.reunite(machines));
  }

  /** In the network of a host, but a child of this process, which can pause and kill it. */
  #command(host: number, ...command: readonly string[]): [string, readonly string[]] {
    return ['nsenter', [`--target=${this.#host(host).firstPid}`, '--net', '--', ...command]];
  }

  #spawn(host: number, command: readonly string[], stdio: StdioOptions): ChildProcess {
    const child = spawn(...this.#command(host, ...command), { stdio });
    this.#children.add(child);
    void exited(child).then(() => this.#children.delete(child));
    return child;
  }

  /** Starts a node of ours. */
  async ours(host: number, options: Partial<NodeOptions> = {}): Promise<OurMember> {
    const name = options.name ?? `our${host}`;
    const address = this.#bed.lan.addressOf(this.#host(host));
    const child = this.#spawn(
      host,
      [process.execPath, nodeProcess],
      ['ignore', 'inherit', 'inherit', 'ipc'],
    );
    const member = new OurMember(child, name, address);
    child.send({ ...options, name, host: address });
    await member.happening(`${name} starts`, ([what]) => what === 'started');
    return member;
  }

  /** Starts a real agent. */
  async real(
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
      return (await run(...inside, { timeout: toolMsMax })).stdout;
    };
    const log = openSync(join(this.directory, `${name}.log`), 'a+');
    const start = () => {
      const child = this.#spawn(host, [...command, ...args], ['ignore', log, log]);
      return {
        child,
        member: new RealMember(child, name, this.#bed.lan.addressOf(this.#host(host)), serf),
      };
    };
    let begun = start();
    await until(`${name} starts`, async () => {
      // Beside other tests there may be no thread left for it: then it ends at once.
      if (begun.child.exitCode !== null || begun.child.signalCode !== null) begun = start();
      try {
        await serf('info');
        return true;
      } catch (error) {
        // One that is there and says nothing for so long never will.
        if (error instanceof Error && 'killed' in error && error.killed)
          begun.child.kill('SIGKILL');
        const said = readFileSync(join(this.directory, `${name}.log`), 'utf8').slice(-2000);
        throw new Error(`${String(error)}\n${said}`, { cause: error });
      }
    });
    closeSync(log);
    return begun.member;
  }
}

function exited(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve();
  return new Promise((resolve) => child.once('exit', () => resolve()));
}

/** A node of this project. */
export class OurMember implements LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs = true;
  readonly ended: Promise<void>;
  readonly #child: ChildProcess;
  readonly #calls = new Map<number, (told: { value?: unknown; problem?: string }) => void>();
  /** All that happened: what, and its particulars. */
  readonly happened: (readonly unknown[])[] = [];
  #lastCall = 0;

  constructor(child: ChildProcess, name: string, address: string) {
    this.#child = child;
    this.name = name;
    this.address = address;
    this.ended = exited(child);
    child.on('message', (told: Told) => {
      if ('happened' in told) this.happened.push([told.happened, ...told.args]);
      else this.#calls.get(told.id)?.(told);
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

  async happening(what: string, matches: (happened: readonly unknown[]) => boolean): Promise<void> {
    await until(what, () => this.happened.some(matches));
  }

  async members(): Promise<Members> {
    const list = await this.call<[string, string, Record<string, string>][]>('members');
    return new Map(list.map(([name, status, tags]) => [name, { status, tags }]));
  }

  async join(address: string): Promise<void> {
    await this.call('join', [address]);
  }

  async setTag(name: string, value: string): Promise<void> {
    const own = (await this.members()).get(this.name)?.tags;
    await this.call('setTags', { ...own, [name]: value });
  }

  async sendEvent(name: string, payload: string): Promise<void> {
    await this.call('sendEvent', name, payload);
  }

  async query(name: string, payload: string, extra: QueryExtra = {}): Promise<QueryAnswers> {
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

/** An agent of HashiCorp. */
export class RealMember implements LabMember {
  readonly name: string;
  readonly address: string;
  readonly isOurs = false;
  readonly ended: Promise<void>;
  readonly #child: ChildProcess;
  /** The command line tool, on the agent's host. */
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

  async query(name: string, payload: string, extra: QueryExtra = {}): Promise<QueryAnswers> {
    const args = ['-format=json', '-timeout=2s', `-relay-factor=${extra.relayFactor ?? 0}`];
    for (const node of extra.nodes ?? []) args.push(`-node=${node}`);
    for (const [tag, expression] of Object.entries(extra.tags ?? {})) {
      args.push('-tag', `${tag}=${expression}`);
    }
    const answer: { Acks?: string[]; Responses?: Record<string, string> } = JSON.parse(
      await this.serf('query', ...args, name, payload),
    );
    return { acks: answer.Acks ?? [], responses: new Map(Object.entries(answer.Responses ?? {})) };
  }

  async leave(): Promise<void> {
    await this.serf('leave');
  }

  async signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): Promise<void> {
    this.#child.kill(signal);
    if (signal === 'SIGKILL') await this.ended;
  }
}
