/** Simulates one GPU that a service which scales to zero shares with preemptible training. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultGatewaySettings } from '../../src/apps/gateway/model/settings.ts';
import { serviceRecord } from '../../src/apps/services/testing.ts';
import { testGpu } from '../../src/core/scheduler/testing/cluster.ts';
import { defaultTiming as timing } from '../../src/domain/tasks/timing.ts';
import { seedsOr } from '../support/soak.ts';
import { Controller } from './controller.ts';
import { noFaults as faults } from './faults.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { commandOf } from './process.ts';
import { SimStore } from './store.ts';
import { World } from './world.ts';

const idleSeconds = 60;
/** Allows for the grace period, a restart of the controller and the start of a process. */
const handOverSeconds = 60;
/** Longer than all pauses of the service together, so that every round preempts the same task. */
const trainingSeconds = 2100;
const workload = {
  command: commandOf({ runMs: 1e10, exitCode: 0, onTerm: 'exits' }),
  resources: { gpus: 1 },
};

function startCluster(seed: number) {
  const world = new World(seed);
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const controller = new Controller({ world, oracle, store, timing, faults });
  controller.start();
  const shape = {
    capacity: { milliCpus: 8000, memoryBytes: 2 ** 36 },
    tags: [],
    gpus: [testGpu(0)],
  };
  const machine = new Machine({ world, oracle, controller, timing, faults }, 'n0', shape);
  controller.admit({ id: machine.id, name: machine.id, draining: false });
  machine.startDaemon();
  /** Runs for one second, and returns the name of the work that then has the GPU. */
  const tick = () => {
    world.runUntil(world.nowMs + 1000, () => {
      assert.ok([...machine.processes].length <= 1, `seed ${seed}: two processes use the GPU`);
      return false;
    });
    const [holder] = machine.processes;
    return store.tasks.get(holder?.assignment.taskId ?? '')?.spec.name;
  };
  const run = (seconds: number) => Array.from({ length: seconds }, tick);
  run(5);
  return { random: world.random, store, controller, run };
}

test('a waking service preempts training, which resumes from its checkpoint when the service sleeps', () => {
  for (const seed of seedsOr([1, 2, 3], 100)) {
    const { random, store, controller, run } = startCluster(seed);
    controller.saveService(
      serviceRecord({
        id: 's1',
        name: 'llm',
        replicas: 1,
        spec: { ...workload, name: 'llm', lifetime: 'service', ports: { http: {} } },
        gateway: { ...defaultGatewaySettings, idle_ms: idleSeconds * 1000 },
      }),
    );
    run(5);
    // The second task waits long enough to reserve the node.
    const spec = {
      ...workload,
      name: 'train',
      preemptible: true,
      priority: 'high',
      command: commandOf({ runMs: trainingSeconds * 1000, exitCode: 0, onTerm: 'exits' }),
      checkpoint: { path: 'ckpt' },
    } as const;
    controller.submit(['t1', 't2'].map((id) => ({ id, spec })));

    const rounds = 5;
    const savedSeconds = () =>
      (controller.checkpoints?.find('t1')?.files[0]?.size_bytes ?? 0) / 1000;
    for (let round = 0; round < rounds; round++) {
      const resumedSeconds = savedSeconds();
      const pauseSeconds = random.integer(200, 400);
      const trainedSeconds = run(pauseSeconds).filter((name) => name === 'train').length;
      assert.ok(
        trainedSeconds >= pauseSeconds - idleSeconds - handOverSeconds,
        `seed ${seed}: ${trainedSeconds} s of training in a pause of ${pauseSeconds} s`,
      );
      for (let seconds = 0; !controller.services?.routes?.services[0]?.replicas.length; seconds++) {
        assert.ok(seconds < handOverSeconds, `seed ${seed}: the service does not wake`);
        controller.services?.markUsed('llm');
        run(1);
        if (seconds > 0 || random.chance(0.7)) continue;
        controller.crash();
        controller.start();
      }
      // The samples of `run` are one second apart.
      assert.ok(
        savedSeconds() >= resumedSeconds + trainedSeconds - 1,
        `seed ${seed}: the preemption in round ${round} has lost work`,
      );
    }
    const { state, attempt, retries } = store.tasks.get('t1') ?? {};
    assert.deepEqual([state, attempt, retries], ['queued', rounds, 0], `seed ${seed}`);
    run(idleSeconds + handOverSeconds + Math.ceil(trainingSeconds - savedSeconds()));
    assert.equal(store.tasks.get('t1')?.state, 'completed', `seed ${seed}`);
  }
});
