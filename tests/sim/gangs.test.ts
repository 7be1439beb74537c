/** Simulates multi-node jobs: under random faults, and in scripted cases of starvation and deadlock. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultTiming as timing } from '../../src/domain/tasks/timing.ts';
import { seedsOr } from '../support/soak.ts';
import { Controller } from './controller.ts';
import { noFaults as faults } from './faults.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { commandOf } from './process.ts';
import { simulate } from './simulate.ts';
import { SimStore } from './store.ts';
import { World } from './world.ts';

const seeds = (count: number) =>
  seedsOr(
    Array.from({ length: count }, (_, index) => index + 1),
    300,
  );

/** Starts a cluster whose machines have two CPUs each. */
function startCluster(seed: number, size: number) {
  const world = new World(seed);
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const controller = new Controller({ world, oracle, store, timing, faults });
  controller.start();
  const environment = { world, oracle, controller, timing, faults };
  const capacity = { milliCpus: 2000, memoryBytes: 2 ** 36 };
  const machines = Array.from({ length: size }, (_, index) => {
    const machine = new Machine(environment, `n${index}`, { capacity, tags: [] });
    controller.admit({ id: machine.id, name: machine.id, draining: false });
    machine.startDaemon();
    return machine;
  });
  const runFor = (ms: number, isDone?: () => boolean) => world.runUntil(world.nowMs + ms, isDone);
  const specOf = (runMs: number) => ({
    command: commandOf({ runMs, exitCode: 0, onTerm: 'dies' }),
  });
  /** Submits a job that needs whole machines, and returns a function that reads its ranks. */
  const submitJob = (id: string, nodes: number, runMs: number) => {
    const spec = { ...specOf(runMs), nodes, resources: { cpus: 2 } };
    controller.submitGang(
      id,
      Array.from({ length: nodes }, () => spec),
    );
    return () => [...store.tasks.values()].filter(({ group }) => group?.id === id);
  };
  /** Keeps more small tasks waiting than the cluster can run, so that no machine is ever empty by chance. */
  const flood = (count = 0) => {
    if (controller.isUp && store.activeCount < 6 * size)
      controller.submit([
        { id: `small-${count}`, spec: specOf(world.random.integer(5000, 20_000)) },
      ]);
    world.after(200, () => flood(count + 1));
  };
  const restartController = () => {
    controller.crash();
    runFor(world.random.integer(0, 5000));
    controller.start();
  };
  runFor(5000);
  return { world, machines, runFor, submitJob, flood, restartController };
}

const isCompleted = (ranks: readonly { readonly state: string }[]) =>
  ranks.length > 0 && ranks.every(({ state }) => state === 'completed');

test('the invariants hold for multi-node jobs under random faults', () => {
  for (const seed of seeds(6)) simulate(seed, 'gangs');
});

test('jobs that compete for the same nodes neither starve nor deadlock, even if the controller restarts', () => {
  for (const seed of seeds(12)) {
    const { world, runFor, submitJob, flood, restartController } = startCluster(seed, 4);
    flood();
    runFor(30_000);
    const jobs = [
      submitJob('g1', 3, 20_000),
      submitJob('g2', 3, 20_000),
      submitJob('g3', 4, 20_000),
    ];
    runFor(world.random.integer(1000, 90_000));
    if (seed % 2 === 0) restartController();
    const isDone = () => jobs.every((ranks) => isCompleted(ranks()));
    runFor(400_000, isDone);
    assert.ok(isDone(), `seed ${seed}`);
  }
});

test('after the loss of a node, all ranks start again without using up a retry', () => {
  for (const seed of seeds(12)) {
    const { world, machines, runFor, submitJob, restartController } = startCluster(seed, 4);
    const ranks = submitJob('g1', 3, 600_000);
    runFor(10_000);
    const { nodeId } = world.random.pick(ranks());
    machines.find(({ id }) => id === nodeId)?.crash();
    runFor(world.random.integer(0, 40_000));
    if (seed % 2 === 0) restartController();
    runFor(900_000, () => isCompleted(ranks()));
    const ends = ranks().map(({ state, attempt, retries }) => [state, attempt, retries]);
    assert.deepEqual(
      ends,
      Array.from({ length: 3 }, () => ['completed', 2, 0]),
      `seed ${seed}`,
    );
  }
});
