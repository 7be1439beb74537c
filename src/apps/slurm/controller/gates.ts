/** Keeps jobs from being placed while they are held, or wait for an `after` or `aftercorr` dependency. */
import type { ActiveTask } from '../../../core/scheduler/active-task.ts';
import type { Batch } from '../../../core/scheduler/outbox.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { ReconcileResult, Reconciler } from '../../../core/tasks/controller/reconciler.ts';
import { rankOf } from '../../../domain/tasks/records.ts';
import type { Moment } from '../../../domain/tasks/timing.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { JobRecord } from './numbers.ts';

export interface Conditions {
  readonly isHeld: boolean;
  /** The ids of the tasks and job arrays that have yet to start. */
  readonly unstarted: readonly string[];
  /** The ids of the job arrays whose element with the same index must complete. */
  readonly corresponding: readonly string[];
}

interface Gate extends Conditions {
  readonly job: JobRecord;
}

type GateChanges = Required<Omit<ReconcileResult, 'vacancies'>>;
type Tasks = readonly Readonly<ActiveTask>[];

const hasDependencies = (it: Conditions) => it.unstarted.length + it.corresponding.length > 0;

/** It must follow the reconciler of job arrays, so that it sees each element before its placement. */
export class JobGates implements Reconciler {
  /** By `JobRecord.key`. */
  readonly #gates = new Collection<Gate>('slurm-gates');
  /** The jobs whose work may not exist yet. */
  readonly #submitting = new Set<{ readonly key: string }>();
  readonly #store: Store;
  readonly #arrays: JobArrays;
  readonly #wake: () => void;
  #isDue = false;

  /** @param wake Schedules a tick of the queue. */
  constructor(store: Store, arrays: JobArrays, wake: () => void) {
    this.#store = store;
    this.#arrays = arrays;
    this.#wake = wake;
  }

  start(): Promise<void> {
    return this.#gates.load(this.#store);
  }

  /** Stores the conditions before `submit` creates the work, which therefore never exists without them. */
  async guard<Work>(
    job: JobRecord,
    conditions: Conditions,
    submit: () => Promise<Work>,
  ): Promise<Work> {
    if (!conditions.isHeld && !hasDependencies(conditions)) return await submit();
    const submission = { key: job.key };
    this.#submitting.add(submission);
    try {
      await commitWith().commit(
        this.#store,
        [],
        [this.#gates.put(job.key, { ...conditions, job })],
      );
      return await submit();
    } finally {
      this.#submitting.delete(submission);
    }
  }

  async setHeld(job: JobRecord, isHeld: boolean, commit: AuditedCommit): Promise<void> {
    const gate = this.#gates.get(job.key) ?? { job, unstarted: [], corresponding: [] };
    await commit.commit(this.#store, [], [this.#gates.put(job.key, { ...gate, isHeld })]);
    this.#wake();
  }

  /** Slurm's reason for a pending task of the job. An element may have no task yet. */
  reasonOf({ key }: JobRecord, task: Readonly<ActiveTask> | undefined): string | undefined {
    const gate = this.#gates.get(key);
    if (gate?.isHeld) return 'JobHeldUser';
    return gate && hasDependencies(gate) && task?.gate !== null ? 'Dependency' : undefined;
  }

  reconcile(_at: Moment, view: DispatcherView): ReconcileResult {
    this.#isDue = false;
    const out: GateChanges = { start: [], stop: [], steps: [], ended: [], gates: [] };
    for (const [key, stored] of this.#gates.all()) {
      const { isArray, owner } = stored.job;
      const array = isArray ? this.#arrays.withKey(owner, key) : undefined;
      const tasks = tasksOf(view, array?.id ?? key);
      const isActive =
        tasks.length > 0 ||
        (array && this.#arrays.progressOf(array).endedAt === null) ||
        this.#submitting.values().some((it) => it.key === key);
      const unstarted = stored.unstarted.filter((id) => !this.#hasStarted(view, id));
      const gate = { ...stored, unstarted };
      this.#apply(view, gate, tasks, out);
      if (!isActive || !(gate.isHeld || hasDependencies(gate)))
        out.steps.push(this.#gates.delete(key));
      else if (unstarted.length < stored.unstarted.length)
        out.steps.push(this.#gates.put(key, gate));
    }
    return out;
  }

  #apply(view: DispatcherView, gate: Gate, tasks: Tasks, out: GateChanges): void {
    const results = gate.corresponding.map((id) => this.#arrays.resultsOf(id, view));
    const common = commonReasonOf(gate);
    for (const { id: taskId, record, gate: current } of tasks) {
      if (common === null && current === null) continue;
      const states = results.map((resultOf) => resultOf(rankOf(record)));
      const awaited = gate.corresponding.find((_, at) => states[at] !== 'completed');
      const reason =
        common ?? (awaited ? `waiting for element ${rankOf(record)} of ${awaited}` : null);
      if (reason !== current) out.gates.push({ taskId, reason });
      // A pending element waits for the dependencies of its whole array, which would end with it.
      if (record.state === 'queued' && states.includes('failed'))
        out.stop.push({ taskId, reason: 'the corresponding element did not complete' });
    }
  }

  /** As in Slurm, cancelled work counts as started. */
  #hasStarted(view: DispatcherView, id: string): boolean {
    const array = this.#arrays.find(id);
    const progress = array && this.#arrays.progressOf(array);
    if (array && progress?.endedAt === null && progress.next < array.count) return false;
    return tasksOf(view, id).every(({ record }) => record.startedAt !== null);
  }

  /** The results of elements are counted after `reconcile`, so their dependents need another tick. */
  stepsForBatch(_at: Moment, { inserts, updates }: Batch): readonly Step[] {
    if (inserts.length + updates.length > 0)
      this.#isDue = this.#gates.all().some(([, gate]) => hasDependencies(gate));
    return [];
  }

  wakeAt(): number {
    return this.#isDue ? 0 : Number.POSITIVE_INFINITY;
  }
}

function tasksOf(view: DispatcherView, workId: string): Tasks {
  const task = view.activeTask(workId);
  return task ? [task] : view.tasksInGroup(workId);
}

function commonReasonOf({ job, isHeld, unstarted: [awaited] }: Gate): string | null {
  if (isHeld) return `the job is held; release it with: scontrol release ${job.id}`;
  return awaited === undefined ? null : `waiting for ${awaited} to start`;
}
