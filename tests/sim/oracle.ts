import { limits } from '../../src/lib/limits.ts';
import type { DataOf } from '../../src/platform/link/model/messages.ts';
import { addResources, noResources } from '../../src/tasks/model/placement/candidate.ts';
import { demandOf } from '../../src/tasks/model/placement/demand.ts';
import type { AttemptRecord, TaskRecord } from '../../src/tasks/model/records.ts';
import type { Batch } from '../../src/tasks/model/scheduler/outbox.ts';
import type { TaskSpec } from '../../src/tasks/model/spec.ts';
import { isTerminal } from '../../src/tasks/model/states.ts';
import { endedAttempts } from '../../src/tasks/testing/cluster.ts';
import type { Daemon } from './daemon.ts';
import type { Machine } from './machine.ts';
import { killMsMax, noticeMsMax, type Process, watchdogMs } from './process.ts';
import { type AttemptKey, keyOf, type SimStore } from './store.ts';
import type { World } from './world.ts';

/** Timers that were set before a machine slept have fired this long after it woke up. */
const lateMsMax = 60_000;
const cameBackWithout = 'its node reconnected without the attempt';
/** After this a machine that woke up must have ended what it may not run any more. */
const wakingMs = 2 * watchdogMs + killMsMax;

/**
 * Knows the truth: what every client was told, what is on the disk, and which process ran where.
 * Fails the simulation as soon as one of the invariants of architecture §5 is broken.
 */
export class Oracle {
  readonly #world: World;
  readonly #store: SimStore;
  readonly #acknowledged = new Set<string>();
  readonly #refused = new Set<string>();
  readonly #cancelAsked = new Set<string>();
  /** Every process that ever started, by attempt. */
  readonly #runs = new Map<string, Process>();
  readonly #live = new Map<string, Set<Process>>();
  readonly #cancelled = new WeakMap<Daemon, Set<string>>();

  constructor(world: World, store: SimStore) {
    this.#world = world;
    this.#store = store;
  }

  get runCount(): number {
    return this.#runs.size;
  }

  submissionAcknowledged(ids: readonly string[]): void {
    for (const id of ids) {
      if (!this.#store.tasks.has(id)) this.#world.fail(`${id} is acknowledged and not stored`);
      this.#acknowledged.add(id);
    }
  }

  submissionRefused(ids: readonly string[]): void {
    for (const id of ids) {
      if (this.#store.tasks.has(id)) this.#world.fail(`${id} was refused and is stored`);
      this.#refused.add(id);
    }
  }

  cancelAsked(id: string): void {
    this.#cancelAsked.add(id);
  }

  cancelAcknowledged(id: string): void {
    const task = this.#store.tasks.get(id);
    if (task && (isTerminal(task.state) || task.cancelReason !== null)) return;
    this.#world.fail(`the cancel of ${id} is acknowledged and not stored`);
  }

  /** Call before the batch is applied to the store. */
  commits(batch: Batch): void {
    for (const task of batch.inserts) {
      if (this.#refused.has(task.id)) this.#world.fail(`${task.id} was refused and comes again`);
    }
    for (const task of [...batch.inserts, ...batch.updates]) this.#changes(task);
    for (const attempt of endedAttempts(batch)) this.#ends(attempt);
  }

  #changes(task: TaskRecord): void {
    const before = this.#store.tasks.get(task.id);
    if (before && isTerminal(before.state)) {
      this.#world.fail(`${task.id} was ${before.state} and becomes ${task.state}`);
    }
    if (before && task.attempt < before.attempt) {
      this.#world.fail(`${task.id} goes back from attempt ${before.attempt} to ${task.attempt}`);
    }
    if (before && before.cancelReason !== null && task.attempt > before.attempt) {
      this.#world.fail(`${task.id} is assigned again although its cancel was acknowledged`);
    }
    if (isTerminal(task.state)) this.#judge(task);
  }

  /** Is what the task says of its end what really happened? */
  #judge(task: TaskRecord): void {
    const key = `${task.id}/${task.attempt}`;
    const run = this.#runs.get(key);
    const lie = (what: string) => this.#world.fail(`${task.id} is ${task.state}, but ${what}`);
    if (task.endedAt === null) lie('has no end');
    if (task.state === 'cancelled') {
      if (!this.#cancelAsked.has(task.id)) lie('nobody cancelled it');
      return;
    }
    if (task.losses > limits.lostAttemptsMax || task.reason?.startsWith('given up')) {
      // The last one is not counted.
      const hasFelled = task.reason?.includes(
        'stopped responding right after the task started there',
      );
      const lossesMin = hasFelled ? limits.felledNodesMax - 1 : limits.lostAttemptsMax;
      if (task.losses < lossesMin) lie(`only ${task.losses} attempts were lost`);
      return;
    }
    if (task.outcome?.reason === 'it could not be prepared') {
      if (run) lie(`${key} was started`);
      return;
    }
    if (!run) return lie(`${key} was never started`);
    if (run.machine.id !== task.nodeId) lie(`${key} ran on ${run.machine.id}, not ${task.nodeId}`);
    if (!run.isOver) lie(`${key} still runs`);
    if (task.outcome?.exit_code !== (run.exit?.exitCode ?? null))
      lie('its process exited otherwise');
    if (task.state === 'timeout' && run.exit) {
      const timeoutMs = task.spec.timeout_ms ?? Number.POSITIVE_INFINITY;
      const ranMs = run.endedMs - run.startedMs;
      if (ranMs < timeoutMs * 0.98 - noticeMsMax) lie(`it ran ${ranMs} of ${timeoutMs} ms`);
    } else if (task.state !== 'timeout' && (run.exit?.isLeaseOver ?? true)) {
      lie('nobody knows how its process ended');
    } else if ((task.state === 'completed') !== (run.exit?.exitCode === 0)) {
      lie(`its process ended with ${run.exit?.exitCode ?? run.exit?.signal}`);
    }
  }

  #ends(attempt: AttemptRecord): void {
    const key = keyOf(attempt);
    const before = this.#store.attempts.get(key);
    if (before) this.#world.fail(`${key} ended as ${before.state} and now as ${attempt.state}`);
    const run = this.#runs.get(key);
    if (attempt.reason === cameBackWithout && run?.isAlive) {
      if (run.machine.id === attempt.nodeId) this.#world.fail(`${key} is lost, but runs there`);
    }
    if (attempt.state === 'rejected' && run)
      this.#world.fail(`${key} is rejected, but was started`);
  }

  /** The driver is told to start it. */
  launches(machine: Machine, key: string): void {
    if (machine.daemon && this.#cancelled.get(machine.daemon)?.has(key)) {
      this.#world.fail(`${key} is started on ${machine.id} after its cancel came`);
    }
  }

  processStarts(process: Process): void {
    const { key, machine, assignment } = process;
    const { taskId, attempt } = assignment;
    const task = this.#store.tasks.get(taskId);
    if (!task) this.#world.fail(`${key} is started, but its task is not stored`);
    if (task.attempt < attempt) this.#world.fail(`${key} is started before it is stored`);
    if (this.#runs.has(key)) this.#world.fail(`${key} is started a second time`);
    const end = this.#store.attempts.get(key);
    if (end?.reason === cameBackWithout)
      this.#world.fail(`${key} is started, but was not registered`);
    this.#runs.set(key, process);
    const others = this.#live.get(taskId) ?? new Set();
    this.#live.set(taskId, others.add(process));
    for (const other of others) if (other !== process) this.#meets(process, other);
    this.#fits(machine);
  }

  #meets(process: Process, other: Process): void {
    const both = `${process.key} on ${process.machine.id} and ${other.key} on ${other.machine.id}`;
    if (process.machine === other.machine) this.#world.fail(`${both} run side by side`);
    if (process.assignment.spec.on_disconnect !== 'exclusive') return;
    const isExcused = [process, other].some(
      ({ machine }) => machine.isAsleep || machine.wokeMs + wakingMs > this.#world.nowMs,
    );
    if (!isExcused) this.#world.fail(`exclusive: ${both} run at once`);
    this.#world.after(wakingMs, () => {
      if (process.isAlive && other.isAlive) this.#meets(process, other);
    });
  }

  #fits(machine: Machine): void {
    let used = noResources;
    for (const { isAlive, assignment } of machine.processes) {
      if (isAlive) used = addResources(used, demandOf(assignment.spec).resources);
    }
    const { milliCpus, memoryBytes } = machine.capacity;
    if (used.milliCpus > milliCpus || used.memoryBytes > memoryBytes) {
      this.#world.fail(`${machine.id} runs more than it lends`);
    }
  }

  /** A lease is over and the supervisor had to see to it: was the daemon there to do it before? */
  supervisorEnds({ key, machine }: Process): void {
    const { daemon } = machine;
    if (!daemon || daemon.host.isPaused) return;
    if (this.#world.nowMs - daemon.watchesSinceMs < 2 * watchdogMs) return;
    // Its timers are late by the time it slept; the supervisor looks at the clock.
    if (this.#world.nowMs - machine.wokeMs < lateMsMax) return;
    this.#world.fail(`${machine.id} lets ${key} run on when its lease is over`);
  }

  /** A node says that its resources are in use. By what? */
  rejects(machine: Machine, ref: DataOf<'task_rejected'>, ongoing: readonly TaskSpec[]): void {
    const wanted = this.#store.tasks.get(ref.task_id);
    if (!wanted) return;
    const specs = [wanted.spec, ...ongoing];
    const total = specs.map((spec) => demandOf(spec).resources).reduce(addResources);
    const { milliCpus, memoryBytes } = machine.capacity;
    if (total.milliCpus > milliCpus || total.memoryBytes > memoryBytes) return;
    this.#world.fail(`${machine.id} rejects ${ref.task_id} although there is room: ${ref.reason}`);
  }

  /** Every cancel that was acknowledged has been carried out by now. */
  cancelsAreDone(): void {
    for (const task of this.#store.activeTasks()) {
      if (task.cancelReason === null) continue;
      this.#world.fail(`${task.id} was cancelled and is still ${task.state} on ${task.nodeId}`);
    }
  }

  /** Processes that nobody wants any more. */
  strays(): Process[] {
    const alive = [...this.#live.values()].flatMap((processes) => [...processes]);
    return alive.filter(({ machine, assignment }) => {
      const task = this.#store.tasks.get(assignment.taskId);
      return (
        task?.attempt !== assignment.attempt || task.nodeId !== machine.id || isTerminal(task.state)
      );
    });
  }

  /** What nobody wanted a while ago is gone, unless its node is no member any more. */
  straysAreGone(strays: readonly Process[]): void {
    for (const { key, machine, isAlive } of strays) {
      if (!isAlive || !this.#store.members.has(machine.id)) continue;
      this.#world.fail(`${key} still runs on ${machine.id}, and nobody wants it`);
    }
  }

  processIsOver(process: Process): void {
    this.#live.get(process.assignment.taskId)?.delete(process);
  }

  cancelReaches(daemon: Daemon, { task_id, attempt }: DataOf<'task_cancel'>): void {
    const keys = this.#cancelled.get(daemon) ?? new Set();
    this.#cancelled.set(daemon, keys.add(`${task_id}/${attempt}`));
  }

  /** A node forgets an attempt: its end must be on the disk, or nobody wants it. */
  retired(machine: Machine, key: AttemptKey): void {
    const task = this.#store.tasks.get(key.taskId);
    if (!task || task.attempt > key.attempt || isTerminal(task.state)) return;
    if (task.nodeId !== machine.id || this.#store.attempts.has(keyOf(key))) return;
    this.#world.fail(`${machine.id} forgets ${keyOf(key)} before its end is stored`);
  }

  /** Nothing is left to happen. */
  finish(): void {
    for (const id of this.#acknowledged) {
      if (!this.#store.tasks.has(id)) this.#world.fail(`${id} was acknowledged and is gone`);
    }
    for (const task of this.#store.tasks.values()) {
      if (!isTerminal(task.state)) this.#world.fail(`${task.id} stays ${task.state}`);
    }
    const completed = new Set<string>();
    for (const { taskId, attempt, state } of this.#store.attempts.values()) {
      if (state !== 'completed') continue;
      if (completed.has(taskId)) this.#world.fail(`${taskId} completed more than once`);
      if (this.#store.tasks.get(taskId)?.attempt !== attempt) {
        this.#world.fail(`${taskId} shows another attempt than ${attempt}, which completed`);
      }
      completed.add(taskId);
    }
  }
}
