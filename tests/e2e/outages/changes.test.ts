/**
 * The table of everyday changes to a machine: a late network, a new address, a power cut and a pause. Each
 * happens twice, while the Python and TypeScript clients and the CLI have work in progress. The changes to
 * disks are in ../services/faults.test.ts.
 *
 * The rows mostly wait, so they are divided into lanes, which run concurrently on separate LANs.
 */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { timeoutMs, until } from '../../support/until.ts';
import type { Running } from '../support/execute.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { TestBed, untilOnline } from '../support/test-bed.ts';

const start = { env: { MUSTER_MEMORY_LEND: '50m', MUSTER_WORKER_CPUS: '2' } };
const pauseMs = 90_000;
/** How long a busy worker waits for its client. */
const absenceMs = 120_000;
const onWorker = ['--on', 'worker', '--isolation', 'none', '--cpus', '0.1', '--retries', '1'];
const pythonCalls = ['map-1', 'map-2', 'run-1', 'submit-1', 'submit-2'];
const scriptCalls = ['script-1', 'script-2'];
const command = `echo command-1 >>"$0/calls"; echo before
  until [ -e "$0/finish" ]; do sleep 0.5; done; echo after`;

/** A controller, a worker, and a client's machine that is not a node. The client uses a host name. */
class Home {
  readonly bed: TestBed;
  readonly controller: MusterNode;
  readonly worker: MusterNode;
  readonly client: MusterNode;
  #key = '';
  #rounds = 0;

  constructor(bed: TestBed, controller: MusterNode, worker: MusterNode, client: MusterNode) {
    this.bed = bed;
    this.controller = controller;
    this.worker = worker;
    this.client = client;
  }

  static async create(bed: TestBed): Promise<Home> {
    const [controller, worker] = await bed.cluster(['controller', 'worker'], start);
    const home = new Home(bed, controller, worker, await bed.node('client'));
    const key = await controller.expect('keys', 'create', '--role', 'admin', '--name', 'a', '-q');
    home.#key = key.trim();
    await home.#writeHosts();
    await home.#useHosts();
    return home;
  }

  async #writeHosts(): Promise<void> {
    const line = `${this.bed.lan.addressOf(this.controller.machine)} controller.test\n`;
    await writeFile(join(this.bed.directory, 'hosts'), line);
  }

  async #useHosts(): Promise<void> {
    const hosts = join(this.bed.directory, 'hosts');
    await this.client.machine.expect('mount', '--bind', hosts, '/etc/hosts');
  }

  async removeAddress({ machine }: MusterNode): Promise<void> {
    await machine.expect('ip', 'address', 'flush', 'dev', 'eth0');
  }

  async addAddress({ machine }: MusterNode): Promise<void> {
    const address = `${this.bed.lan.addressOf(machine)}/24`;
    await machine.expect('ip', 'address', 'add', address, 'dev', 'eth0');
    await this.#writeHosts();
  }

  async powerOn(node: MusterNode): Promise<void> {
    await this.bed.powerOn(node);
    await (node === this.client ? this.#useHosts() : node.up(start));
  }

  /** Waits until both nodes are online at their current addresses, and the worker runs a task. */
  async untilHealthy(): Promise<void> {
    const expected = [this.controller, this.worker].map(
      ({ name, machine }) => `${name} online ${this.bed.lan.addressOf(machine)}`,
    );
    await until('the nodes are online at their addresses', async () => {
      const nodes = await this.controller.nodes();
      const found = nodes.map(({ name, state, address }) => `${name} ${state} ${address}`);
      assert.deepEqual(found.toSorted(), expected);
      return true;
    });
    // Gossip can report a restarted node just before its new control link replaces the dead one.
    await this.controller.expect('run', ...onWorker, '--', 'true');
  }

  /** Starts the programs of the client, and waits until each of their workers is inside a call. */
  async startWork(): Promise<Work> {
    const directory = await this.bed.sharedDirectory(`round-${++this.#rounds}`);
    await writeFile(join(directory, 'calls'), '');
    await this.client.machine.expect('chmod', '666', join(directory, 'calls'));
    const env = {
      MUSTER_SERVER: 'https://controller.test:7443',
      MUSTER_API_KEY: this.#key,
      PYTHONPATH: join(import.meta.dirname, '../../../clients/python'),
    };
    const options = { env, isLongRunning: true };
    const driven = { ...options, cwd: import.meta.dirname, stdin: '', keepStdinOpen: true };
    const { machine } = this.client;
    const work = new Work(directory, [
      machine.start('python3', ['-B', 'work.py', directory], driven),
      machine.start(process.execPath, ['work.ts', directory], driven),
      this.client.start(['run', ...onWorker, '--', 'sh', '-c', command, directory], options),
    ]);
    await until('the first calls are running', async () => {
      assert.equal((await work.calls()).length, 5, work.errors);
      return true;
    });
    return work;
  }
}

/** What the Python and TypeScript programs print. A failed read yields its error. */
interface Report {
  readonly leased: string;
  readonly unleased: string;
  readonly results: readonly string[];
}

/** The programs that judge one round. */
class Work {
  readonly #directory: string;
  readonly #programs: readonly [python: Running, script: Running, cli: Running];

  constructor(directory: string, programs: readonly [Running, Running, Running]) {
    this.#directory = directory;
    this.#programs = programs;
  }

  get errors(): string {
    return this.#programs.map(({ stderr }) => stderr).join('\n');
  }

  /** Returns the name of each call that has started, once for each start. */
  async calls(): Promise<string[]> {
    return (await readFile(join(this.#directory, 'calls'), 'utf8')).split('\n').slice(0, -1);
  }

  /** Lets the calls return, and checks what the programs get. */
  async finish({ repeatsCalls = false, losesMemory = false }: Change): Promise<void> {
    const [python, script, cli] = this.#programs;
    await writeFile(join(this.#directory, 'finish'), '');
    for (const { child } of [python, script]) child.stdin?.end('\n');
    await until('the programs have ended', () => {
      const codes = this.#programs.map(({ child }) => child.exitCode);
      assert.ok(!codes.includes(null), `exit codes ${JSON.stringify(codes)}\n${this.errors}`);
      return true;
    });
    for (const { exitCode, stderr } of await Promise.all(this.#programs.map((it) => it.ended)))
      assert.equal(exitCode, 0, stderr);
    for (const [program, calls] of [
      [python, pythonCalls],
      [script, scriptCalls],
    ] as const) {
      const { leased, unleased, results } = JSON.parse(program.stdout) as Report;
      assert.deepEqual({ leased, results }, { leased: 'kept', results: calls });
      assert.match(unleased, losesMemory ? /region is lost/ : /^kept$/);
    }
    assert.match(cli.stdout, /before\nafter\n$/);
    if (repeatsCalls) return;
    const all = ['command-1', ...pythonCalls, ...scriptCalls];
    assert.deepEqual((await this.calls()).toSorted(), all.toSorted(), 'each call runs once');
  }
}

interface Change {
  /** Resolves when the machine is back on the network. */
  apply(home: Home, node: MusterNode): Promise<void>;
  /** Whether the calls may be moved to new workers, which repeat them. */
  readonly repeatsCalls?: boolean;
  readonly losesMemory?: boolean;
  /** Whether the client's programs die, so that new ones judge the result. */
  readonly endsWork?: boolean;
}

const restart: Change = {
  async apply(_, node) {
    await node.stop();
    // Several liveness checks fail meanwhile.
    await delay(12_000);
    await node.up(start);
  },
};

const lateNetwork: Change = {
  async apply(home, node) {
    // A client that is running loses its address, as a laptop does when it wakes up.
    if (node !== home.client) await node.stop();
    await home.removeAddress(node);
    if (node !== home.client) await node.up(start);
    await delay(15_000);
    await home.addAddress(node);
  },
};

const newAddress: Change = {
  async apply(home, node) {
    await home.removeAddress(node);
    home.bed.lan.renumber(node.machine);
    await home.addAddress(node);
  },
};

const powerCut: Change = {
  async apply(home, node) {
    const { bed, controller, worker, client } = home;
    await bed.cutPower(node);
    if (node === controller) await delay(15_000);
    if (node === worker) await untilOnline(controller, 1);
    if (node === client) await untilAbandoned(home);
    await home.powerOn(node);
  },
};

/** Checks that the cluster releases what the libraries of a vanished client were using. */
async function untilAbandoned({ controller, worker }: Home): Promise<void> {
  const api = await controller.client();
  const haveExited = async () =>
    (await api.all('GET /tasks', { state: 'running' })).every((task) => !task.program);
  await until('the workers of the functions have exited', haveExited, absenceMs + timeoutMs);
  // tests/soak/vanished-client.test.ts waits until the probes have freed the regions.
  const sockets = await worker.machine.expect(
    'ss',
    '-Htno',
    'state',
    'established',
    'sport',
    '9999',
  );
  for (const line of sockets.trim().split('\n')) assert.match(line, /timer:\((keepalive|on),/);
}

const pause: Change = {
  async apply({ bed }, { machine }) {
    machine.freeze();
    await bed.lan.cut(machine);
    await delay(pauseMs);
    await bed.lan.heal(machine);
    machine.thaw();
  },
  repeatsCalls: true,
};

type Row = readonly [machine: 'controller' | 'worker' | 'client', what: string, change: Change];

const lanes: readonly (readonly Row[])[] = [
  [['controller', 'pauses for 90 s', pause]],
  [['worker', 'pauses for 90 s', pause]],
  [['client', 'pauses for 90 s', { ...pause, repeatsCalls: false }]],
  [['client', 'loses power', { ...powerCut, endsWork: true }]],
  [
    ['controller', 'gets its network late', { ...lateNetwork, repeatsCalls: true }],
    ['controller', 'gets a new address', { ...newAddress, repeatsCalls: true }],
    ['controller', 'loses power', { ...powerCut, repeatsCalls: true }],
  ],
  [
    ['worker', 'gets its network late', { ...lateNetwork, repeatsCalls: true }],
    ['worker', 'gets a new address', { ...newAddress, repeatsCalls: true }],
    ['worker', 'loses power', { ...powerCut, repeatsCalls: true, losesMemory: true }],
  ],
  [
    ['client', 'gets its network late', lateNetwork],
    ['client', 'gets a new address', newAddress],
    ['controller', 'restarts', restart],
  ],
];

/** Returns the seconds from the end of each change until all programs had their results. */
async function runRow(home: Home, [machine, , change]: Row): Promise<number[]> {
  const seconds = [];
  for (const _ of ['first', 'second']) {
    let work = await home.startWork();
    await change.apply(home, home[machine]);
    const startMs = performance.now();
    await home.untilHealthy();
    if (change.endsWork) work = await home.startWork();
    await work.finish(change);
    seconds.push(Math.round((performance.now() - startMs) / 1000));
  }
  return seconds;
}

describe('everyday changes to a machine', () => {
  const beds: TestBed[] = [];
  const outcomes = new Map<Row, { readonly bed: TestBed; readonly seconds: Promise<number[]> }>();

  before(async () => {
    let turn: Promise<unknown> = Promise.resolve();
    for (const lane of lanes) {
      const bed = await TestBed.create();
      beds.push(bed);
      // Starting a cluster needs CPU time, so the lanes take turns.
      const home = turn.then(() => Home.create(bed));
      turn = home.catch(() => {});
      let previous = turn;
      for (const row of lane) {
        const seconds = previous.then(async () => runRow(await home, row));
        outcomes.set(row, { bed, seconds });
        previous = seconds.catch(() => {});
      }
    }
  });
  after(() => Promise.all(beds.map((bed) => bed.destroy())));

  for (const row of lanes.flat()) {
    const name = `the ${row[0]} ${row[1]}`;
    test(name, async () => {
      const { bed, seconds } = outcomes.get(row) ?? assert.fail('the row has not started');
      const found = await seconds.catch((error: unknown) => {
        bed.showLogs();
        throw error;
      });
      console.log(`${name}: recovered after ${found.join(' s and ')} s`);
    });
  }
});
