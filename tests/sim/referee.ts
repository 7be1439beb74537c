import { addResources, noResources } from '../../src/tasks/model/placement/candidate.ts';
import type { Resources } from '../../src/tasks/model/placement/demand.ts';
import { demandOf } from '../../src/tasks/model/placement/demand.ts';
import type { AttemptRecord, TaskRecord } from '../../src/tasks/model/records.ts';
import type { Dispatcher } from '../../src/tasks/model/scheduler/dispatcher.ts';
import type { Batch, Send } from '../../src/tasks/model/scheduler/outbox.ts';
import type { TaskSpec } from '../../src/tasks/model/spec.ts';
import type { Timing } from '../../src/tasks/model/timing.ts';
import type { Mirror } from './mirror.ts';
import { keyOf } from './store.ts';
import type { World } from './world.ts';

/** How late an attempt may be given up. */
const lateMsMax = 10;

/** Judges the decisions of one dispatcher, batch by batch, by the letter of the design. */
export class Referee {
  readonly #world: World;
  readonly #timing: Timing;
  readonly #dispatcher: Dispatcher;
  readonly #mirror: Mirror;
  /** What has been judged: after a failed commit it is given out again. */
  readonly #assigned = new Set<string>();
  readonly #lost = new Set<string>();
  readonly #demands = new WeakMap<TaskSpec, Resources>();

  constructor(world: World, timing: Timing, dispatcher: Dispatcher, mirror: Mirror) {
    this.#world = world;
    this.#timing = timing;
    this.#dispatcher = dispatcher;
    this.#mirror = mirror;
  }

  drained(nowMs: number, batch: Batch, isTickOverdue: boolean): void {
    for (const send of batch.sends) this.#assigns(nowMs, send, isTickOverdue);
    const tasks = new Map(batch.changed.map((task) => [task.id, task]));
    for (const attempt of batch.attempts) {
      if (attempt.state !== 'lost' || attempt.outcome || this.#lost.has(keyOf(attempt))) continue;
      this.#lost.add(keyOf(attempt));
      this.#loses(attempt, tasks);
    }
    this.#counts(isTickOverdue ? Number.NEGATIVE_INFINITY : nowMs);
    this.#mirror.drained();
  }

  /** No new work for a node that is drained, removed, cut off or silent. */
  #assigns(nowMs: number, { nodeId, session, draft }: Send, isTickOverdue: boolean): void {
    if (draft.message_type !== 'task_assign') return;
    const { task_id: taskId, attempt } = draft.data.task;
    const key = keyOf({ taskId, attempt });
    if (this.#assigned.has(key) || !this.#dispatcher.isCurrent({ nodeId, session, draft })) return;
    this.#assigned.add(key);
    const sight = this.#mirror.sights.get(nodeId);
    const wrong = (why: string) => this.#world.fail(`${key} is assigned to ${nodeId}, ${why}`);
    if (!sight || sight.removed) return wrong('which is no member');
    if (sight.draining) wrong('which is drained');
    if (sight.session !== session) wrong('whose link is closed');
    if (sight.stopping) wrong('which is stopping');
    const silentMs = nowMs - sight.heardMs;
    // One that comes late finds the news first, and the clock after.
    if (silentMs > this.#timing.silentMs + 1 && !isTickOverdue) wrong(`silent for ${silentMs} ms`);
  }

  /** Nothing is given up before the time its `on_disconnect` names. */
  #loses(attempt: AttemptRecord, tasks: ReadonlyMap<string, TaskRecord>): void {
    const task = tasks.get(attempt.taskId);
    const sight = this.#mirror.sights.get(attempt.nodeId);
    if (attempt.reason === 'its node reconnected without the attempt' || !task || !sight) return;
    const { on_disconnect: onDisconnect = 'reschedule', replace_after_ms: replaceMs } = task.spec;
    const early = (why: string) =>
      this.#world.fail(`${keyOf(attempt)} (${onDisconnect}) is given up ${why}: ${attempt.reason}`);
    if (onDisconnect === 'exclusive') {
      const { overdueMs } = sight;
      if (overdueMs < this.#timing.exclusiveMarginMs) early(`${overdueMs} ms after its lease`);
      return;
    }
    if (sight.wasRemoved) return;
    if (onDisconnect === 'wait' && task.cancelReason === null) early('and should be waited for');
    const wasAway = sight.awayMs >= (replaceMs ?? Number.POSITIVE_INFINITY);
    if (!sight.isOver && !sight.wasDead && !wasAway) {
      early(`${sight.overdueMs} ms after its lease, ${sight.awayMs} ms without link`);
    }
  }

  /**
   * Every task is in exactly one place, what is reserved is what is held, and nothing is waited for
   * any longer than `on_disconnect` says.
   */
  #counts(nowMs: number): void {
    const held = new Map<string, Resources>();
    let placedCount = 0;
    for (const task of this.#dispatcher.activeTasks()) {
      if (task.state !== 'assigned' && task.state !== 'running') continue;
      const nodeId = task.nodeId ?? '';
      placedCount += 1;
      const sight = this.#mirror.sights.get(nodeId);
      if (sight && this.#mirror.dueMs(sight, task) + lateMsMax < nowMs) {
        this.#world.fail(`${task.id} should have been given up on ${nodeId}`);
      }
      if (!this.#dispatcher.node(nodeId)?.tasks.has(task.id)) {
        this.#world.fail(`${task.id} is ${task.state} on ${nodeId}, which does not hold it`);
      }
      held.set(nodeId, addResources(held.get(nodeId) ?? noResources, this.#demandOf(task)));
    }
    for (const node of this.#dispatcher.nodes()) {
      placedCount -= node.attemptCount;
      const { milliCpus, memoryBytes } = held.get(node.id) ?? noResources;
      const { reserved, capacity } = node;
      if (reserved.milliCpus !== milliCpus || reserved.memoryBytes !== memoryBytes) {
        this.#world.fail(`${node.id} has reserved ${reserved.milliCpus} for ${milliCpus}`);
      }
      if (!node.registration) continue;
      if (milliCpus > capacity.milliCpus || memoryBytes > capacity.memoryBytes) {
        this.#world.fail(`${node.id} has ${capacity.milliCpus} and holds ${milliCpus}`);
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
