/**
 * Simulates three controllers that run the production `Election` against a model of the lease
 * service. The oracle fails the run if an exclusive task ever has two processes.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Election } from '../../src/core/high-availability/election.ts';
import { newRecord } from '../../src/core/scheduler/testing/cluster.ts';
import { defaultTiming as timing } from '../../src/domain/tasks/timing.ts';
import { MusterError } from '../../src/lib/errors.ts';
import type { LeaderLease } from '../../src/platform/store/ports.ts';
import { seedsOr } from '../support/soak.ts';
import { Controller } from './controller.ts';
import { noFaults as faults } from './faults.ts';
import { Host } from './host.ts';
import { Machine } from './machine.ts';
import { Oracle } from './oracle.ts';
import { commandOf } from './process.ts';
import { SimStore } from './store.ts';
import { World } from './world.ts';

const seeds = [1, 2, 3, 4, 5, 6];
const leaseMs = 3000;
/** Deadline of a call to the lease service. */
const callMs = 1000;
const command = commandOf({ runMs: 3_600_000, exitCode: 0, onTerm: 'dies' });
const log = { debug() {}, info() {}, warn() {}, error() {} };

/** The lease as the storage engine sees it, in true time. */
interface LeaseState {
  epoch: number;
  untilMs: number;
}

/** A controller's machine. */
class Candidate {
  readonly controller: Controller;
  readonly host: Host;
  isPartitioned = false;
  /** Injects a bug: a renewal that times out counts as a success. */
  ignoresTimeouts = false;
  readonly #world: World;
  readonly #state: LeaseState;
  #epoch = -1;

  constructor(world: World, state: LeaseState, controller: Controller) {
    this.#world = world;
    this.#state = state;
    this.controller = controller;
    this.host = new Host(world, controller.clock);
    const election = new Election({
      nodeId: 'controller',
      lease: this.#lease(),
      leaseMs,
      log,
      clock: {
        now: () => controller.clock.now(),
        wallNow: () => controller.clock.wallNow(),
        after: (delayMs, run) => {
          const timer = this.host.after(delayMs, run);
          return () => Object.assign(timer, { cancelled: true });
        },
      },
      mayCampaign: () => true,
      lead: async () => controller.start(),
      stepDown: async () => controller.crash(),
    });
    controller.holdsLease = () => election.holdsLease;
    controller.mayCommit = () => this.isLeader && !this.isPartitioned;
    election.start();
  }

  get isLeader(): boolean {
    return this.#state.epoch === this.#epoch && this.#world.nowMs < this.#state.untilMs;
  }

  #lease(): LeaderLease {
    const state = this.#state;
    const extend = () => Object.assign(state, { untilMs: this.#world.nowMs + leaseMs });
    return {
      acquire: () =>
        this.#call(() => {
          if (this.#world.nowMs < state.untilMs) return null;
          this.#epoch = ++extend().epoch;
          return this.#epoch;
        }),
      renew: () =>
        this.#call(() => this.isLeader && Boolean(extend())).catch((error: unknown) => {
          if (this.ignoresTimeouts) return true;
          throw error;
        }),
      release: () =>
        this.#call(() => {
          if (this.isLeader) state.untilMs = 0;
        }),
      holder: async () => null,
    };
  }

  /** Runs `work` in the lease service after a network delay, and delivers its result after another. */
  #call<Result>(work: () => Result): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const delayMs = () => this.#world.random.integer(1, 200);
    if (this.isPartitioned) {
      this.host.after(callMs, () => reject(new MusterError('UNAVAILABLE', 'no response')));
      return promise;
    }
    this.#world.after(delayMs(), () => {
      const result = work();
      this.#world.after(delayMs(), () => this.host.whenAwake(() => resolve(result)));
    });
    return promise;
  }
}

/** Starts three controllers and two workers, and runs an exclusive task on the first worker. */
function startCluster(seed: number) {
  const world = new World(seed);
  const store = new SimStore(world);
  const oracle = new Oracle(world, store);
  const state = { epoch: 0, untilMs: 0 };
  const candidates = [0, 1, 2].map(
    () => new Candidate(world, state, new Controller({ world, oracle, store, timing, faults })),
  );
  const runFor = (ms: number) => world.runUntil(world.nowMs + ms);
  runFor(2000);
  const leader = candidates.find(({ isLeader }) => isLeader);
  assert.ok(leader, 'no controller acquired the lease');

  const addWorker = (id: string, isBesideLeader: boolean) => {
    const isReachable = (candidate: Candidate) =>
      !candidate.host.isPaused &&
      candidate.isPartitioned === (isBesideLeader && leader.isPartitioned);
    const accept: Controller['accept'] = (...args) =>
      candidates
        .find((each) => each.controller.isUp && isReachable(each))
        ?.controller.accept(...args) ?? null;
    const environment = { world, oracle, controller: { accept }, timing, faults };
    const machine = new Machine(environment, id, {
      capacity: { milliCpus: 4000, memoryBytes: 2 ** 32 },
      tags: [],
    });
    leader.controller.admit({ id, name: id, draining: false });
    machine.startDaemon();
    return machine;
  };
  const near = addWorker('near', true);
  runFor(2000);
  leader.controller.submit([newRecord('task', { command, on_disconnect: 'exclusive' })]);
  runFor(2000);
  const far = addWorker('far', false);
  runFor(world.random.integer(2000, 9000));
  const task = () => {
    const { state: taskState, nodeId, attempt } = store.tasks.get('task') ?? {};
    return [taskState, nodeId, attempt];
  };
  assert.deepEqual(task(), ['running', 'near', 1]);
  return { store, leader, near, far, runFor, task };
}

function partitionLeader(seed: number, ignoresTimeouts: boolean) {
  const { leader, far, runFor, task } = startCluster(seed);
  Object.assign(leader, { isPartitioned: true, ignoresTimeouts });
  far.daemon?.link?.cut();
  runFor(300_000);
  leader.isPartitioned = false;
  runFor(60_000);
  return task();
}

test('an exclusive task does not run twice when the leader is partitioned together with its worker', () => {
  for (const seed of seedsOr(seeds, 100))
    assert.deepEqual(partitionLeader(seed, false), ['running', 'far', 2], `seed ${seed}`);
});

test('the simulation detects a leader that keeps acknowledging heartbeats without its lease', () => {
  assert.throws(() => partitionLeader(1, true), {
    name: 'SimFailure',
    message: /exclusive|twice|two/,
  });
});

test('a leader that was frozen for 45 s commits nothing, and running work continues', () => {
  for (const seed of seedsOr(seeds, 100)) {
    const { store, leader, near, far, runFor, task } = startCluster(seed);
    const hosts = [leader.host, leader.controller.host];
    for (const host of hosts) host?.pause();
    runFor(8000);
    // The new leader's announcement makes the workers leave the frozen one.
    for (const { daemon } of [near, far]) daemon?.link?.cut();
    runFor(37_000);
    for (const host of hosts) host?.resume(0);
    leader.controller.submit([newRecord('late', { command })]);
    runFor(120_000);
    assert.equal(store.tasks.has('late'), false, `seed ${seed}`);
    assert.equal(leader.controller.isUp, false, `seed ${seed}`);
    assert.deepEqual(task(), ['running', 'near', 1], `seed ${seed}`);
  }
});
