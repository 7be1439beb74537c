/** The job array reconciler: stores arrays, creates their tasks and counts the results. */

import { MusterError } from '../../../lib/errors.ts';
import { isGroupId } from '../../../lib/ids.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { TaskNotifications } from '../../controller/notifications.ts';
import type { ReconcileChanges, ReconcileResult, Reconciler } from '../../controller/reconciler.ts';
import { taskLimits } from '../../limits.ts';
import { derivedSpec } from '../../model/admitted-spec.ts';
import type { QueueSlotBudget } from '../../model/scheduler/active-tasks.ts';
import type { Batch } from '../../model/scheduler/outbox.ts';
import type { DispatcherView } from '../../model/scheduler/view.ts';
import { isTerminal } from '../../model/states.ts';
import { blobsOf } from '../../model/storage-spec.ts';
import type { Moment } from '../../model/timing.ts';
import {
  type ElementMarks,
  type GroupProgress,
  type GroupRecord,
  GroupTurn,
  indexOf,
  isEnding,
  newProgress,
} from '../model/array.ts';

/** Key of the only document in `group-numbers`, which holds the last array number issued. */
const lastNumberKey = 'last';

/**
 * Manages job arrays. It creates as many element tasks as the queue has capacity for, and counts
 * how they end. An array's `GroupProgress` changes only in a tick of the queue. User requests
 * (cancel, retry) change the separate `GroupRecord` instead.
 */
export class Groups implements Reconciler {
  readonly #store: Store;
  readonly #wake: () => void;
  readonly #notifications: Pick<TaskNotifications, 'ended'> | undefined;
  readonly #groups = new Collection<GroupRecord>('groups');
  readonly #progress = new Collection<GroupProgress>('group-progress');
  /**
   * Bitmaps of the failed, cancelled and retried elements, keyed by array id and block number, such
   * as `g12/0`.
   */
  readonly #marks = new Collection<ElementMarks>('group-marks');
  readonly #numbers = new Collection<number>('group-numbers');
  readonly #due = new Set<string>();
  /**
   * Ids of ended arrays to report in the next tick, so that tasks that depend on them can proceed.
   */
  readonly #ended = new Set<string>();

  /**
   * @param wake Schedules a tick of the queue.
   * @param notifications If absent, no notification is sent when an array ends.
   */
  constructor(store: Store, wake: () => void, notifications?: Pick<TaskNotifications, 'ended'>) {
    this.#store = store;
    this.#wake = wake;
    this.#notifications = notifications;
  }

  async start(): Promise<void> {
    for (const all of [this.#groups, this.#progress, this.#marks, this.#numbers]) {
      await all.load(this.#store);
    }
    for (const group of this.all) {
      if (this.progressOf(group).endedAt === null) this.#due.add(group.id);
      else this.#ended.add(group.id);
    }
  }

  get all(): readonly GroupRecord[] {
    return this.#groups.all().map(([, group]) => group);
  }

  find(id: string): GroupRecord | undefined {
    return this.#groups.get(id);
  }

  progressOf({ id, createdAt }: GroupRecord): GroupProgress {
    return this.#progress.get(id) ?? newProgress(createdAt);
  }

  /** Returns the hashes of the input files that unfinished arrays still need. */
  neededFiles(): readonly string[] {
    const live = this.all.filter((group) => this.progressOf(group).endedAt === null);
    return live.flatMap(({ spec, items }) => {
      const own = items?.flatMap(({ inputs = [] }) => inputs) ?? [];
      return [...blobsOf(spec), ...own].map(({ sha256 }) => sha256);
    });
  }

  /** Assigns an id and stores the array. At the limit, evicts old ended arrays. */
  async add(group: Omit<GroupRecord, 'id'>, commit: AuditedCommit): Promise<GroupRecord> {
    const number = (this.#numbers.get(lastNumberKey) ?? 0) + 1;
    const added = { ...group, id: `g${number}` };
    const steps = [
      ...this.#evict(group),
      this.#numbers.put(lastNumberKey, number),
      this.#groups.put(added.id, added),
    ];
    await commit.withAuditFields({ subject: added.id }).commit(this.#store, [], steps);
    this.#markDue(added);
    return added;
  }

  async save(group: GroupRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#groups.put(group.id, group)]);
    this.#markDue(group);
  }

  #markDue({ id }: GroupRecord): void {
    this.#due.add(id);
    this.#wake();
  }

  #evict({ listBytes, owner }: Omit<GroupRecord, 'id'>): readonly Step[] {
    const groupsMax = taskLimits.groupsMax;
    const bytesMax = taskLimits.groupListsBytesMax;
    const unfinished = new Set(this.unfinished());
    const own = [...unfinished].filter((group) => group.owner === owner).length;
    let count = this.#groups.size;
    let bytes = this.all.reduce((sum, group) => sum + group.listBytes, listBytes);
    const ended = Map.groupBy(
      this.all.filter((group) => !unfinished.has(group)),
      (group) => group.owner,
    );
    const evicted: GroupRecord[] = [];
    while (count >= groupsMax || bytes > bytesMax) {
      const [oldest] = largestShare(ended.values());
      if (oldest === undefined) {
        throw tooManyGroups(
          `${count} job arrays are unfinished, and their item lists total ${bytes} bytes`,
        );
      }
      ended.set(oldest.owner, ended.get(oldest.owner)?.slice(1) ?? []);
      count -= 1;
      bytes -= oldest.listBytes;
      evicted.push(oldest);
    }
    if (own >= groupsMax / 2) throw tooManyGroups(`${own} of your job arrays are unfinished`);
    const ids = new Set(evicted.map(({ id }) => id));
    const marks = this.#marks.all().filter(([id]) => ids.has(id.split('/')[0] ?? ''));
    return [
      ...[...ids].flatMap((id) => [this.#groups.delete(id), this.#progress.delete(id)]),
      ...marks.map(([id]) => this.#marks.delete(id)),
    ];
  }

  /**
   * Returns 0 if work is pending, otherwise infinity: arrays react to changes and have no timers.
   */
  wakeAt(): number {
    return this.#due.size + this.#ended.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult {
    const { isFleetChanged, changedGroups, slotBudget } = changed;
    const ended = [...this.#ended].flatMap((id) => {
      const group = this.find(id);
      if (group === undefined) return [];
      const progress = this.progressOf(group);
      const { name = id } = group.spec;
      return progress.endedAt === null ? [] : [{ id, state: endStateOf(group, progress), name }];
    });
    this.#ended.clear();
    const result: ReconcileResult = { start: [], stop: [], steps: [], ended };
    const dueIds = new Set([...this.#due, ...changedGroups.array]);
    this.#due.clear();
    const live = isFleetChanged || dueIds.size > 0 ? this.unfinished() : [];
    for (const group of live) {
      if (isFleetChanged || dueIds.has(group.id)) {
        this.#reconcileOne(at, tasks, group, { count: live.length, slotBudget }, result);
      }
    }
    return result;
  }

  /** Returns the arrays that may still start tasks. */
  unfinished(): readonly GroupRecord[] {
    return this.all.filter((group) => {
      const { endedAt, repeats } = this.progressOf(group);
      return endedAt === null || repeats !== group.repeats;
    });
  }

  #reconcileOne(
    at: Moment,
    tasks: DispatcherView,
    group: GroupRecord,
    { count, slotBudget }: { readonly count: number; readonly slotBudget: QueueSlotBudget },
    out: ReconcileResult,
  ): void {
    const { id, owner, repeats: generation } = group;
    const turn = this.#turnOf(group);
    const members = tasks.membersOf(id);
    turn.repeat(at.wallMs);
    if (members.some(({ record }) => record.state !== 'pending')) turn.open();
    if (isEnding(group, turn.progress)) {
      const { blockedBecause } = turn.progress;
      const reason = group.cancelReason ?? blockedBecause ?? 'another task in the job array failed';
      // Cancelling one rank cancels a whole multi-node job.
      for (const { record } of group.spec.nodes === undefined ? members : members.slice(0, 1)) {
        if (record.cancelReason === null) out.stop.push({ taskId: record.id, reason });
      }
    }
    const placed = members.filter(({ isPlaced }) => isPlaced).length;
    // An array without tasks always gets one, even if the queue is full. Otherwise no task change
    // would ever trigger its next reconciliation.
    const grant = (requested: number) =>
      Math.max(
        members.length === 0 ? Math.min(1, requested) : 0,
        slotBudget.take(owner, group.spec, requested),
      );
    const started = turn.start({ placed, waiting: members.length - placed }, count, grant);
    for (const position of started) {
      const index = indexOf(group, position);
      const spec = derivedSpec(group.spec, turn.specOf(position));
      out.start.push({
        owner,
        spec,
        group: { kind: 'array', id, generation, index },
        request: group.request,
      });
    }
    turn.settle(at.wallMs);
    out.steps.push(...this.#stepsOf(group, turn));
  }

  #turnOf(group: GroupRecord): GroupTurn {
    const marksOf = (block: number) => this.#marks.get(`${group.id}/${block}`);
    return new GroupTurn(group, this.progressOf(group), marksOf);
  }

  #stepsOf(group: GroupRecord, { progress, marks }: GroupTurn): readonly Step[] {
    const { id } = group;
    if (progress.endedAt !== null) this.#ended.add(id);
    return [
      ...this.#notificationSteps(group, progress),
      ...(progress === this.#progress.get(id) ? [] : [this.#progress.put(id, progress)]),
      ...[...marks].map(([block, marked]) => this.#marks.put(`${id}/${block}`, marked)),
    ];
  }

  #notificationSteps(group: GroupRecord, progress: GroupProgress): readonly Step[] {
    const { id, count, spec } = group;
    if (progress.endedAt === null || this.progressOf(group).endedAt !== null) return [];
    const state = endStateOf(group, progress);
    const verb = state === 'cancelled' ? 'was cancelled' : state;
    const text = `${spec.name ?? id} ${verb}: ${progress.done} of ${count} tasks completed`;
    return this.#notifications?.ended(spec, { id, path: `/tasks?q=group:${id}`, text }) ?? [];
  }

  /**
   * Counts ended tasks in the same commit that stores them, so that each is counted exactly once.
   */
  stepsForBatch(at: Moment, { inserts, updates }: Batch): readonly Step[] {
    const turns = new Map<string, GroupTurn>();
    for (const record of [...inserts, ...updates]) {
      const { group: member, state, spec } = record;
      if (state === 'pending') {
        // The task may depend on an array that ended before the task was submitted. Report the end
        // of such an array again, so that the task does not wait forever.
        for (const id of Object.keys(spec.after ?? {})) if (isGroupId(id)) this.#ended.add(id);
      }
      if (member?.index === undefined || !isTerminal(state)) continue;
      const group = this.find(member.id);
      if (group === undefined) continue;
      const turn = turns.get(group.id) ?? this.#turnOf(group);
      turns.set(group.id, turn);
      record.rank = turn.end(member.index, record);
    }
    return [...turns].flatMap(([id, turn]) => {
      const group = this.find(id);
      if (group === undefined) return [];
      turn.settle(at.wallMs);
      // Reconcile again to cancel the remaining tasks.
      if (group.failFast && turn.progress.failed > 0) this.#due.add(id);
      return this.#stepsOf(group, turn);
    });
  }
}

/**
 * Returns the arrays of the owner who uses the largest share of the limits, or [] if there are
 * none. Evicting from that owner stops one user from displacing the arrays of others.
 */
function largestShare(all: Iterable<readonly GroupRecord[]>): readonly GroupRecord[] {
  const groupsMax = taskLimits.groupsMax;
  const groupListsBytesMax = taskLimits.groupListsBytesMax;
  const shareOf = (groups: readonly GroupRecord[]) =>
    groups.reduce((sum, each) => sum + 1 / groupsMax + each.listBytes / groupListsBytesMax, 0);
  let most: readonly GroupRecord[] = [];
  for (const groups of all) if (shareOf(groups) > shareOf(most)) most = groups;
  return most;
}

/** Returns the final state of an array that has ended. */
export function endStateOf(
  { cancelReason, count }: GroupRecord,
  { done, failed }: GroupProgress,
): 'completed' | 'failed' | 'cancelled' {
  if (done === count) return 'completed';
  return failed > 0 && cancelReason === null ? 'failed' : 'cancelled';
}

function tooManyGroups(details: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many job arrays', {
    details,
    suggestion: 'wait for one to finish, or cancel one; to list them, run: muster groups list',
  });
}
