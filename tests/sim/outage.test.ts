/** Simulates scripted outages, in which everything else works. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newRecord } from '../../src/core/scheduler/testing/cluster.ts';
import type { GossipVerdict } from '../../src/domain/nodes/liveness.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { defaultTiming as timing } from '../../src/domain/tasks/timing.ts';
import { seedsOr } from '../support/soak.ts';
import { Controller } from './controller.ts';
import { noFaults as faults } from './faults.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { commandOf } from './process.ts';
import { SimStore } from './store.ts';
import { World } from './world.ts';

const seeds = Array.from({ length: 24 }, (_, index) => index + 1);
const command = commandOf({ runMs: 3_600_000, exitCode: 0, onTerm: 'dies' });

/** Starts a cluster whose first machine is the controller's, and runs each kind of task on each machine. */
function startCluster(seed: number, size: number) {
  const world = new World(seed);
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const controller = new Controller({ world, oracle, store, timing, faults });
  controller.ownNodeId = 'n0';
  controller.start();
  const environment = { world, oracle, controller, timing, faults };
  const capacity = { milliCpus: 64_000, memoryBytes: 2 ** 36 };
  const runFor = (ms: number) => world.runUntil(world.nowMs + ms);
  const machines = Array.from({ length: size }, (_, index) => {
    const id = `n${index}`;
    // The controller's machine has every tag, so it could take over any task that is free to move.
    const tags = index === 0 ? ['n0', 'n1', 'n2', 'n3', 'n4'] : [id];
    const machine = new Machine(environment, id, { capacity, tags });
    controller.admit({ id, name: id, draining: index === 0 });
    machine.startDaemon();
    runFor(world.random.integer(100, 5000));
    return machine;
  });
  const workers = machines.slice(1);
  for (const { id } of workers) {
    const kinds: Record<string, Partial<TaskSpec>> = {
      task: {},
      pinned: { requirements: { node: id } },
      waiting: { on_disconnect: 'wait' },
      exclusive: { on_disconnect: 'exclusive' },
      database: { lifetime: 'service', volumes: { [id]: '/data' } },
    };
    controller.submit(
      Object.entries(kinds).map(([kind, spec]) =>
        newRecord(`${kind}-${id}`, { command, requirements: { tags: [id] }, ...spec }),
      ),
    );
  }
  runFor(world.random.integer(2000, 7000));
  controller.drain('n0', false);
  const processes = workers.flatMap((machine) => [...machine.processes]);
  assert.equal(processes.length, 5 * workers.length);
  return { world, store, controller, workers, processes, runFor };
}

test('if no machine can reach any other for 60 s, work that is not exclusive keeps its process', () => {
  for (const seed of seedsOr(seeds, 200)) {
    const { world, store, controller, workers, processes, runFor } = startCluster(
      seed,
      2 + (seed % 4),
    );
    const verdicts = new Map<string, GossipVerdict>();
    const gossipAfter = (delayMs: number, id: string, verdict: GossipVerdict) =>
      world.after(delayMs, () => controller.gossip(new Map(verdicts.set(id, verdict))));
    for (const machine of workers) {
      machine.uplink.stalledUntilMs = world.nowMs + 60_000;
      machine.downlink.stalledUntilMs = world.nowMs + 60_000;
      // Gossip reports `failed` for as long as it still believes that another member is alive.
      gossipAfter(world.random.integer(5000, 30_000), machine.id, 'failed');
      gossipAfter(30_001, machine.id, 'unsure');
      gossipAfter(world.random.integer(60_000, 90_000), machine.id, 'alive');
      const cutAfterMs = world.random.integer(16_000, 50_000);
      if (world.random.chance(0.7)) world.after(cutAfterMs, () => machine.daemon?.link?.cut());
    }
    runFor(600_000);
    for (const { key, assignment, isAlive } of processes) {
      // Of two machines, the controller's takes over a job that has only just started.
      if (workers.length === 1 && assignment.taskId === 'task-n1') continue;
      const isExclusive = assignment.spec.on_disconnect === 'exclusive';
      const { state, attempt } = store.tasks.get(assignment.taskId) ?? {};
      const expected = isExclusive ? [false, 'running', 2] : [true, 'running', 1];
      assert.deepEqual([isAlive, state, attempt], expected, `seed ${seed}: ${key}`);
    }
  }
});

test('if the only worker loses power, work that is free to move is rescheduled within two minutes', () => {
  const { store, controller, workers, runFor } = startCluster(1, 2);
  const where = (kind: string) => store.tasks.get(`${kind}-n1`)?.nodeId;
  for (const machine of workers) {
    machine.uplink.stalledUntilMs = Number.POSITIVE_INFINITY;
    machine.crash();
  }
  runFor(6000);
  controller.gossip(new Map([['n1', 'unsure']]));
  runFor(timing.isolationMs - 5000);
  const kinds = ['task', 'exclusive', 'pinned', 'waiting', 'database'];
  assert.deepEqual(kinds.map(where), ['n0', 'n0', 'n1', 'n1', 'n1']);
});
