/** The fixture for end-to-end tests: a LAN, machines and Muster nodes. */
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before } from 'node:test';
import type { LoginView } from '../../../src/cluster/accounts/api/logins.ts';
import { findDaemonCgroups } from '../../../src/execution/exec-driver/host/daemon-cgroups.ts';
import { createSystemClock } from '../../../src/lib/system/clock.ts';
import { ownerLogin } from '../../support/logins.ts';
import { until } from '../../support/until.ts';
import { Disk } from './disk.ts';
import { Lan } from './lan.ts';
import { Machine } from './machine.ts';
import { MusterNode, type StartOptions } from './muster-node.ts';

export interface MachineOptions {
  /** Gives the machine its own disk, for the data directory. See `testDiskSkipReason`. */
  readonly hasDisk?: boolean;
  /** Sizes such as `1G`, by the name of the machine. Default: 2G. */
  readonly diskSizes?: Readonly<Record<string, string>>;
}

/** A set of machines on one LAN, and the nodes that run on them. */
export class TestBed {
  readonly directory: string;
  readonly lan: Lan;
  readonly nodes: MusterNode[] = [];
  readonly #machines: Machine[] = [];
  /** By cluster id. */
  readonly #logins = new Map<string, LoginView>();

  private constructor(directory: string, lan: Lan) {
    this.directory = directory;
    this.lan = lan;
  }

  static async create(): Promise<TestBed> {
    const directory = await mkdtemp(join(tmpdir(), 'mse-'));
    // Attempts run under their own UIDs and must be able to traverse to their directories.
    await chmod(directory, 0o711);
    return new TestBed(directory, await Lan.create(await createSubdirectory(directory, 'switch')));
  }

  /** Adds a machine without Muster to the LAN. */
  async machine(
    name: string,
    { hasDisk = false, diskSizes }: MachineOptions = {},
  ): Promise<Machine> {
    const directory = await createSubdirectory(this.directory, name);
    const machine = new Machine(
      name,
      directory,
      hasDisk ? await Disk.create(directory, diskSizes?.[name]) : undefined,
    );
    this.#machines.push(machine);
    await machine.powerOn();
    await this.lan.plugIn(machine);
    return machine;
  }

  /** Adds a machine with a node that has not been started. */
  async node(name: string, options: MachineOptions = {}): Promise<MusterNode> {
    const node = new MusterNode(await this.machine(name, options), (id) => this.#loginFor(id));
    this.nodes.push(node);
    return node;
  }

  /** Returns the first admin's login, which all workers share. Undefined without a controller. */
  async #loginFor(clusterId: string): Promise<LoginView | undefined> {
    for (const node of this.nodes) {
      const local = this.#logins.has(clusterId) ? null : node.localNode();
      if (!local?.is_controller || local.cluster.id !== clusterId) continue;
      const login = await ownerLogin(await node.client()).catch(() => undefined);
      if (login) this.#logins.set(clusterId, login);
    }
    return this.#logins.get(clusterId);
  }

  /**
   * Starts a cluster and waits until all nodes are online. The first node is the controller.
   * @param prepare Called for each node before its first start.
   */
  async cluster<const Names extends readonly string[]>(
    names: Names,
    options: StartOptions & MachineOptions = {},
    prepare: (node: MusterNode) => Promise<void> = async () => {},
  ): Promise<{ -readonly [At in keyof Names]: MusterNode }> {
    const nodes: MusterNode[] = [];
    for (const name of names) {
      const node = await this.node(name, options);
      await prepare(node);
      const [first] = nodes;
      if (first) {
        const { code } = await (await first.client()).request('POST /join/codes');
        await node.up({ ...options, join: code });
      } else await node.up(options);
      nodes.push(node);
    }
    const [first] = nodes;
    if (first) await untilOnline(first, names.length);
    // The loop created exactly one node per name.
    return nodes as { -readonly [At in keyof Names]: MusterNode };
  }

  /**
   * Cuts a machine's power. Its peers receive neither a FIN nor an RST, and its own disk loses all
   * unsynced data.
   */
  async cutPower(node: MusterNode): Promise<void> {
    const { machine } = node;
    // Freeze first, so that no process acts on a missing link or a failing disk.
    machine.freeze();
    await this.lan.cut(machine);
    for (const disk of machine.disks) await disk.discardUnsynced();
    await node.powerOff();
    await removeCgroups(node);
  }

  /** Powers a machine on again and reconnects it, without starting its node. */
  async powerOn({ machine }: MusterNode): Promise<void> {
    await machine.powerOn();
    await this.lan.plugIn(machine);
  }

  /** Creates a directory that every task can write to. */
  async sharedDirectory(name: string): Promise<string> {
    const path = await createSubdirectory(this.directory, name);
    await chmod(path, 0o777);
    return path;
  }

  showLogs(): void {
    for (const node of this.nodes) console.log(`--- log of ${node.name}\n${node.log()}\n---`);
  }

  async destroy(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.powerOff()));
    await Promise.all(this.#machines.map((machine) => machine.powerOff()));
    for (const node of this.nodes) await removeCgroups(node);
    await this.lan.destroy();
    await rm(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Waits until exactly `count` nodes are online. */
export async function untilOnline(node: MusterNode, count: number): Promise<void> {
  const isReached = async () => (await node.status()).nodes.online === count;
  await until(`${count} nodes are online`, isReached);
}

/**
 * Sets up a test bed for the enclosing `describe`, and prints the nodes' logs when a test fails.
 */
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

/** A real power-off removes cgroups. Here each test run would leak hundreds of them. */
async function removeCgroups({ home }: MusterNode): Promise<void> {
  await (await findDaemonCgroups(join(home, 'attempts'), createSystemClock()))?.clean();
}

async function createSubdirectory(directory: string, name: string): Promise<string> {
  const path = join(directory, name);
  await mkdir(path);
  await chmod(path, 0o711);
  return path;
}
