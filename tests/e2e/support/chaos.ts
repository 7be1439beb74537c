/** Random fault injection for the end-to-end chaos test. */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Random } from '../../../src/lib/testing/random.ts';
import { isSoak } from '../../support/soak.ts';
import { fakeClock } from './fake-clock.ts';
import type { MusterNode } from './muster-node.ts';
import type { TestBed } from './test-bed.ts';

/** Mean interval between two faults on one machine. */
const pauseMs = 1500;
/** Longest time for which a daemon is frozen. For comparison, leases last 30 s. */
const maxFreezeMs = isSoak ? 45_000 : 4000;
/** Clock offsets at which certificates stay valid, given that they are backdated by one hour. */
const wrongClocks = ['-40m', '+2h', '+1d'];

interface Fault {
  readonly name: string;
  readonly weight: number;
  /** Injects the fault, and reverts it after a delay. */
  run(node: MusterNode, random: Random): Promise<void>;
}

/** Injects random faults on several machines concurrently until `stop` is called. */
export class Chaos {
  /** The injected faults, in order. */
  readonly history: string[] = [];
  readonly #bed: TestBed;
  readonly #controller: MusterNode;
  /** Mount point of the controller's store. */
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

  /**
   * Starts injecting faults on a node. The faults and their durations depend only on the seed.
   * @param untilReady Awaited before the pause that precedes each fault.
   */
  injectFaults(node: MusterNode, untilReady?: () => Promise<unknown>): void {
    const random = new Random(this.#seed * 100 + this.#bed.nodes.indexOf(node));
    const running = this.#injectFaults(node, random, untilReady);
    // `stop` also reports this failure, but log it now because it may cause later failures.
    running.catch((error: unknown) => console.log(`chaos: a fault on ${node.name} failed:`, error));
    this.#loops.push(running);
  }

  /** Resolves when all faults have been reverted. Rejects if a node could not be restarted. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await Promise.all(this.#loops);
  }

  async #injectFaults(
    node: MusterNode,
    random: Random,
    untilReady?: () => Promise<unknown>,
  ): Promise<void> {
    const faults = this.#daemonFaults();
    faults.push(...(node === this.#controller ? this.#storeFaults() : this.#machineFaults()));
    // Inject each fault once in random order, then choose by weight.
    const first = faults
      .map((fault) => ({ fault, order: random.float() }))
      .toSorted((a, b) => a.order - b.order);
    for (;;) {
      await untilReady?.();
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
        name: 'daemon restart',
        weight: 2,
        run: async (node, random) => {
          await node.stop();
          await this.#pause(random.integer(0, 500));
          await node.up();
        },
      },
      {
        name: 'kill -9 of a busy runner',
        weight: 4,
        run: async (node, random) => {
          const runners = node.machine.busyRunners();
          if (runners.length > 0) process.kill(random.pick(runners).pid, 'SIGKILL');
        },
      },
      {
        name: 'SIGSTOP of a busy runner, never resumed',
        weight: 2,
        run: async (node, random) => {
          const runners = node.machine.busyRunners();
          if (runners.length > 0) process.kill(random.pick(runners).pid, 'SIGSTOP');
        },
      },
      {
        name: 'daemon freeze (SIGSTOP)',
        weight: 2,
        run: async (node, random) => {
          await node.pause();
          await this.#pause(random.integer(200, maxFreezeMs));
          await node.resume();
        },
      },
      {
        name: 'clock skew until the next restart',
        weight: 1,
        run: async (node, random) => {
          await node.stop();
          await node.up({ env: (await fakeClock(random.pick(wrongClocks), node.machine)) ?? {} });
        },
      },
    ];
  }

  #storeFaults(): Fault[] {
    return [
      {
        name: 'full store disk',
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
    const briefPause = (random: Random) => this.#pause(random.integer(200, 3000));
    return [
      {
        name: 'brief network disconnection',
        weight: 2,
        run: async ({ machine }, random) => {
          await lan.cut(machine);
          await briefPause(random);
          await lan.heal(machine);
        },
      },
      {
        name: 'packets to the controller dropped',
        weight: 1,
        run: async ({ machine }, random) => {
          await lan.dropOneWay(machine, controller);
          await briefPause(random);
          await lan.healOneWay(machine, controller);
        },
      },
      {
        name: 'packets from the controller dropped',
        weight: 1,
        run: async ({ machine }, random) => {
          await lan.dropOneWay(controller, machine);
          await briefPause(random);
          await lan.healOneWay(controller, machine);
        },
      },
      {
        name: 'power failure',
        weight: 1,
        run: async (node, random) => {
          await node.powerOff();
          await briefPause(random);
          await this.#bed.powerOn(node);
          await node.up();
        },
      },
    ];
  }

  /** Waits for `ms`, or until `stop` is called. */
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
