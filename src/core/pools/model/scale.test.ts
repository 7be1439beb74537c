/** Tests of the scaling rule. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { demandOf } from '../../scheduler/placement/demand.ts';
import { testOffer } from '../testing.ts';
import { slurmAllocation } from './allocation.ts';
import type { PoolOffer } from './definition.ts';
import { type PoolFacts, scale, type WorkerFacts, workersWanted } from './scale.ts';
import { shapeOf } from './shape.ts';

const tasks = (count: number, spec: Partial<TaskSpec> = {}) => ({
  count,
  demand: demandOf({ command: ['true'], ...spec }),
});
const room = (size: number, offer: Partial<PoolOffer> = {}, isUntrusted = false) => ({
  shape: shapeOf('p', { ...testOffer, cpus: 4, ...offer }, isUntrusted),
  room: size,
});
const worker = (id: string, facts: Partial<WorkerFacts> = {}): WorkerFacts => ({
  id,
  state: 'starting',
  ageMs: 0,
  node: 'none',
  hasHadTask: false,
  isListed: true,
  ...facts,
});
const decide = (facts: Partial<PoolFacts>) =>
  scale({
    offer: testOffer,
    state: 'active',
    failures: 0,
    sinceFailureMs: 0,
    wanted: 0,
    workers: [],
    ...facts,
  });

test('tasks are packed onto workers, and overflow to the next pool', () => {
  assert.deepEqual(workersWanted([room(9)], [tasks(9)]), [3]);
  assert.deepEqual(workersWanted([room(9)], [tasks(3, { resources: { cpus: 3 } })]), [3]);
  assert.deepEqual(workersWanted([room(2), room(9), room(9)], [tasks(13)]), [2, 2, 0]);
  assert.deepEqual(workersWanted([room(-1), room(9)], [tasks(1)]), [0, 1]);
  assert.deepEqual(
    workersWanted([room(9, { gpus: 2 })], [tasks(3, { resources: { gpus: 1 } })]),
    [2],
  );
});

test('a selector with a GPU vendor scales the pool of that vendor', () => {
  const pools = [room(9), room(9, { gpus: 1, tags: ['rocm'] }), room(9, { gpus: 1 })];
  const wantedFor = (node: string) =>
    workersWanted(pools, [tasks(1, { resources: { gpus: 1 }, requirements: { node } })]);
  assert.deepEqual(wantedFor('vendor:nvidia'), [0, 0, 1]);
  assert.deepEqual(wantedFor('vendor:amd'), [0, 1, 0]);
  assert.deepEqual(wantedFor('vendor:intel'), [0, 0, 0]);
  assert.deepEqual(wantedFor('os:linux'), [0, 1, 0]);
});

test('no worker is wanted for tasks that it could not run', () => {
  const unfit = [
    tasks(1, { resources: { cpus: 5 } }),
    tasks(1, { resources: { gpus: 1 } }),
    tasks(1, { timeout_ms: 3_600_000 }),
    tasks(1, { volumes: { data: '/data' } }),
    tasks(1, { nodes: 2 }),
    tasks(1, { verify: 2 }),
    tasks(1, { requirements: { node: 'nas' } }),
  ];
  assert.deepEqual(workersWanted([room(9, { wall_time_ms: 3_600_000 })], unfit), [0]);
  assert.deepEqual(workersWanted([room(9, {}, true)], [tasks(1)]), [0]);
  assert.deepEqual(workersWanted([room(9, {}, true)], [tasks(1, { allow_untrusted: true })]), [1]);
});

test('workers that have not run a task cover the demand, and all count towards the maximum', () => {
  const unused = [worker('a'), worker('b', { state: 'running', node: 'connected' })];
  assert.equal(decide({ wanted: 2, workers: unused }).start, 0);
  assert.equal(decide({ wanted: 9, workers: unused }).start, 1);
  const full = [...unused, worker('c', { state: 'stopping' })];
  assert.equal(decide({ wanted: 9, workers: full }).start, 0);
});

test('after a failure, a pool waits and then tries one worker', () => {
  assert.equal(decide({ wanted: 3, failures: 1 }).start, 0);
  assert.equal(decide({ wanted: 3, failures: 5000, sinceFailureMs: 899_000 }).start, 0);
  assert.equal(decide({ wanted: 3, failures: 5000, sinceFailureMs: 900_000 }).start, 1);
  assert.equal(decide({ wanted: 3, failures: 1, sinceFailureMs: 2000 }).start, 1);
  assert.equal(decide({ wanted: 3, state: 'paused' }).start, 0);
});

test('a queued worker survives a short gap in demand, but not the join timeout', () => {
  const stopOf = (wanted: number, facts: Partial<WorkerFacts>) =>
    decide({ wanted, workers: [worker('a', facts)] }).stop.map(({ failure }) => failure);
  assert.deepEqual(stopOf(0, { ageMs: 1000 }), []);
  assert.deepEqual(stopOf(0, { ageMs: 300_000 }), [null]);
  assert.deepEqual(stopOf(1, { ageMs: 300_000 }), []);
  assert.match(String(stopOf(1, { ageMs: 600_000 })), /did not join within 10m/);
  assert.match(String(stopOf(1, { isListed: false })), /ended before it joined/);
  assert.match(String(stopOf(1, { state: 'running', node: 'removed' })), /ran none/);
  assert.deepEqual(stopOf(1, { state: 'running', node: 'removed', hasHadTask: true }), [null]);
  assert.deepEqual(stopOf(1, { state: 'running', node: 'disconnected' }), []);
});

test('a Slurm allocation is read from the variables of the job', () => {
  const env = { SLURM_CPUS_ON_NODE: '2', SLURM_MEM_PER_CPU: '512', SLURM_JOB_END_TIME: '100' };
  const allocation = { cpus: 2, memoryBytes: 2 ** 30, remainingMs: 60_000 };
  assert.deepEqual(slurmAllocation(env, 40_000), allocation);
  assert.equal(slurmAllocation({ SLURM_MEM_PER_NODE: '0' }, 0).memoryBytes, Infinity);
});

test('a worker that ignores its idle timeout or its wall time is stopped', () => {
  const offer = { max: 1, idle_timeout_ms: 60_000, join_timeout_ms: 1000, wall_time_ms: 600_000 };
  const facts = { id: 'a', ageMs: 0, hasHadTask: true, isListed: true };
  const stops = (joinedForMs: number, idleForMs: number) =>
    scale({
      offer,
      state: 'active',
      failures: 0,
      sinceFailureMs: 0,
      wanted: 0,
      workers: [{ ...facts, state: 'running', node: 'connected', joinedForMs, idleForMs }],
    }).stop.length;
  assert.deepEqual(
    [stops(700_000, 170_000), stops(720_000, 0), stops(180_000, 180_000)],
    [0, 1, 1],
  );
});

test('a task that requests more disk space than the pool declares starts no worker', () => {
  const demand = demandOf({ command: ['true'], resources: { disk_bytes: 2 ** 40 } });
  const wanted = (offer: typeof testOffer) =>
    workersWanted([{ shape: shapeOf('p', offer, false), room: 1 }], [{ demand, count: 1 }]);
  assert.deepEqual(wanted(testOffer), [0]);
  assert.deepEqual(wanted({ ...testOffer, disk_bytes: 2 ** 40 }), [1]);
});
