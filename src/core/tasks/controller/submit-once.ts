/** Submits tasks under an idempotency key. */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { AdmittedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { submittedSpecOf } from '../../../domain/tasks/share-batch.ts';
import { MusterError } from '../../../lib/errors.ts';
import { derivedTaskIds } from '../../../lib/ids.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { resolveDependencyNames } from '../../scheduler/dependencies.ts';
import { type OptionalStage, placementStages } from '../admission/admission.ts';
import type { Queue } from './queue.ts';
import type { SubmissionOrigin } from './task-factory.ts';

export function idsOfKey(
  owner: string,
  key: string,
  since: number,
  count: number,
): readonly string[] {
  return derivedTaskIds(
    createHash('sha256')
      .update(JSON.stringify([owner, key, since]))
      .digest(),
    count,
  );
}

/** Admits all specs of a submission. */
export type AdmitAll = (skipped: readonly OptionalStage[]) => readonly AdmittedSpec[];

interface Submission {
  readonly owner: string;
  /** The number of specs. */
  readonly count: number;
  readonly admit: AdmitAll;
  readonly origin: SubmissionOrigin;
}

/**
 * Idempotent submission: repeating a request with the same key queues its tasks only once. Task ids
 * are derived from the owner and the key, so no separate record of keys is needed.
 */
export class SubmitOnce {
  readonly #queue: Queue;
  readonly #store: Store;
  /**
   * Submissions in flight. A concurrent duplicate waits for the first one and returns its tasks.
   */
  readonly #inFlight = new Map<string, Promise<readonly TaskRecord[]>>();

  constructor({ queue, store }: { readonly queue: Queue; readonly store: Store }) {
    this.#queue = queue;
    this.#store = store;
  }

  /**
   * Like `Queue.submit`. Rejects with CONFLICT if the key was already used for different tasks.
   * @param since When the owner got its name, to distinguish it from earlier holders.
   */
  async submit(key: string, since: number, submission: Submission): Promise<readonly TaskRecord[]> {
    // Derive one more id than there are specs. If a task with that id exists, the key was used
    // before for a larger submission.
    const ids = idsOfKey(submission.owner, key, since, submission.count + 1);
    const [first = ''] = ids;
    for (;;) {
      const other = this.#inFlight.get(first);
      if (other === undefined) break;
      await other.catch(() => undefined);
    }
    const submitted = this.#submit(ids, submission);
    this.#inFlight.set(first, submitted);
    return await submitted.finally(() => this.#inFlight.delete(first));
  }

  async #submit(idsAndNext: readonly string[], { owner, admit, origin }: Submission) {
    const ids = idsAndNext.slice(0, -1);
    const found = await this.#store.tasksOf(idsAndNext);
    if (found.length === 0) return await this.#queue.submit(owner, admit([]), { ids, ...origin });
    // A repeated request succeeds even if its tasks could no longer be placed.
    const specs = admit(placementStages);
    const tasks = new Map(found.map((task) => [task.id, task]));
    const known = ids.map((id) => tasks.get(id)).filter((task) => task !== undefined);
    const isSame = isDeepStrictEqual(
      known.map((task) => submittedSpecOf(task.spec)),
      resolveDependencyNames(specs, ids),
    );
    if (isSame && known.length === found.length) return known;
    throw new MusterError('CONFLICT', 'this idempotency key was used for other tasks', {
      details: `the earlier submission includes the task ${found[0]?.id ?? ''}`,
      suggestion:
        'use a new key for each submission, and reuse a key only to repeat the same request',
    });
  }
}
