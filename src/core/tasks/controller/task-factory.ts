/** Creates the records of new tasks, with their ids, priorities and origins. */

import { originOf } from '../../../domain/tasks/origin.ts';
import { newTask, type TaskRecord } from '../../../domain/tasks/records.ts';
import { makeTaskId } from '../../../lib/ids.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import type { RequestContext } from '../../../lib/request-context.ts';
import { priorityOf } from '../../scheduler/placement/demand.ts';
import type { NewGroupTask } from './reconciler.ts';

/** See `NewGroupTask.acceptsId`. The last id is used even if it is rejected. */
const idTriesMax = 100;

/** What has caused a submission. See `TaskOrigin`. */
export interface SubmissionOrigin {
  readonly request?: RequestContext | undefined;
  readonly failedOn?: string | undefined;
}

interface TaskFactoryDeps {
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly principalIdOf: (owner: string) => string;
  /** Whether new tasks get spans. */
  readonly isTracing: () => boolean;
}

export class TaskFactory {
  readonly #deps: TaskFactoryDeps;
  #sequence: number;

  constructor(deps: TaskFactoryDeps) {
    this.#deps = deps;
    // The sequence number is part of the prefix of a task id. Start it at a random value, so that
    // prefixes do not repeat after a restart.
    this.#sequence = deps.random.uint32() % 2 ** 20;
  }

  /** @param id An unused id. It is generated if omitted. */
  create(
    {
      request,
      failedOn,
      acceptsId,
      failure: _failure,
      ...of
    }: Pick<TaskRecord, 'owner' | 'spec'> & SubmissionOrigin & Partial<Omit<NewGroupTask, 'spec'>>,
    id?: string,
  ): TaskRecord {
    const createdAt = this.#deps.clock.wallNow();
    const priority = priorityOf(of.spec);
    // Do not trace service replicas, because a span is exported only when it ends, which may be months
    // later.
    const isTraced = this.#deps.isTracing() && of.spec.lifetime !== 'service';
    const origin = originOf(request, isTraced ? (count) => this.#deps.random.bytes(count) : null);
    let taskId = id ?? this.newId(createdAt);
    for (let tries = 1; acceptsId?.(taskId) === false && tries < idTriesMax; tries++)
      taskId = this.newId(createdAt);
    return newTask({
      ...of,
      ownerId: this.#deps.principalIdOf(of.owner),
      id: taskId,
      priority,
      createdAt,
      ...(origin && { origin }),
      ...(failedOn !== undefined && { origin: { ...origin, failedOn } }),
    });
  }

  newId(wallMs: number): string {
    this.#sequence = (this.#sequence + 1) % 2 ** 20;
    return makeTaskId(wallMs, this.#sequence, this.#deps.random.uint32() >>> 2);
  }
}
