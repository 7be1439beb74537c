/**
 * Checks the simulation's safety invariants against the true state of all clients, disks and
 * processes.
 */

import type { ServiceRoutes } from '../../src/apps/gateway/model/routes.ts';
import { addResources, noResources } from '../../src/core/scheduler/placement/candidate.ts';
import { demandOf } from '../../src/core/scheduler/placement/demand.ts';
import { endedAttempts } from '../../src/core/scheduler/testing/cluster.ts';
import { taskLimits } from '../../src/domain/tasks/limits.ts';
import type { AttemptRecord, TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { isTerminal } from '../../src/domain/tasks/states.ts';
import type { DataOf, OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import { needsTrust, VolumeOracle } from './constraints.ts';
import type { Daemon } from './daemon.ts';
import { checkGangs } from './gangs.ts';
import type { Machine } from './machine.ts';
import { detectionMsMax, killMsMax, type Process, watchdogMs } from './process.ts';
import { type AttemptKey, keyOf, type SimStore, type TaskChanges } from './store.ts';
import type { World } from './world.ts';

/** Timers that were set before a suspend have all fired within this time after the resume. */
const lateMsMax = 60_000;
const missingAttemptReason = 'the node reconnected without the attempt';
/** Time within which a resumed machine must kill attempts whose lease has expired. */
const killAfterResumeMs = 2 * watchdogMs + killMsMax;

/**
 * Records every response to a client, every commit and every process. Fails the simulation as soon
 * as an invariant is violated, such as a lost acknowledged task, an attempt that starts twice, or
 * overlapping attempts of an exclusive task.
 */
export class Oracle {
  readonly #world: World;
  readonly #store: SimStore;
  readonly #volumes: VolumeOracle;
  readonly #acknowledged = new Set<string>();
  readonly #rejected = new Set<string>();
  readonly #cancelRequested = new Set<string>();
  readonly #distrusted = new Set<string>();
  /** Every process that has started, by attempt key. */
  readonly #runs = new Map<string, Process>();
  readonly #live = new Map<string, Set<Process>>();
  readonly #cancelled = new WeakMap<Daemon, Set<string>>();

  constructor(world: World, store: SimStore) {
    this.#world = world;
    this.#store = store;
    this.#volumes = new VolumeOracle(world, store);
  }

  get runCount(): number {
    return this.#runs.size;
  }

  submissionAcknowledged(ids: readonly string[]): void {
    for (const id of ids) {
      if (!this.#store.tasks.has(id)) this.#world.fail(`${id} was acknowledged but is not stored`);
      this.#acknowledged.add(id);
    }
  }

  submissionRejected(ids: readonly string[]): void {
    for (const id of ids) {
      if (this.#store.tasks.has(id)) this.#world.fail(`${id} was rejected but is stored`);
      this.#rejected.add(id);
    }
  }

  cancelRequested(id: string): void {
    this.#cancelRequested.add(id);
    const { spec, group } = this.#store.tasks.get(id) ?? {};
    if (spec?.nodes !== undefined && group) this.#cancelRequested.add(group.id);
  }

  cancelAcknowledged(id: string): void {
    const task = this.#store.tasks.get(id);
    if (task && (isTerminal(task.state) || task.cancelReason !== null)) return;
    this.#world.fail(`the cancellation of ${id} was acknowledged but is not stored`);
  }

  /** Call before the batch is applied to the store. */
  commits(batch: TaskChanges): void {
    for (const task of batch.inserts) {
      if (this.#rejected.has(task.id)) this.#world.fail(`${task.id} was rejected but is inserted`);
    }
    for (const task of [...batch.inserts, ...batch.updates]) this.#checkTransition(task);
    // A rank's attempt is stored when it ends, which can be earlier than the end of its task.
    const updates = batch.updates.filter(({ spec }) => spec.nodes === undefined);
    for (const attempt of endedAttempts({ ...batch, updates })) this.#checkAttemptEnd(attempt);
    checkGangs(this.#world, this.#store, batch, (id) => this.#cancelRequested.has(id));
  }

  #checkTransition(task: TaskRecord): void {
    const before = this.#store.tasks.get(task.id);
    if (before && isTerminal(before.state)) {
      this.#world.fail(`${task.id} changes from terminal state ${before.state} to ${task.state}`);
    }
    if (before && task.attempt < before.attempt) {
      this.#world.fail(`${task.id} goes back from attempt ${before.attempt} to ${task.attempt}`);
    }
    if (before && before.cancelReason !== null && task.attempt > before.attempt) {
      this.#world.fail(`${task.id} is reassigned after its cancellation was stored`);
    }
    if (isTerminal(task.state)) this.#checkResult(task);
  }

  /** Checks that a task's recorded result matches what really happened. */
  #checkResult(task: TaskRecord): void {
    const key = `${task.id}/${task.attempt}`;
    const run = this.#runs.get(key);
    const mismatch = (detail: string) =>
      this.#world.fail(`${task.id} is ${task.state}, but ${detail}`);
    if (task.endedAt === null) mismatch('it has no end time');
    if (task.state === 'cancelled') {
      // `checkGangs` checks the cancellation of a rank. The planner cancels replicas.
      if (
        task.spec.nodes === undefined &&
        task.spec.lifetime !== 'service' &&
        !this.#cancelRequested.has(task.id)
      )
        mismatch('no client cancelled it');
      return;
    }
    if (task.losses > taskLimits.lostAttemptsMax || task.reason?.startsWith('not retried')) {
      // The last loss is not counted.
      const hasCrashedNodes = task.reason?.includes(
        'stopped responding right after the task started there',
      );
      const lossesMin = hasCrashedNodes
        ? taskLimits.crashedNodesMax - 1
        : taskLimits.lostAttemptsMax;
      if (task.losses < lossesMin) mismatch(`only ${task.losses} attempts were lost`);
      return;
    }
    if (task.outcome?.reason === 'it could not be prepared') {
      if (run) mismatch(`${key} was started`);
      return;
    }
    if (!run) return mismatch(`${key} was never started`);
    if (run.machine.id !== task.nodeId)
      mismatch(`${key} ran on ${run.machine.id}, not ${task.nodeId}`);
    if (!run.hasEnded) mismatch(`${key} is still running`);
    if (task.outcome?.exit_code !== (run.exit?.exitCode ?? null))
      mismatch('its process had a different exit code');
    if (task.state === 'timeout' && run.exit) {
      const timeoutMs = task.spec.timeout_ms ?? Number.POSITIVE_INFINITY;
      const ranMs = run.endedMs - run.startedMs;
      if (ranMs < timeoutMs * 0.98 - detectionMsMax)
        mismatch(`it ran for only ${ranMs} of ${timeoutMs} ms`);
    } else if (task.state !== 'timeout' && (run.exit?.isLeaseExpired ?? true)) {
      mismatch('the exit status of its process is unknown');
    } else if ((task.state === 'completed') !== (run.exit?.exitCode === 0)) {
      mismatch(`its process ended with ${run.exit?.exitCode ?? run.exit?.signal}`);
    }
  }

  #checkAttemptEnd(attempt: AttemptRecord): void {
    const key = keyOf(attempt);
    const before = this.#store.attempts.get(key);
    // A lost attempt that is adopted again ends a second time.
    const mayEndAgain = before?.state === 'lost' && before.outcome === null;
    if (before && !mayEndAgain)
      this.#world.fail(`${key} ended as ${before.state} and now as ${attempt.state}`);
    const run = this.#runs.get(key);
    if (attempt.reason === missingAttemptReason && run?.isAlive) {
      if (run.machine.id === attempt.nodeId)
        this.#world.fail(`${key} is marked lost but is still running on its node`);
    }
    if (attempt.state === 'preempted' && run?.isAlive)
      this.#world.fail(`${key} is recorded as preempted but is still running`);
    if (attempt.state === 'rejected' && run)
      this.#world.fail(`${key} is rejected, but was started`);
  }

  distrusted(nodeId: string): void {
    this.#distrusted.add(nodeId);
  }

  /** Whether the task requires trust and the node has lost it at some time. Such work is killed at once. */
  mayEvict(nodeId: string, spec: TaskSpec): boolean {
    return this.#distrusted.has(nodeId) && needsTrust(spec);
  }

  /** Called when the dispatcher places a task. A later change of the policy does not affect the attempt. */
  placed(key: string, spec: TaskSpec, nodeId: string): void {
    const { policy, nodes } = this.#store;
    const node = nodes.get(nodeId);
    if (node && policy?.allows(spec, node) === false)
      this.#world.fail(`${key} is assigned to ${nodeId}, which the policy excludes`);
  }

  /** Called with each message that the controller sends to a node. */
  sends(nodeId: string, draft: OutgoingMessage): void {
    if (draft.message_type !== 'task_assign' || !this.#store.nodes.get(nodeId)?.isUntrusted) return;
    const { task_id: taskId } = draft.data.task;
    const spec = this.#store.tasks.get(taskId)?.spec;
    if (spec && needsTrust(spec))
      this.#world.fail(`${taskId} requires trust, but is sent to the untrusted node ${nodeId}`);
  }

  /** Checks that a new routing table lists only replicas that have become ready and are still wanted. */
  publishes(routes: ServiceRoutes): void {
    for (const { name, nodeId, key } of routedReplicas(routes)) {
      const fail = (problem: string) => this.#world.fail(`${name} is routed to ${key}, ${problem}`);
      const run = this.#runs.get(key);
      if (!run?.hasListened) return fail('which has never been ready');
      if (run.machine.id !== nodeId) fail(`which does not run on ${nodeId}`);
      const task = this.#store.tasks.get(run.assignment.taskId);
      if (task?.spec.name !== name) return fail('which belongs to another service');
      if (this.#store.nodes.get(nodeId)?.isUntrusted && needsTrust(task.spec))
        fail('whose node is untrusted');
      if (task.attempt > run.assignment.attempt) fail('which is superseded');
      if (task.cancelReason !== null || isTerminal(task.state)) fail('which was stopped');
    }
  }

  /** Called when the driver launches an attempt. */
  launches(machine: Machine, key: string): void {
    if (machine.daemon && this.#cancelled.get(machine.daemon)?.has(key)) {
      this.#world.fail(`${key} is started on ${machine.id} after its cancellation arrived`);
    }
  }

  processStarted(process: Process): void {
    const { key, machine, assignment } = process;
    const { taskId, attempt } = assignment;
    const task = this.#store.tasks.get(taskId);
    if (!task) this.#world.fail(`${key} is started, but its task is not stored`);
    if (task.attempt < attempt) this.#world.fail(`${key} is started before it is stored`);
    if (this.#runs.has(key)) this.#world.fail(`${key} is started a second time`);
    const end = this.#store.attempts.get(key);
    if (end?.reason === missingAttemptReason)
      this.#world.fail(`${key} is started, but was not registered`);
    this.#runs.set(key, process);
    const others = this.#live.get(taskId) ?? new Set();
    this.#live.set(taskId, others.add(process));
    for (const other of others) if (other !== process) this.#checkOverlap(process, other);
    this.#checkCapacity(machine);
    this.#volumes.processStarted(process);
  }

  #checkOverlap(process: Process, other: Process): void {
    const both = `${process.key} on ${process.machine.id} and ${other.key} on ${other.machine.id}`;
    if (process.machine === other.machine)
      this.#world.fail(`${both} run concurrently on one machine`);
    if (process.assignment.spec.on_disconnect !== 'exclusive') return;
    const isExcused = [process, other].some(
      ({ machine }) => machine.isAsleep || machine.wokeMs + killAfterResumeMs > this.#world.nowMs,
    );
    if (!isExcused) this.#world.fail(`exclusive attempts ${both} run concurrently`);
    this.#world.after(killAfterResumeMs, () => {
      if (process.isAlive && other.isAlive) this.#checkOverlap(process, other);
    });
  }

  #checkCapacity(machine: Machine): void {
    let used = noResources;
    for (const { isAlive, assignment } of machine.processes) {
      if (isAlive) used = addResources(used, demandOf(assignment.spec).resources);
    }
    const { milliCpus, memoryBytes } = machine.capacity;
    if (used.milliCpus > milliCpus || used.memoryBytes > memoryBytes) {
      this.#world.fail(`${machine.id} exceeds its capacity`);
    }
  }

  /**
   * Called when a runner enforces lease expiry. Fails if the daemon should have done so first.
   */
  runnerKilled({ key, machine }: Process): void {
    const { daemon } = machine;
    if (!daemon || daemon.host.isPaused) return;
    if (this.#world.nowMs - daemon.enforcesLeaseSinceMs < 2 * watchdogMs) return;
    // Suspend delays the daemon's timers, whereas the runner reads the clock.
    if (this.#world.nowMs - machine.wokeMs < lateMsMax) return;
    this.#world.fail(`${machine.id} did not stop ${key} when its lease expired`);
  }

  /**
   * Called when a node rejects an assignment for lack of resources. Fails if the task would have
   * fitted.
   */
  rejects(machine: Machine, ref: DataOf<'task_rejected'>, ongoing: readonly TaskSpec[]): void {
    const rejectedTask = this.#store.tasks.get(ref.task_id);
    if (!rejectedTask) return;
    const specs = [rejectedTask.spec, ...ongoing];
    const total = specs.map((spec) => demandOf(spec).resources).reduce(addResources);
    const { milliCpus, memoryBytes } = machine.capacity;
    if (total.milliCpus > milliCpus || total.memoryBytes > memoryBytes) return;
    this.#world.fail(`${machine.id} rejects ${ref.task_id} despite free capacity: ${ref.reason}`);
  }

  /** Checks that every task with a stored cancellation has ended, except for replicas, which still change. */
  checkCancelsDone(): void {
    for (const task of this.#store.activeTasks()) {
      if (task.cancelReason === null || task.spec.lifetime === 'service') continue;
      this.#world.fail(`${task.id} was cancelled and is still ${task.state} on ${task.nodeId}`);
    }
  }

  /** Returns the running processes that are no longer the current attempt of an active task. */
  strays(): Process[] {
    const alive = [...this.#live.values()].flatMap((processes) => [...processes]);
    return alive.filter(({ machine, assignment }) => {
      const task = this.#store.tasks.get(assignment.taskId);
      return (
        task?.attempt !== assignment.attempt || task.nodeId !== machine.id || isTerminal(task.state)
      );
    });
  }

  /** Checks that these stray processes have exited, except on nodes that were removed. */
  checkStraysExited(strays: readonly Process[]): void {
    for (const { key, machine, isAlive } of strays) {
      if (!isAlive || !this.#store.nodes.has(machine.id)) continue;
      this.#world.fail(`stray attempt ${key} is still running on ${machine.id}`);
    }
  }

  processEnded(process: Process): void {
    this.#live.get(process.assignment.taskId)?.delete(process);
  }

  cancelDelivered(daemon: Daemon, { task_id, attempt }: DataOf<'task_cancel'>): void {
    // An eviction waits for no commit. If its attempt is never stored, the next controller reuses the number.
    if (attempt > (this.#store.tasks.get(task_id)?.attempt ?? attempt)) return;
    const keys = this.#cancelled.get(daemon) ?? new Set();
    this.#cancelled.set(daemon, keys.add(`${task_id}/${attempt}`));
  }

  /**
   * Called when a node discards an attempt. Its result must be stored, or the attempt must be
   * superseded.
   */
  retired(machine: Machine, key: AttemptKey): void {
    const task = this.#store.tasks.get(key.taskId);
    if (!task || task.attempt > key.attempt || isTerminal(task.state)) return;
    if (this.mayEvict(machine.id, task.spec)) return;
    const isPlaced = task.state === 'assigned' || task.state === 'running';
    if (task.nodeId !== machine.id || (!isPlaced && this.#store.attempts.has(keyOf(key)))) return;
    this.#world.fail(`${machine.id} discards ${keyOf(key)} before its result is stored`);
  }

  /** Checks the final state at the end of the run. */
  finish(): void {
    for (const id of this.#acknowledged) {
      if (!this.#store.tasks.has(id))
        this.#world.fail(`${id} was acknowledged but is missing from the store`);
    }
    for (const task of this.#store.tasks.values()) {
      if (!isTerminal(task.state)) this.#world.fail(`${task.id} is still ${task.state}`);
    }
    const completed = new Set<string>();
    for (const { taskId, attempt, state } of this.#store.attempts.values()) {
      // A rank that has completed runs again if its job is retried, and a replica always does.
      const { nodes, lifetime } = this.#store.tasks.get(taskId)?.spec ?? {};
      if (state !== 'completed' || nodes !== undefined || lifetime === 'service') continue;
      if (completed.has(taskId)) this.#world.fail(`${taskId} completed more than once`);
      if (this.#store.tasks.get(taskId)?.attempt !== attempt) {
        this.#world.fail(
          `attempt ${attempt} of ${taskId} completed, but the task records a different one`,
        );
      }
      completed.add(taskId);
    }
  }
}

/** Lists the entries of a routing table with their attempt keys. */
export function routedReplicas({ services }: ServiceRoutes) {
  return services.flatMap(({ name, replicas }) =>
    replicas.map(({ id, node_id: nodeId }) => ({
      name,
      nodeId,
      key: id.slice(0, id.lastIndexOf('/')),
    })),
  );
}
