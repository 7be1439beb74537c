/** Checks the dispatcher's scheduling decisions in the simulation. */

import type { Dispatcher } from '../../src/core/scheduler/dispatcher.ts';
import type { Batch, Send } from '../../src/core/scheduler/outbox.ts';
import { addResources, noResources } from '../../src/core/scheduler/placement/candidate.ts';
import { demandOf } from '../../src/core/scheduler/placement/demand.ts';
import type { Resources } from '../../src/domain/nodes/resources.ts';
import type { AttemptRecord, TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { leaseExtensionMs, type Timing } from '../../src/domain/tasks/timing.ts';
import { type Mirror, mustWait } from './mirror.ts';
import type { Oracle } from './oracle.ts';
import { keyOf } from './store.ts';
import type { World } from './world.ts';

/** Maximum allowed delay in marking an attempt lost. */
const lateMsMax = 10;

/** Checks each batch of one dispatcher against the specified rules, as modelled by `Mirror`. */
export class Referee {
  readonly #world: World;
  readonly #oracle: Oracle;
  readonly #timing: Timing;
  readonly #dispatcher: Dispatcher;
  readonly #mirror: Mirror;
  /** Attempts that were already checked. After a failed commit, the dispatcher emits them again. */
  readonly #assigned = new Set<string>();
  readonly #lost = new Set<string>();
  readonly #demands = new WeakMap<TaskSpec, Resources>();

  constructor(
    world: World,
    oracle: Oracle,
    timing: Timing,
    dispatcher: Dispatcher,
    mirror: Mirror,
  ) {
    this.#world = world;
    this.#oracle = oracle;
    this.#timing = timing;
    this.#dispatcher = dispatcher;
    this.#mirror = mirror;
  }

  drained(nowMs: number, batch: Batch, isTickOverdue: boolean): void {
    for (const send of batch.sends) this.#checkAssignment(nowMs, send, isTickOverdue);
    for (const send of batch.sends) this.#checkStaleCancel(send);
    for (const send of batch.sends) this.#checkPreemption(send);
    const tasks = new Map(batch.changed.map((task) => [task.id, task]));
    for (const attempt of batch.attempts) this.#checkRequeued(attempt, tasks.get(attempt.taskId));
    for (const attempt of batch.attempts) {
      if (attempt.state !== 'lost' || attempt.outcome || this.#lost.has(keyOf(attempt))) continue;
      this.#lost.add(keyOf(attempt));
      this.#checkLoss(attempt, tasks);
    }
    this.#checkAccounting(isTickOverdue ? Number.NEGATIVE_INFINITY : nowMs);
    this.#mirror.drained();
  }

  /** Checks that no work is assigned to a drained, removed, disconnected or silent node. */
  #checkAssignment(nowMs: number, { nodeId, session, draft }: Send, isTickOverdue: boolean): void {
    if (draft.message_type !== 'task_assign') return;
    const { task_id: taskId, attempt } = draft.data.task;
    const key = keyOf({ taskId, attempt });
    if (this.#assigned.has(key) || !this.#dispatcher.isCurrent({ nodeId, session, draft })) return;
    this.#assigned.add(key);
    const task = this.#dispatcher.view.task(taskId);
    if (task) this.#oracle.placed(key, task.spec, nodeId);
    const sight = this.#mirror.observations.get(nodeId);
    const failAssignment = (detail: string) =>
      this.#world.fail(`${key} is assigned to ${nodeId}, ${detail}`);
    if (!sight || sight.removed) return failAssignment('which is not a member');
    if (sight.draining) failAssignment('which is drained');
    if (sight.session !== session) failAssignment('whose link is closed');
    if (sight.stopping) failAssignment('which is stopping');
    const silentMs = nowMs - sight.lastSeenMs;
    // With an overdue tick, the dispatcher handles pending input before it checks deadlines.
    if (silentMs > this.#timing.silentMs + 1 && !isTickOverdue)
      failAssignment(`silent for ${silentMs} ms`);
  }

  /** Checks that only a preemptible task is preempted, and only for a replica or an urgent task. */
  #checkPreemption({ draft }: Send): void {
    if (draft.message_type !== 'task_preempt') return;
    const { task_id: taskId, reason } = draft.data;
    const victim = this.#dispatcher.view.task(taskId);
    if (victim && !victim.spec.preemptible) this.#world.fail(`${taskId} is not preemptible`);
    const cause = this.#dispatcher.view.task(
      /(?:urgent task|replica) (\w+)/.exec(reason)?.[1] ?? '',
    );
    if (cause && cause.spec.priority !== 'urgent' && cause.spec.lifetime !== 'service')
      this.#world.fail(`${taskId} is preempted for ${cause.id}, which is not urgent`);
  }

  /** Checks that preemption neither ends a task nor delays it with a backoff. */
  #checkRequeued({ state, attempt }: AttemptRecord, task: TaskRecord | undefined): void {
    if (state !== 'preempted' || task?.attempt !== attempt) return;
    // A preempted rank waits for the other ranks of its job to end.
    if (task.spec.nodes !== undefined) return;
    if (task.state !== 'queued' && task.state !== 'cancelled')
      this.#world.fail(`${task.id} is ${task.state} after its preemption`);
  }

  /** Checks that a lost attempt is not stopped while it has no successor, unless it is exclusive. */
  #checkStaleCancel({ nodeId, draft }: Send): void {
    if (draft.message_type !== 'task_cancel' || !draft.data.stale) return;
    const { task_id: taskId, attempt } = draft.data;
    const task = this.#dispatcher.view.task(taskId);
    if (task?.attempt !== attempt || task.nodeId !== nodeId) return;
    if (task.spec.nodes !== undefined) return;
    if (task.spec.on_disconnect === 'exclusive' || !task.reason?.endsWith('stopped responding'))
      return;
    this.#world.fail(`${keyOf({ taskId, attempt })} is stopped although it has no successor`);
  }

  /** Checks that an attempt is not marked lost earlier than its `on_disconnect` policy allows. */
  #checkLoss(attempt: AttemptRecord, tasks: ReadonlyMap<string, TaskRecord>): void {
    const task = tasks.get(attempt.taskId);
    const sight = this.#mirror.observations.get(attempt.nodeId);
    if (attempt.reason === 'the node reconnected without the attempt' || !task || !sight) return;
    const { on_disconnect: onDisconnect = 'reschedule', replace_after_ms: replaceMs } = task.spec;
    const failEarlyLoss = (detail: string) =>
      this.#world.fail(
        `${keyOf(attempt)} (${onDisconnect}) is marked lost ${detail}: ${attempt.reason}`,
      );
    if (attempt.reason?.endsWith('is no longer trusted')) {
      if (!this.#oracle.mayEvict(attempt.nodeId, task.spec)) failEarlyLoss('without a cause');
      return;
    }
    if (onDisconnect === 'exclusive') {
      const { overdueMs } = sight;
      if (overdueMs < leaseExtensionMs(task.spec) + this.#timing.exclusiveMarginMs)
        failEarlyLoss(`${overdueMs} ms after lease expiry`);
      return;
    }
    if (sight.wasRemoved) return;
    if (task.cancelReason === null) {
      if (mustWait(task.spec)) failEarlyLoss('instead of waiting');
      const isTakenOver = task.spec.lifetime !== 'service' && this.#mirror.isPair;
      if (!sight.wasNetworkTrusted && !isTakenOver)
        failEarlyLoss('although the controller may be isolated');
    }
    const wasAway = sight.disconnectedMs >= (replaceMs ?? Number.POSITIVE_INFINITY);
    if (!sight.wasLeaseExpired && !sight.wasDead && !wasAway) {
      failEarlyLoss(
        `${sight.overdueMs} ms after lease expiry, ${sight.disconnectedMs} ms without a link`,
      );
    }
  }

  /**
   * Checks that each placed task is on exactly one node, that reservations match the placed tasks,
   * and that no attempt outlives its `on_disconnect` deadline.
   */
  #checkAccounting(nowMs: number): void {
    const held = new Map<string, Resources>();
    let placedCount = 0;
    const bundles = new Set<string>();
    for (const task of this.#dispatcher.view.activeTasks()) {
      if (task.state !== 'assigned' && task.state !== 'running') continue;
      const nodeId = task.nodeId ?? '';
      placedCount += 1;
      const sight = this.#mirror.observations.get(nodeId);
      if (sight && this.#mirror.dueMs(sight, task) + lateMsMax < nowMs) {
        this.#world.fail(`${task.id} should have been marked lost on ${nodeId}`);
      }
      if (!this.#dispatcher.view.node(nodeId)?.allocation.tasks.has(task.id)) {
        this.#world.fail(`${task.id} is ${task.state} on ${nodeId}, which does not hold it`);
      }
      if (bundles.has(task.bundle ?? task.id)) continue;
      bundles.add(task.bundle ?? task.id);
      held.set(nodeId, addResources(held.get(nodeId) ?? noResources, this.#demandOf(task)));
    }
    for (const node of this.#dispatcher.view.nodes()) {
      placedCount -= node.allocation.tasks.size;
      const { milliCpus, memoryBytes } = held.get(node.id) ?? noResources;
      const { reserved, capacity } = node;
      if (reserved.milliCpus !== milliCpus || reserved.memoryBytes !== memoryBytes) {
        this.#world.fail(
          `${node.id} reserves ${reserved.milliCpus} mCPU but its tasks need ${milliCpus}`,
        );
      }
      if (!node.registration) continue;
      if (milliCpus > capacity.milliCpus || memoryBytes > capacity.memoryBytes) {
        this.#world.fail(
          `${node.id} has ${capacity.milliCpus} mCPU but its tasks need ${milliCpus}`,
        );
      }
    }
    if (placedCount !== 0) this.#world.fail('a node holds a task that is not placed on it');
  }

  #demandOf({ spec }: Readonly<TaskRecord>): Resources {
    const known = this.#demands.get(spec);
    if (known) return known;
    const { resources } = demandOf(spec);
    this.#demands.set(spec, resources);
    return resources;
  }
}
