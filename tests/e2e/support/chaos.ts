import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Random } from '../../../src/lib/testing/random.ts';
import { isSoak } from '../../support/soak.ts';
import { fakeClock } from './fake-clock.ts';
import type { MusterNode } from './muster-node.ts';
import type { TestBed } from './test-bed.ts';

/** Average pause between two faults of one machine. */
const pauseMs = 1500;
/** The longest that a daemon stands still; leases last 30 s. */
const standstillMs = isSoak ? 45_000 : 4000;
/** Certificates begin an hour before they are made. */
const wrongClocks = ['-40m', '+2h', '+1d'];

interface Fault {
  readonly name: string;
  readonly weight: number;
  /** Does it, and undoes it after a while. */
  run(node: MusterNode, random: Random): Promise<void>;
}

/** Faults at random on several machines at once, until it is told to stop. */
export class Chaos {
  /** What was done, in order. */
  readonly history: string[] = [];
  readonly #bed: TestBed;
  readonly #controller: MusterNode;
  /** The disk of its store. */
  readonly #storeDisk: string;
  readonly #seed: number;
  readonly #stopped = new AbortController();
  readonly #loops: Promise<void>[] = [];

  constructor(bed: TestBed, controller: MusterNode, storeDisk: string, seed: number) {
    this.#bed = bed;
    this.#controller = controller;
    this.#storeDisk = storeDisk;
    this.#seed = seed;
  }

  /** Begins with a machine. What happens to it, and after what pauses, depends on the seed alone. */
  disturb(node: MusterNode): void {
    const random = new Random(this.#seed * 100 + this.#bed.nodes.indexOf(node));
    const running = this.#disturb(node, random);
    // Who stops it sees the failure, too; by then much may have gone wrong because of it.
    running.catch((error: unknown) => console.log(`chaos: ${this.history.at(-1)} failed:`, error));
    this.#loops.push(running);
  }

  /** Resolves when everything is mended. Rejects when a node could not be started again. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await Promise.all(this.#loops);
  }

  async #disturb(node: MusterNode, random: Random): Promise<void> {
    const faults = this.#daemonFaults();
    faults.push(...(node === this.#controller ? this.#storeFaults() : this.#machineFaults()));
    // Each of them once, and then by their weights.
    const first = faults
      .map((fault) => ({ fault, order: random.float() }))
      .toSorted((a, b) => a.order - b.order);
    for (;;) {
      await this.#pause(random.exponential(pauseMs));
      if (this.#stopped.signal.aborted) return;
      const fault = first.pop()?.fault ?? pick(faults, random);
      this.history.push(`${node.name}: ${fault.name}`);
      await fault.run(node, random);
    }
  }

  #daemonFaults(): Fault[] {
    return [
      {
        name: 'kill -9 of the daemon',
        weight: 4,
        run: async (node, random) => {
          await node.kill();
          await this.#pause(random.integer(0, 1500));
          await node.up();
        },
      },
      {
        name: 'the daemon is stopped and started',
        weight: 2,
        run: async (node, random) => {
          await node.stop();
          await this.#pause(random.integer(0, 500));
          await node.up();
        },
      },
      {
        name: 'kill -9 of a supervisor at work',
        weight: 4,
        run: async (node, random) => {
          const runners = node.machine.busyRunners();
          if (runners.length > 0) process.kill(random.pick(runners).pid, 'SIGKILL');
        },
      },
      {
        name: 'a supervisor at work is stopped, and nobody lets it go on',
        weight: 2,
        run: async (node, random) => {
          const runners = node.machine.busyRunners();
          if (runners.length > 0) process.kill(random.pick(runners).pid, 'SIGSTOP');
        },
      },
      {
        name: 'the daemon stands still (SIGSTOP)',
        weight: 2,
        run: async (node, random) => {
          await node.pause();
          await this.#pause(random.integer(200, standstillMs));
          await node.resume();
        },
      },
      {
        name: 'its clock is wrong until its next start',
        weight: 1,
        run: async (node, random) => {
          await node.stop();
          await node.up({ env: (await fakeClock(random.pick(wrongClocks))) ?? {} });
        },
      },
    ];
  }

  #storeFaults(): Fault[] {
    return [
      {
        name: 'the disk of the store is full',
        weight: 2,
        run: async ({ machine }, random) => {
          const ballast = join(this.#storeDisk, 'ballast');
          await machine.execute('dd', ['if=/dev/zero', `of=${ballast}`, 'bs=64k']);
          await this.#pause(random.integer(200, 3000));
          await machine.expect('rm', ballast);
        },
      },
    ];
  }

  #machineFaults(): Fault[] {
    const { lan } = this.#bed;
    const controller = this.#controller.machine;
    const aMoment = (random: Random) => this.#pause(random.integer(200, 3000));
    return [
      {
        name: 'the cable is out for a moment',
        weight: 2,
        run: async ({ machine }, random) => {
          await lan.cut(machine);
          await aMoment(random);
          await lan.heal(machine);
        },
      },
      {
        name: 'it cannot send',
        weight: 1,
        run: async ({ machine }, random) => {
          await lan.dropOneWay(machine, controller);
          await aMoment(random);
          await lan.healOneWay(machine, controller);
        },
      },
      {
        name: 'it cannot hear',
        weight: 1,
        run: async ({ machine }, random) => {
          await lan.dropOneWay(controller, machine);
          await aMoment(random);
          await lan.healOneWay(controller, machine);
        },
      },
      {
        name: 'the machine loses power',
        weight: 1,
        run: async (node, random) => {
          await node.powerOff();
          await aMoment(random);
          await this.#bed.powerOn(node);
          await node.up();
        },
      },
    ];
  }

  /** Ends early when it is over. */
  async #pause(ms: number): Promise<void> {
    await delay(ms, undefined, { signal: this.#stopped.signal }).catch(() => {});
  }
}

function pick(faults: readonly Fault[], random: Random): Fault {
  const total = faults.reduce((sum, { weight }) => sum + weight, 0);
  let left = random.float() * total;
  for (const fault of faults) {
    left -= fault.weight;
    if (left < 0) return fault;
  }
  return random.pick(faults);
}
