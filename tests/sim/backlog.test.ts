/** Simulates a database on a node whose other CPUs are always taken, with more jobs in the queue. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withNewVersion } from '../../src/apps/services/model/service.ts';
import { serviceRecord } from '../../src/apps/services/testing.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { defaultTiming as timing } from '../../src/domain/tasks/timing.ts';
import { admitted } from '../../src/domain/testing.ts';
import { Controller } from './controller.ts';
import { noFaults as faults } from './faults.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { commandOf } from './process.ts';
import { SimStore } from './store.ts';
import { World } from './world.ts';

const lasting = (runMs: number) => commandOf({ runMs, exitCode: 0, onTerm: 'exits' });
const forever = lasting(1e10);

/** Starts a node with four CPUs, and a database that reserves `cpus` of them. */
function startCluster(cpus: number) {
  const world = new World(1);
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const controller = new Controller({ world, oracle, store, timing, faults });
  controller.start();
  const shape = { capacity: { milliCpus: 4000, memoryBytes: 2 ** 36 }, tags: [] };
  const machine = new Machine({ world, oracle, controller, timing, faults }, 'n0', shape);
  controller.admit({ id: machine.id, name: machine.id, draining: false });
  machine.startDaemon();
  const run = (seconds: number) => world.runUntil(world.nowMs + seconds * 1000);
  run(5);
  const spec: TaskSpec = {
    name: 'db',
    lifetime: 'service',
    command: forever,
    resources: { cpus },
    ports: { http: {} },
    volumes: { s1: '/data' },
  };
  controller.saveService(serviceRecord({ id: 's1', name: 'db', replicas: 1, spec }));
  run(10);
  const service = () => controller.services?.find('db') ?? assert.fail('db does not exist');
  const running = (name: string) =>
    [...machine.processes]
      .map(({ assignment }) => assignment.taskId)
      .filter((id) => store.tasks.get(id)?.spec.name === name);
  return {
    controller,
    store,
    run,
    service,
    running,
    addNode(id: string) {
      controller.admit({ id, name: id, draining: false });
      const added = new Machine({ world, oracle, controller, timing, faults }, id, shape);
      added.startDaemon();
      return added;
    },
    /** The jobs have a higher priority than the database, and wait long enough to reserve the node. */
    submit(name: string, count: number, more: Partial<TaskSpec> = {}) {
      const job: TaskSpec = { name, command: forever, priority: 'high', resources: { cpus: 1 } };
      controller.submit(
        Array.from({ length: count }, (_, at) => ({ id: name + at, spec: { ...job, ...more } })),
      );
      run(40);
    },
    update: (changes: Partial<TaskSpec> = {}) =>
      controller.saveService(withNewVersion(service(), admitted({ ...spec, ...changes }), null)),
  };
}

type Cluster = ReturnType<typeof startCluster>;

function stopForBackup({ controller, running, run }: Cluster): void {
  controller.holdService('db', true);
  for (const id of running('db')) controller.cancel(id);
  run(120);
  assert.deepEqual(running('db'), []);
}

const replacements: Readonly<Record<string, (cluster: Cluster) => void>> = {
  'a restart': (cluster) => cluster.update(),
  'a failed update': (cluster) => cluster.update({ command: lasting(1) }),
  'a failed update that reserves less': (cluster) =>
    cluster.update({ command: lasting(1), resources: { cpus: 0 } }),
  'a stop for a backup'(cluster) {
    stopForBackup(cluster);
    cluster.controller.holdService('db', false);
  },
  'a restart of the controller during a restore'(cluster) {
    stopForBackup(cluster);
    cluster.controller.crash();
    cluster.controller.start();
    cluster.run(60);
    cluster.controller.holdService('db', false);
  },
};

for (const [event, replace] of Object.entries(replacements)) {
  test(`a database runs again after ${event}, while the backlog remains`, () => {
    for (const cpus of [0, 1]) {
      const cluster = startCluster(cpus);
      cluster.submit('job', 8);
      for (const round of [1, 2]) {
        const [before] = cluster.running('db');
        replace(cluster);
        cluster.run(25);
        const [after = before] = cluster.running('db');
        assert.notEqual(after, before, `round ${round}, with ${cpus} CPUs`);
        assert.equal(cluster.running('job').length, 4 - cpus);
      }
    }
  });
}

test('an update that needs more CPUs gets the next ones that jobs release', () => {
  const cluster = startCluster(1);
  cluster.submit('job', 50, { command: lasting(100_000) });
  const old = cluster.running('db');
  cluster.update({ resources: { cpus: 3 } });
  cluster.run(50);
  assert.deepEqual(cluster.running('db'), old, 'the old version must serve until then');
  cluster.run(50);
  assert.notDeepEqual(cluster.running('db'), old);
  assert.deepEqual([cluster.running('db').length, cluster.running('job').length], [1, 1]);
});

test('an update that is too large for the node disturbs neither the old version nor the backlog', () => {
  const cluster = startCluster(1);
  cluster.submit('job', 50, { command: lasting(70_000) });
  const old = cluster.running('db');
  cluster.update({ resources: { cpus: 5 } });
  cluster.run(60);
  assert.deepEqual([cluster.running('db'), cluster.running('job').length], [old, 3]);
});

test('an update that reserves less releases the rest once it is ready', () => {
  const cluster = startCluster(3);
  cluster.submit('job', 8);
  cluster.update({ resources: { cpus: 1 } });
  cluster.run(30);
  assert.equal(cluster.running('job').length, 3);
});

test('a drain leaves a database running on the node that has its volume', () => {
  const cluster = startCluster(1);
  const before = cluster.running('db');
  cluster.controller.admit({ id: 'n0', name: 'n0', draining: true });
  cluster.run(60);
  assert.deepEqual(cluster.running('db'), before);
});

test('the destination of a move keeps room for the database until the move ends', () => {
  const cluster = startCluster(2);
  const other = cluster.addNode('n1');
  cluster.submit('job', 50, { command: lasting(70_000) });
  {
    using _ = cluster.controller.services?.reserveRoom([cluster.service()], other.id);
    cluster.run(60);
    assert.equal([...other.processes].length, 2);
  }
  cluster.run(15);
  assert.equal([...other.processes].length, 4);
});

test('a service that is stopped or removed leaves its CPUs to the backlog', () => {
  for (const isRemoved of [false, true]) {
    const cluster = startCluster(1);
    const { controller, service } = cluster;
    cluster.submit('job', 8);
    stopForBackup(cluster);
    if (isRemoved) controller.removeService(service());
    else controller.saveService({ ...service(), isStopped: true });
    cluster.run(5);
    assert.equal(cluster.running('job').length, 4);
  }
});

test('a large job starts although small jobs are waiting and a service restarts again and again', () => {
  const cluster = startCluster(1);
  for (const name of ['a', 'b', 'c']) cluster.submit(name, 1, { command: lasting(250_000) });
  cluster.submit('large', 1, { resources: { cpus: 3 } });
  cluster.submit('job', 50, { command: lasting(70_000) });
  for (let round = 0; round < 10; round++) {
    cluster.update();
    cluster.run(20);
  }
  assert.deepEqual([cluster.running('db').length, cluster.running('large').length], [1, 1]);
});
