import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before } from 'node:test';
import { groupsOf } from '../../../src/drivers/process/host.ts';
import { createSystemClock } from '../../../src/lib/system/clock.ts';
import { until } from '../../support/until.ts';
import { Lan } from './lan.ts';
import { Machine } from './machine.ts';
import { MusterNode, type StartOptions } from './muster-node.ts';

/** Machines on one LAN, and the nodes on them. */
export class TestBed {
  readonly directory: string;
  readonly lan: Lan;
  readonly nodes: MusterNode[] = [];
  readonly #machines: Machine[] = [];

  private constructor(directory: string, lan: Lan) {
    this.directory = directory;
    this.lan = lan;
  }

  static async create(): Promise<TestBed> {
    const directory = await mkdtemp(join(tmpdir(), 'mse-'));
    // Attempts run under uids of their own and must get through to their folders.
    await chmod(directory, 0o711);
    return new TestBed(directory, await Lan.create(await subfolder(directory, 'switch')));
  }

  /** A machine on the LAN, without Muster. */
  async machine(name: string): Promise<Machine> {
    const machine = new Machine(name, await subfolder(this.directory, name));
    this.#machines.push(machine);
    await machine.powerOn();
    await this.lan.plugIn(machine);
    return machine;
  }

  /** A machine with a node that is not started yet. */
  async node(name: string): Promise<MusterNode> {
    const node = new MusterNode(await this.machine(name));
    this.nodes.push(node);
    return node;
  }

  /**
   * Nodes of one cluster, all online; the first is its controller.
   * @param prepare is called for each before its first start
   */
  async cluster<const Names extends readonly string[]>(
    names: Names,
    options: StartOptions = {},
    prepare: (node: MusterNode) => Promise<void> = async () => {},
  ): Promise<{ -readonly [At in keyof Names]: MusterNode }> {
    const nodes: MusterNode[] = [];
    for (const name of names) {
      const node = await this.node(name);
      await prepare(node);
      const [first] = nodes;
      if (first) {
        // In tests, people work at any of the machines.
        const wanted = { local_role: 'operator' } as const;
        const { code } = await (await first.client()).request('POST /join/codes', wanted);
        await node.up({ ...options, join: code });
      } else await node.up(options);
      nodes.push(node);
    }
    const [first] = nodes;
    if (first) await untilOnline(first, names.length);
    // One for each name.
    return nodes as { -readonly [At in keyof Names]: MusterNode };
  }

  /** Gives a machine that lost its power, power and cable again; its node is not started. */
  async powerOn({ machine }: MusterNode): Promise<void> {
    await machine.powerOn();
    await this.lan.plugIn(machine);
  }

  /** A folder that every task may write to. */
  async sharedDirectory(name: string): Promise<string> {
    const path = await subfolder(this.directory, name);
    await chmod(path, 0o777);
    return path;
  }

  showLogs(): void {
    for (const node of this.nodes) console.log(`--- log of ${node.name}\n${node.log()}\n---`);
  }

  async destroy(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.powerOff()));
    await Promise.all(this.#machines.map((machine) => machine.powerOff()));
    // They go with a real machine's power; here a run would leave hundreds in the kernel.
    for (const { home } of this.nodes) {
      await (await groupsOf(join(home, 'attempts'), createSystemClock()))?.clean();
    }
    await this.lan.destroy();
    await rm(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Resolves once that many nodes are online. */
export async function untilOnline(node: MusterNode, count: number): Promise<void> {
  const isSo = async () => (await node.status()).nodes.online === count;
  await until(`${count} nodes are online`, isSo);
}

/** A test bed for the tests of one `describe`; when one fails, the logs of the nodes are shown. */
export function useTestBed(prepare: (bed: TestBed) => Promise<void>): void {
  let bed: TestBed | undefined;
  before(async () => {
    bed = await TestBed.create();
    try {
      await prepare(bed);
    } catch (error) {
      bed.showLogs();
      throw error;
    }
  });
  afterEach((context) => {
    if ('passed' in context && !context.passed) bed?.showLogs();
  });
  after(() => bed?.destroy());
}

async function subfolder(directory: string, name: string): Promise<string> {
  const path = join(directory, name);
  await mkdir(path);
  await chmod(path, 0o711);
  return path;
}
