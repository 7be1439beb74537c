import { MusterError } from '../../../lib/errors.ts';
import { isGroupId } from '../../../lib/ids.ts';
import { limits } from '../../../lib/limits.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Notices } from '../../controller/notifications.ts';
import type { ReconcileResult, Reconciler, WhatChanged } from '../../controller/queue.ts';
import type { PlacesLeft } from '../../model/scheduler/active-tasks.ts';
import type { Dispatcher } from '../../model/scheduler/dispatcher.ts';
import type { Batch } from '../../model/scheduler/outbox.ts';
import { isTerminal } from '../../model/states.ts';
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

/** The number of the last group, under its only name. */
const lastNumber = 'last';

/**
 * Many tasks under one id: starts as many as there is room for, and counts how they end. Only a turn of the
 * queue changes how far a group is; what people want of it stands apart.
 */
export class Groups implements Reconciler {
  readonly #store: Store;
  readonly #wake: () => void;
  readonly #notices: Pick<Notices, 'ended'> | undefined;
  readonly #groups = new Collection<GroupRecord>('groups');
  readonly #progress = new Collection<GroupProgress>('group-progress');
  /** By group and stretch: `g12/0`. */
  readonly #marks = new Collection<ElementMarks>('group-marks');
  readonly #numbers = new Collection<number>('group-numbers');
  readonly #due = new Set<string>();
  /** Those that have ended, for what runs after them. */
  readonly #over = new Set<string>();

  /**
   * @param wake has the queue decide anew
   * @param notices absent: nobody is told of their ends
   */
  constructor(store: Store, wake: () => void, notices?: Pick<Notices, 'ended'>) {
    this.#store = store;
    this.#wake = wake;
    this.#notices = notices;
  }

  async start(): Promise<void> {
    for (const all of [this.#groups, this.#progress, this.#marks, this.#numbers]) {
      await all.load(this.#store);
    }
    for (const group of this.all) {
      if (this.progressOf(group).endedAt === null) this.#due.add(group.id);
      else this.#over.add(group.id);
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

  /** Hashes of the files that tasks need which are still to come. */
  neededFiles(): readonly string[] {
    const live = this.all.filter((group) => this.progressOf(group).endedAt === null);
    return live.flatMap(({ spec, items }) => {
      const own = items?.flatMap(({ inputs = [] }) => inputs) ?? [];
      return [...(spec.inputs ?? []), ...own].map(({ sha256 }) => sha256);
    });
  }

  /** Gives it an id. What ended long ago makes room. */
  async add(group: Omit<GroupRecord, 'id'>, commit: AuditedCommit): Promise<GroupRecord> {
    const number = (this.#numbers.get(lastNumber) ?? 0) + 1;
    const added = { ...group, id: `g${number}` };
    const steps = [
      ...this.#makeRoom(group),
      this.#numbers.put(lastNumber, number),
      this.#groups.put(added.id, added),
    ];
    await commit.saying({ subject: added.id }).commit(this.#store, [], steps);
    this.#lookAt(added);
    return added;
  }

  async save(group: GroupRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#groups.put(group.id, group)]);
    this.#lookAt(group);
  }

  #lookAt({ id }: GroupRecord): void {
    this.#due.add(id);
    this.#wake();
  }

  #makeRoom({ listBytes, owner }: Omit<GroupRecord, 'id'>): readonly Step[] {
    const { groupsMax, groupListsBytesMax: bytesMax } = limits;
    const unfinished = new Set(this.unfinished());
    const own = [...unfinished].filter((group) => group.owner === owner).length;
    let count = this.#groups.size;
    let bytes = this.all.reduce((sum, group) => sum + group.listBytes, listBytes);
    const ended = Map.groupBy(
      this.all.filter((group) => !unfinished.has(group)),
      (group) => group.owner,
    );
    const gone: GroupRecord[] = [];
    while (count >= groupsMax || bytes > bytesMax) {
      const [oldest] = mostOf(ended.values());
      if (oldest === undefined) {
        throw tooManyGroups(`${count} have not ended, with lists of ${bytes} bytes`);
      }
      ended.set(oldest.owner, ended.get(oldest.owner)?.slice(1) ?? []);
      count -= 1;
      bytes -= oldest.listBytes;
      gone.push(oldest);
    }
    if (own >= groupsMax / 2) throw tooManyGroups(`${own} of yours have not ended`);
    const ids = new Set(gone.map(({ id }) => id));
    const marks = this.#marks.all().filter(([id]) => ids.has(id.split('/')[0] ?? ''));
    return [
      ...[...ids].flatMap((id) => [this.#groups.delete(id), this.#progress.delete(id)]),
      ...marks.map(([id]) => this.#marks.delete(id)),
    ];
  }

  /** Never by itself: what it waits for is a change. */
  wakeAt(): number {
    return this.#due.size + this.#over.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  reconcile(at: Moment, tasks: Dispatcher, changed: WhatChanged): ReconcileResult {
    const { isFleetChanged, changedGroups, places } = changed;
    const ended = [...this.#over].flatMap((id) => {
      const group = this.find(id);
      if (group === undefined) return [];
      const progress = this.progressOf(group);
      const { name = id } = group.spec;
      return progress.endedAt === null ? [] : [{ id, state: endStateOf(group, progress), name }];
    });
    this.#over.clear();
    const steered: ReconcileResult = { start: [], stop: [], steps: [], ended };
    const looked = new Set([...this.#due, ...changedGroups].filter(isGroupId));
    this.#due.clear();
    const live = isFleetChanged || looked.size > 0 ? this.unfinished() : [];
    for (const group of live) {
      if (isFleetChanged || looked.has(group.id)) {
        this.#reconcileOne(at, tasks, group, { count: live.length, places }, steered);
      }
    }
    return steered;
  }

  /** Those that may start tasks. */
  unfinished(): readonly GroupRecord[] {
    return this.all.filter((group) => {
      const { endedAt, repeats } = this.progressOf(group);
      return endedAt === null || repeats !== group.repeats;
    });
  }

  #reconcileOne(
    at: Moment,
    tasks: Dispatcher,
    group: GroupRecord,
    { count, places }: { readonly count: number; readonly places: PlacesLeft },
    out: ReconcileResult,
  ): void {
    const { id, owner, repeats: generation } = group;
    const turn = this.#turnOf(group);
    const members = tasks.membersOf(id);
    turn.repeat(at.wallMs);
    if (members.some(({ record }) => record.state !== 'pending')) turn.open();
    if (isEnding(group, turn.progress)) {
      const { blockedBecause } = turn.progress;
      const reason = group.cancelReason ?? blockedBecause ?? 'another task of its group has failed';
      for (const { record } of members) {
        if (record.cancelReason === null) out.stop.push({ taskId: record.id, reason });
      }
    }
    const placed = members.filter(({ isPlaced }) => isPlaced).length;
    // Whose end would have it looked at again, if it had no task at all?
    const grant = (wanted: number) =>
      Math.max(
        members.length === 0 ? Math.min(1, wanted) : 0,
        places.take(owner, group.spec, wanted),
      );
    const started = turn.start({ placed, waiting: members.length - placed }, count, grant);
    for (const position of started) {
      const index = indexOf(group, position);
      const spec = turn.specOf(position);
      out.start.push({ owner, spec, group: { id, generation, index } });
    }
    turn.settle(at.wallMs);
    out.steps.push(...this.#stepsOf(group, turn));
  }

  #turnOf(group: GroupRecord): GroupTurn {
    const marksOf = (stretch: number) => this.#marks.get(`${group.id}/${stretch}`);
    return new GroupTurn(group, this.progressOf(group), marksOf);
  }

  #stepsOf(group: GroupRecord, { progress, marks }: GroupTurn): readonly Step[] {
    const { id } = group;
    if (progress.endedAt !== null) this.#over.add(id);
    return [
      ...this.#noticesOf(group, progress),
      ...(progress === this.#progress.get(id) ? [] : [this.#progress.put(id, progress)]),
      ...[...marks].map(([stretch, marked]) => this.#marks.put(`${id}/${stretch}`, marked)),
    ];
  }

  #noticesOf(group: GroupRecord, progress: GroupProgress): readonly Step[] {
    const { id, count, spec } = group;
    if (progress.endedAt === null || this.progressOf(group).endedAt !== null) return [];
    const state = endStateOf(group, progress);
    const how = state === 'cancelled' ? 'was cancelled' : `has ${state}`;
    const text = `${spec.name ?? id} ${how}: ${progress.done} of ${count} have completed`;
    return this.#notices?.ended(spec, { id, path: `/tasks?q=group:${id}`, text }) ?? [];
  }

  /** Counts what has ended, in the commit that stores it, so that each is counted once. */
  counted(at: Moment, { inserts, updates }: Batch): readonly Step[] {
    const turns = new Map<string, GroupTurn>();
    for (const record of [...inserts, ...updates]) {
      const { group: member, state, spec } = record;
      if (state === 'pending') {
        // It may have come too late to hear of it.
        for (const id of Object.keys(spec.after ?? {})) if (isGroupId(id)) this.#over.add(id);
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
      // The others are to end.
      if (group.failFast && turn.progress.failed > 0) this.#due.add(id);
      return this.#stepsOf(group, turn);
    });
  }
}

/** Of the owner whose groups take most: nobody pushes out those of others. Empty: there are none. */
function mostOf(all: Iterable<readonly GroupRecord[]>): readonly GroupRecord[] {
  const { groupsMax, groupListsBytesMax } = limits;
  const shareOf = (groups: readonly GroupRecord[]) =>
    groups.reduce((sum, each) => sum + 1 / groupsMax + each.listBytes / groupListsBytesMax, 0);
  let most: readonly GroupRecord[] = [];
  for (const groups of all) if (shareOf(groups) > shareOf(most)) most = groups;
  return most;
}

/** Of one that is over. */
export function endStateOf(
  { cancelReason, count }: GroupRecord,
  { done, failed }: GroupProgress,
): 'completed' | 'failed' | 'cancelled' {
  if (done === count) return 'completed';
  return failed > 0 && cancelReason === null ? 'failed' : 'cancelled';
}

function tooManyGroups(details: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'there are too many groups of tasks', {
    details,
    suggestion: 'wait until one has ended, or cancel one: muster groups list',
  });
}
