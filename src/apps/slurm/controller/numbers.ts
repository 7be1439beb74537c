/** Assigns job numbers, and finds the task or job array that a number stands for. */

import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { ArrayRecord } from '../../../core/tasks/arrays/model/array.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { MusterError } from '../../../lib/errors.ts';
import { elementId, type NumberedWork } from '../../../lib/ids.ts';
import type { Owned } from '../../../lib/principals.ts';
import { Collection, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { slurmLimits } from '../limits.ts';

/** It is stored before its work, so no work exists without a number. A record without work is never shown. */
export interface JobRecord extends Owned {
  readonly id: number;
  /** How many numbers the job takes. An element has `id + (index - first) / step`. */
  readonly span: number;
  /** The id of the task, or the idempotency key of the job array. */
  readonly key: string;
  readonly isArray: boolean;
  readonly name: string;
  readonly user: string;
}

const evictionBatchSize = 500;

export class JobNumbers {
  readonly #jobs = new Collection<JobRecord>('slurm-jobs');
  readonly #store: Store;
  readonly #dispatcher: DispatcherView;
  readonly #arrays: JobArrays;

  constructor(store: Store, dispatcher: DispatcherView, arrays: JobArrays) {
    this.#store = store;
    this.#dispatcher = dispatcher;
    this.#arrays = arrays;
  }

  start(): Promise<void> {
    return this.#jobs.load(this.#store);
  }

  /** In ascending order. */
  get all(): readonly JobRecord[] {
    return this.#jobs
      .all()
      .map(([, job]) => job)
      .sort((a, b) => a.id - b.id);
  }

  /** Returns a function that finds a job by its own number or by that of an element. */
  finder(): (number: number) => JobRecord | undefined {
    let arrays: readonly JobRecord[] | undefined;
    return (number) => {
      const job = this.#jobs.get(String(number));
      if (job) return job;
      arrays ??= this.all.filter((one) => one.span > 1 && this.arrayOf(one));
      return arrays.find(({ id, span }) => id < number && number < id + span);
    };
  }

  /**
   * Resolves `NUMBER` or `NUMBER_INDEX`. The number of a job array stands for the whole array, whose first
   * element is then the `task`. Undefined if there is no such job.
   */
  resolve(text: string): NumberedWork | undefined {
    const [, digits, index] = /^([1-9]\d{0,8})(?:_(\d{1,9}))?$/.exec(text) ?? [];
    const job = digits === undefined ? undefined : this.finder()(Number(digits));
    if (job === undefined) return undefined;
    const array = this.arrayOf(job);
    if (array === undefined) return job.isArray || index ? undefined : { task: job.key };
    const offset = Number(digits) - job.id;
    const task = elementId(array.id, Number(index ?? array.first + offset * array.step));
    return offset === 0 && index === undefined ? { task, array: array.id } : { task };
  }

  arrayOf({ isArray, key, owner }: JobRecord): ArrayRecord | undefined {
    return isArray ? this.#arrays.withKey(owner, key) : undefined;
  }

  /** Any task can have the variables of a job, so this also compares the work. */
  jobOf({ id, spec, group }: Readonly<TaskRecord>): JobRecord | undefined {
    const job = this.#jobs.get(spec.env?.['SLURM_JOB_ID']);
    return job && (this.arrayOf(job)?.id ?? job.key) === (group?.id ?? id) ? job : undefined;
  }

  isActive(job: JobRecord): boolean {
    const array = this.arrayOf(job);
    return array
      ? this.#arrays.progressOf(array).endedAt === null
      : this.#dispatcher.task(job.key) !== undefined;
  }

  /** A repeated submission gets the same number. */
  async assign(fields: Omit<JobRecord, 'id'>): Promise<JobRecord> {
    const { all } = this;
    const last = all.at(-1);
    const job = all.findLast(({ key }) => key === fields.key) ?? {
      ...fields,
      id: last ? last.id + last.span : 1,
    };
    if (job.span !== fields.span || job.isArray !== fields.isArray)
      throw new MusterError('CONFLICT', 'this idempotency key was used for another job');
    // The last record stays, because the next number follows from it.
    const evicted = this.#evicted(all, job.owner).filter((one) => one !== last);
    const steps = [
      ...evicted.map(({ id }) => this.#jobs.delete(String(id))),
      this.#jobs.put(String(job.id), job),
    ];
    await commitWith().commit(this.#store, [], steps);
    return job;
  }

  #evicted(all: readonly JobRecord[], owner: string): readonly JobRecord[] {
    const max = slurmLimits.slurmJobsMax;
    if (all.length < max / 2) return [];
    if (all.filter((job) => job.owner === owner && this.isActive(job)).length < max / 2) {
      if (all.length < max) return [];
      const ended = Map.groupBy(
        all.filter((job) => !this.isActive(job)),
        (job) => job.owner,
      );
      const [most] = [...ended.values()].sort((a, b) => b.length - a.length);
      if (most) return most.slice(0, evictionBatchSize);
    }
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many jobs are unfinished', {
      details: `the limit is ${max} in total and half of that per owner`,
      suggestion: 'wait for some to finish, or use --array',
    });
  }
}
