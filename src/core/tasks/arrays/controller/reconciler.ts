/** The job array reconciler: creates the tasks of arrays and counts the results. */

import { derivedSpec } from '../../../../domain/tasks/admitted-spec.ts';
import { describeExit, shortageOf } from '../../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import type { TaskState } from '../../../../domain/tasks/states.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import type { Moment } from '../../../../domain/tasks/timing.ts';
import { isArrayId } from '../../../../lib/ids.ts';
import type { Notifier } from '../../../../lib/notifier.ts';
import type { Step } from '../../../../platform/store/controller/collection.ts';
import type { ArrayTerms } from '../../../scheduler/active-task.ts';
import type { QueueSlotBudget } from '../../../scheduler/active-tasks.ts';
import type { NodeLimit } from '../../../scheduler/array-results.ts';
import { faultOf } from '../../../scheduler/fault.ts';
import type { Batch } from '../../../scheduler/outbox.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { ReconcileChanges, ReconcileResult, Reconciler } from '../../controller/reconciler.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  type ArrayTurn,
  endStateOf,
  hasOutputs,
  indexOf,
  isEnding,
  isPinned,
  isSkipped,
} from '../model/array.ts';
import type { ArrayStreams } from './streams.ts';
import type { OutputThrottle } from './throttle.ts';

type ArrayChanges = ReconcileResult & Required<Pick<ReconcileResult, 'gates'>>;

/** Returns the steps that store a notification about a finished job array, if its spec requests one. */
export interface EndNotifier {
  ended(
    spec: TaskSpec,
    notice: { readonly id: string; readonly path: string; readonly text: string },
    state: TaskState,
  ): readonly Step[];
}

interface ArrayReconcilerDeps {
  readonly streams: Pick<ArrayStreams, 'release' | 'receivedCountOf'>;
  readonly throttle: OutputThrottle;
  readonly ends: Notifier;
  readonly notifications: EndNotifier | undefined;
  /** Schedules a tick of the queue. */
  wake(): void;
  find(id: string): ArrayRecord | undefined;
  progressOf(array: ArrayRecord): ArrayProgress;
  unfinished(): readonly ArrayRecord[];
  turnOf(array: ArrayRecord): ArrayTurn;
  /** Returns the steps that store the changes of a turn. */
  stepsToStore(id: string, turn: ArrayTurn): readonly Step[];
}

/** Creates as many element tasks as the queue has capacity for, and counts how they end. */
export class ArrayReconciler implements Reconciler {
  readonly #deps: ArrayReconcilerDeps;
  readonly #due = new Set<string>();
  /** The elements without a task, by array id. `progressOf` has it only after the new tasks are placed. */
  readonly #backlogs = new Map<string, number>();
  /** The limits that have not been stored yet, by array id and node id. */
  readonly #limits = new Map<string, Map<string, NodeLimit>>();
  /**
   * Ids of ended arrays to report in the next tick, so that tasks that depend on them can proceed.
   */
  readonly #ended = new Set<string>();

  constructor(deps: ArrayReconcilerDeps) {
    this.#deps = deps;
  }

  /** Continues with an array that was loaded from the store. */
  restore(array: ArrayRecord): void {
    if (this.#deps.progressOf(array).endedAt === null) this.#due.add(array.id);
    else this.#ended.add(array.id);
  }

  markDue({ id }: Pick<ArrayRecord, 'id'>): void {
    this.#due.add(id);
    this.#deps.wake();
  }

  termsOf(id: string): ArrayTerms | undefined {
    const array = this.#deps.find(id);
    if (array === undefined) return undefined;
    const { maxRunning, failFast, spec, repeats: generation } = array;
    return {
      id,
      maxRunning,
      failFast,
      spec,
      generation,
      isPinned: isPinned(array),
      backlog: () => this.#backlogs.get(id) ?? 0,
      hasUnsizedOutputs: () => hasOutputs(array) && this.#deps.progressOf(array).done === 0,
      tallies: () => this.#deps.progressOf(array).nodes ?? {},
      onLimited: (nodeId, limit) =>
        void this.#limits.set(
          id,
          (this.#limits.get(id) ?? new Map<string, NodeLimit>()).set(nodeId, limit),
        ),
    };
  }

  wakeAt(): number {
    return this.#due.size + this.#ended.size > 0 ? 0 : this.#deps.throttle.wakeAt;
  }

  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult {
    const { haveNodesChanged, changedGroups, slotBudget } = changed;
    const ended = [...this.#ended].flatMap((id) => {
      const array = this.#deps.find(id);
      if (array === undefined) return [];
      const progress = this.#deps.progressOf(array);
      if (progress.endedAt !== null) this.#deps.streams.release(array, tasks);
      const { name = id } = array.spec;
      return progress.endedAt === null ? [] : [{ id, state: endStateOf(array, progress), name }];
    });
    this.#ended.clear();
    if (ended.length > 0) this.#deps.ends.notify();
    const result: ArrayChanges = { start: [], stop: [], steps: [], gates: [], ended };
    const throttled = this.#deps.throttle.takeDue(at.nowMs);
    const dueIds = new Set([...this.#due, ...changedGroups.array, ...throttled]);
    this.#due.clear();
    const live = haveNodesChanged || dueIds.size > 0 ? this.#deps.unfinished() : [];
    for (const array of live) {
      if (haveNodesChanged || dueIds.has(array.id)) {
        this.#reconcileOne(at, tasks, array, { count: live.length, slotBudget }, result);
      }
    }
    return result;
  }

  #reconcileOne(
    at: Moment,
    tasks: DispatcherView,
    array: ArrayRecord,
    { count, slotBudget }: { readonly count: number; readonly slotBudget: QueueSlotBudget },
    out: ArrayChanges,
  ): void {
    const { id, owner, repeats: generation } = array;
    const turn = this.#deps.turnOf(array);
    const active = tasks.tasksInGroup(id);
    turn.repeat(at.wallMs, () => active.map(({ record }) => record.group?.index));
    if (active.some(({ record }) => record.state !== 'pending')) turn.open();
    if (isEnding(array, turn.progress)) {
      const { blockedBecause } = turn.progress;
      const reason = array.cancelReason ?? blockedBecause ?? 'another task in the job array failed';
      // Cancelling one rank cancels a whole multi-node job.
      for (const { record } of array.spec.nodes === undefined ? active : active.slice(0, 1)) {
        if (record.cancelReason === null) out.stop.push({ taskId: record.id, reason });
      }
    } else if (array.skipped) {
      for (const { record } of active) {
        if (record.cancelReason === null && isSkipped(array, record.group?.index ?? -1))
          out.stop.push({ taskId: record.id, reason: 'the item was cancelled' });
      }
    }
    const placed = active.filter(({ isPlaced }) => isPlaced).length;
    if (this.#deps.throttle.reasonOf(id) !== null) this.#deps.streams.release(array, tasks, true);
    const storable = this.#deps.throttle.apply(array, turn.progress, active, out.gates);
    // An array without tasks always gets one, even if the queue is full. Otherwise no task change
    // would ever trigger its next reconciliation.
    const grant = (wanted: number) => {
      const { next, again } = turn.progress;
      const received = this.#deps.streams.receivedCountOf(array) - next + again;
      const requested = Math.min(wanted, storable, received);
      const granted = slotBudget.take(owner, array.spec, requested);
      return Math.max(active.length === 0 ? Math.min(1, requested) : 0, granted);
    };
    const elements = { placed, waiting: active.length - placed, perSlot: tasks.bundleSizeOf(id) };
    const started = turn.start(elements, count, grant);
    for (const position of started) {
      const index = indexOf(array, position);
      const spec = derivedSpec(array.spec, turn.specOf(position));
      out.start.push({
        owner,
        spec,
        group: { kind: 'array', id, generation, index },
        request: array.request,
        failure: turn.errorAt(position),
      });
    }
    const backlog = array.count - turn.progress.next + turn.progress.again;
    if (backlog > 0 && !isEnding(array, turn.progress)) this.#backlogs.set(id, backlog);
    else this.#backlogs.delete(id);
    turn.settle(at.wallMs);
    out.steps.push(...this.#stepsOf(array, turn));
  }

  #stepsOf(array: ArrayRecord, turn: ArrayTurn): readonly Step[] {
    const { progress } = turn;
    const { id } = array;
    if (progress.endedAt !== null) {
      this.#ended.add(id);
      this.#deps.throttle.release(id);
    }
    return [...this.#notificationSteps(array, progress), ...this.#deps.stepsToStore(id, turn)];
  }

  #notificationSteps(array: ArrayRecord, progress: ArrayProgress): readonly Step[] {
    const { id, count, spec } = array;
    if (progress.endedAt === null || this.#deps.progressOf(array).endedAt !== null) return [];
    const state = endStateOf(array, progress);
    const verb = state === 'cancelled' ? 'was cancelled' : state;
    const text = `${spec.name ?? id} ${verb}: ${progress.done} of ${count} tasks completed`;
    return (
      this.#deps.notifications?.ended(spec, { id, path: `/tasks?q=array:${id}`, text }, state) ?? []
    );
  }

  /**
   * Counts ended tasks in the same commit that stores them, so that each is counted exactly once.
   */
  stepsForBatch(at: Moment, { inserts, updates, attempts }: Batch): readonly Step[] {
    const turns = new Map<string, ArrayTurn>();
    const failed = Map.groupBy(attempts.filter(isFailedAttempt), ({ taskId }) => taskId);
    for (const record of [...inserts, ...updates]) {
      const { group, state, spec } = record;
      if (state === 'pending') {
        // The task may depend on an array that ended before the task was submitted. Report the end
        // of such an array again, so that the task does not wait forever.
        for (const id of Object.keys(spec.after ?? {})) if (isArrayId(id)) this.#ended.add(id);
      }
      if (group?.index === undefined || !(isTerminal(state) || failed.has(record.id))) continue;
      const array = this.#deps.find(group.id);
      if (array === undefined) continue;
      const turn = turns.get(array.id) ?? this.#deps.turnOf(array);
      turns.set(array.id, turn);
      for (const attempt of failed.get(record.id) ?? []) {
        const shortage = shortageOf(attempt.outcome);
        if (shortage === null) turn.countFailure(group.index, attempt, errorOf(attempt, record));
        else if (!isTerminal(state)) turn.countRerun(attempt.nodeId, shortage);
      }
      if (isTerminal(state)) record.rank = turn.end(group.index, record);
    }
    return [...turns].flatMap(([id, turn]) => {
      const array = this.#deps.find(id);
      if (array === undefined) return [];
      for (const [nodeId, limit] of this.#limits.get(id) ?? []) turn.recordLimit(nodeId, limit);
      this.#limits.delete(id);
      turn.settle(at.wallMs);
      // Reconcile again to cancel the remaining tasks.
      if (array.failFast && turn.progress.failed > 0) this.#due.add(id);
      // The throttle must see the first output's size before a bundle is filled.
      if (turn.progress.outputBytes && this.#deps.progressOf(array).done === 0) this.#due.add(id);
      return this.#stepsOf(array, turn);
    });
  }
}

function isFailedAttempt({ state, outcome }: AttemptRecord): boolean {
  const fault = faultOf(state, outcome);
  return fault !== null && fault !== 'node';
}

function errorOf({ attempt, reason, outcome, state }: AttemptRecord, task: TaskRecord): string {
  // Only the task has the output of its final attempt.
  const complete = isTerminal(task.state) && task.attempt === attempt ? task.outcome : outcome;
  return reason ?? (complete ? describeExit(complete) : state);
}
