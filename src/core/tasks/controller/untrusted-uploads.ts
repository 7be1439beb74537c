/**
 * Records the files that untrusted nodes upload for their tasks. The owner of a task can download the files
 * that its result names, so such a node may name only files whose content it has sent, with their true
 * sizes. A trusted node needs no record, because it can download any file.
 */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../../domain/tasks/outcome.ts';
import { resultBlobsOf } from '../../../domain/tasks/results.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { AttemptResult } from '../../scheduler/attempt-result.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { BlobAdded } from '../../task-files/ports/blobs.ts';

const collection = 'untrusted_uploads';
/** At the limit, the task's earliest upload is forgotten. */
const uploadsPerTaskMax = taskLimits.outputsListedMax;
const deletionsPerCommit = 100;

/** An earlier release has recorded no size. */
interface Upload {
  readonly sizeBytes?: number;
}

const idOf = (taskId: string, nodeId: string, sha256: string) => `${taskId}.${nodeId}.${sha256}`;

export class UntrustedUploads {
  readonly #store: Store;
  readonly #dispatcher: Pick<DispatcherView, 'node' | 'task'>;
  /** By task, the uploads by document id, earliest first. */
  readonly #ids = new Map<string, Map<string, Upload>>();

  constructor(store: Store, dispatcher: Pick<DispatcherView, 'node' | 'task'>) {
    this.#store = store;
    this.#dispatcher = dispatcher;
  }

  async start(): Promise<void> {
    for (const { id, body } of await this.#store.documents(collection)) {
      // Only `record` writes the collection.
      this.#remember(id, body as Upload);
    }
  }

  /** The record is durable, because the result can arrive after a restart or a failover. */
  async record(taskId: string, nodeId: string, { sha256, sizeBytes }: BlobAdded): Promise<void> {
    const body: Upload = { sizeBytes };
    const id = idOf(taskId, nodeId, sha256);
    const deletions = this.#forgetObsolete()
      .take(deletionsPerCommit)
      .map((old) => ({ kind: 'document.delete', collection, id: old }) as const);
    await this.#store.commit([...deletions, { kind: 'document.put', collection, id, body }]);
    this.#remember(id, body);
  }

  mayName(taskId: string, nodeId: string, sha256: string): boolean {
    if (!this.#dispatcher.node(nodeId)?.isUntrusted) return true;
    return this.#ids.get(taskId)?.has(idOf(taskId, nodeId, sha256)) ?? false;
  }

  /** Marks the result of an untrusted node, or replaces it with a failure if it names another's file. */
  checked(reported: AttemptResult, nodeId: string): AttemptResult {
    if (!this.#dispatcher.node(nodeId)?.isUntrusted) return reported;
    const { execution_ms } = reported.result;
    const result: AttemptOutcome = { ...reported.result, is_untrusted: true };
    const { task_id: taskId } = reported;
    // The sizes decide when job arrays pause, and so when the files of other accounts are evicted.
    const isUploaded = resultBlobsOf(result).every(({ sha256, size_bytes: sizeBytes }) => {
      const upload = this.#ids.get(taskId)?.get(idOf(taskId, nodeId, sha256));
      return upload !== undefined && (upload.sizeBytes ?? sizeBytes) === sizeBytes;
    });
    if (isUploaded) return { ...reported, result };
    const reason = 'the untrusted node reported an output file that it has not uploaded';
    return { ...reported, status: 'failed', result: { exit_code: null, execution_ms, reason } };
  }

  #remember(id: string, upload: Upload): void {
    const [taskId = ''] = id.split('.');
    const ids = this.#ids.get(taskId) ?? new Map<string, Upload>();
    ids.delete(id);
    this.#ids.set(taskId, ids.set(id, upload));
  }

  /** Removes and yields the ids of ended tasks, and those that exceed the limit. */
  *#forgetObsolete(): Generator<string> {
    for (const [taskId, ids] of this.#ids) {
      const sizeMax = this.#dispatcher.task(taskId) ? uploadsPerTaskMax : 0;
      for (const id of ids.keys()) {
        if (ids.size <= sizeMax) break;
        ids.delete(id);
        yield id;
      }
      if (ids.size === 0) this.#ids.delete(taskId);
    }
  }
}
