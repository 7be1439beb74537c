/**
 * Runs one deterministic simulation of the scheduler: a workload under random faults, followed by a
 * fault-free period in which the cluster must converge.
 */
import { defaultTiming, type Timing } from '../../src/domain/tasks/timing.ts';
import { Chaos } from './chaos.ts';
import { Controller } from './controller.ts';
import { type Faults, randomFaults } from './faults.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { ServiceWorkload } from './services.ts';
import { SimStore } from './store.ts';
import { type Groups, Workload } from './workload.ts';
import { World } from './world.ts';

/** Production timing, but with a lower maximum retry backoff to keep runs short. */
const timing: Timing = { ...defaultTiming, retryDelayMaxMs: 120_000 };

/** After the last fault, cancelled tasks must end within this time. */
const cancelMsMax = 200_000;
/**
 * All nodes have reconnected this long after the last fault. It allows for late detection of dead
 * links.
 */
const reconnectMs = 180_000;
/** Time allowed for killing stray processes. */
const strayMsMax = 30_000;
/** Time allowed for all tasks to end, including lease expiry, retries and waits. */
const endMsMax = 24 * 3_600_000;
/** Time allowed for cleanup after the last task has ended. */
const cleanMs = 60_000;
/**
 * Multiple of the mean delay to wait for messages in flight. Delays are exponential, so one message
 * in 500 million takes longer.
 */
const delaysMax = 20;

/** Statistics of one simulation run. */
export interface Summary {
  readonly seed: number;
  readonly faults: Faults;
  readonly simulatedMs: number;
  readonly eventCount: number;
  readonly taskCount: number;
  readonly attemptCount: number;
  readonly replicaCount: number;
  readonly bundledCount: number;
  readonly givenBackCount: number;
  readonly preemptionCount: number;
}

/** A failed run. The message has the seed, the faults, the trace and the replay command. */
export class SeedFailure extends Error {
  constructor(
    seed: number,
    faults: Faults,
    cause: Error & { trace?: readonly string[] },
    groups?: Groups,
  ) {
    const active = Object.entries(faults).filter(([, value]) => Number.isFinite(value));
    const text = [
      `seed ${seed}: ${cause.message}`,
      `faults: ${active.map(([name, value]) => `${name} ${Math.round(value * 1e4) / 1e4}`).join(', ')}`,
      ...(cause.trace ?? []),
      `replay: node tools/launch/run.js tests/sim/run.ts --seed ${seed}${groups ? ` --${groups}` : ''}`,
    ];
    super(text.join('\n'));
    if (cause.name !== 'SimFailure') this.cause = cause;
    this.name = 'SeedFailure';
  }
}

/**
 * Runs the simulation for one seed. Throws SeedFailure if an invariant is violated.
 * @param groups Adds multi-node jobs or job arrays to the workload.
 */
export function simulate(seed: number, groups?: Groups): Summary {
  const world = new World(seed);
  const faults = randomFaults(world.random);
  try {
    return runScenario(world, seed, faults, groups);
  } catch (error) {
    throw new SeedFailure(
      seed,
      faults,
      error instanceof Error ? error : new Error(String(error)),
      groups,
    );
  }
}

function runScenario(world: World, seed: number, faults: Faults, groups?: Groups): Summary {
  const { random } = world;
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const controller = new Controller({ world, oracle, store, timing, faults });
  const environment = { world, oracle, controller, timing, faults };
  const newMachine = (index: number) => {
    const milliCpus = index === 0 ? 4000 : random.pick([500, 1000, 2000, 8000]);
    const memoryBytes = index === 0 ? 2 ** 32 : random.pick([1, 2, 8]) * 2 ** 30;
    const capacity = { milliCpus, memoryBytes };
    return new Machine(environment, `n${index}`, { capacity, tags: [] });
  };
  const chaos = new Chaos({ environment, store, newMachine });
  const workload = new Workload(world, controller, store, groups);
  const services = new ServiceWorkload(world, controller, store);
  // Even seeds treat the first machine as the controller's own, whose contact proves nothing.
  if (seed % 2 === 0) controller.ownNodeId = 'n0';
  controller.start();
  for (let count = random.integer(1, 5); count > 0; count--) chaos.join();
  workload.start();
  // A multi-node job may need whole nodes, which replicas would never release.
  if (groups !== 'gangs' && random.chance(0.5)) services.start();
  chaos.start();
  world.runUntil(random.logarithmic(120_000, 1_800_000));
  world.note('all', 'no more faults');
  chaos.end();
  workload.endCancels();
  services.end();
  world.runUntil(world.nowMs + reconnectMs);
  const strays = oracle.strays();
  world.runUntil(world.nowMs + strayMsMax);
  oracle.checkStraysExited(strays);
  world.runUntil(world.nowMs + cancelMsMax);
  oracle.checkCancelsDone();
  workload.end();
  // A commit in progress may still add a task.
  world.runUntil(world.nowMs + 10_000);
  const goneNodeId = chaos.gone?.id ?? null;
  workload.cancelStuckTasks(goneNodeId);
  world.runUntil(world.nowMs + endMsMax, () => !store.hasBatchTasks);
  const machines = chaos.machines.filter(({ id }) => store.nodes.has(id) && id !== goneNodeId);
  services.finish(machines, goneNodeId, faults.delayMs);
  world.runUntil(world.nowMs + endMsMax, () => store.activeCount === 0);
  world.runUntil(world.nowMs + cleanMs + delaysMax * faults.delayMs);
  oracle.finish();
  checkClean(world, chaos, controller, store);
  return {
    seed,
    faults,
    simulatedMs: world.nowMs,
    eventCount: world.eventCount,
    bundledCount: [...store.tasks.values()].filter(({ bundle }) => bundle).length,
    givenBackCount: [...store.tasks.values()].filter(({ givenBack }) => givenBack).length,
    taskCount: store.tasks.size,
    attemptCount: oracle.runCount,
    replicaCount: [...store.tasks.values()].filter(({ spec }) => spec.lifetime === 'service')
      .length,
    preemptionCount: [...store.attempts.values()].filter(({ state }) => state === 'preempted')
      .length,
  };
}

/** Checks that no state remains in memory or on the nodes' disks. */
function checkClean(world: World, chaos: Chaos, controller: Controller, store: SimStore): void {
  const { dispatcher } = controller;
  if (!dispatcher || dispatcher.activeCount > 0) world.fail('the dispatcher still holds tasks');
  for (const node of dispatcher.nodes()) {
    const { milliCpus, memoryBytes } = node.reserved;
    if (node.attemptCount > 0 || milliCpus !== 0 || memoryBytes !== 0) {
      world.fail(`${node.id} still has reservations`);
    }
  }
  for (const machine of chaos.machines) {
    if (!store.nodes.has(machine.id) || machine === chaos.gone) continue;
    const { daemon, directories, processes } = machine;
    if (!daemon?.link) world.fail(`${machine.id} has no link`);
    if (daemon.executor.attempts().length > 0) world.fail(`${machine.id} still holds attempts`);
    if (daemon.executor.wakeAt() !== null) world.fail(`${machine.id} still has a pending timer`);
    if (directories.size > 0)
      world.fail(`${machine.id} still has directories for ${[...directories.keys()].join(', ')}`);
    if ([...processes].length > 0) world.fail(`${machine.id} still runs processes`);
  }
}
