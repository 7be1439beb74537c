/** Serves the controller's requests for the files of an attempt that exist only on this node. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { RetainedFileList } from '../../../domain/tasks/outcome.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { ProducedFile } from '../../task-files/ports/work-files.ts';
import type { LiveFiles } from './live-files.ts';
import type { WorkerDeps } from './worker-deps.ts';

export class RetainedFileSender {
  readonly #deps: Pick<WorkerDeps, 'workFiles' | 'files' | 'log'>;
  readonly #live: Pick<LiveFiles, 'list' | 'read'>;
  #count = 0;

  constructor(
    deps: Pick<WorkerDeps, 'workFiles' | 'files' | 'log'>,
    live: Pick<LiveFiles, 'list' | 'read'>,
  ) {
    this.#live = live;
    this.#deps = deps;
  }

  /** Handles a `retained_list_request` request. Rejects with NOT_FOUND or RESOURCE_EXHAUSTED. */
  async list(query: DataOf<'retained_list_request'>): Promise<RetainedFileList> {
    return await this.#withReaderSlot(async () => {
      const live = await this.#live.list(query);
      if (live) {
        const { files, sizeBytes } = live;
        return { files: boundedList(files), files_total: files.length, stream_bytes: sizeBytes };
      }
      const { work, files: found, ...gaps } = await this.#find(query);
      const { sizeBytes, body } = this.#deps.workFiles.stream(work, found, query.packed);
      body.destroy();
      const files = found.filter(({ directory }) => !directory);
      return {
        files: boundedList(files),
        files_total: files.length,
        stream_bytes: sizeBytes,
        ...gaps,
      };
    });
  }

  /**
   * Handles a `retained_files_request`. Never rejects; on failure, the receiver sees the stream end early.
   */
  async send(request: DataOf<'retained_files_request'>): Promise<void> {
    const { workFiles, files, log } = this.#deps;
    try {
      await this.#withReaderSlot(async () => {
        const readRetained = async () => {
          const found = await this.#find(request);
          return workFiles.stream(found.work, found.files, request.packed);
        };
        const { body } = (await this.#live.read(request)) ?? (await readRetained());
        await files.sendOutput(request.stream_id, body, 0).finally(() => body.destroy());
      });
    } catch (error) {
      log.debug('failed to send retained files', { problem: toMusterError(error).message });
    }
  }

  async #find({ task_id: taskId, attempt, path, packed }: DataOf<'retained_list_request'>) {
    return await this.#deps.workFiles.retainedFiles({ taskId, attempt }, path, packed);
  }

  /**
   * Limits concurrent readers, because each holds a possibly long file list in memory until it
   * finishes.
   */
  async #withReaderSlot<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#count >= taskLimits.retainedFileReadersMax) throw tooManyReaders();
    this.#count += 1;
    try {
      return await work();
    } finally {
      this.#count -= 1;
    }
  }
}

/** As many of the files as fit in one control link message. */
function boundedList(found: readonly Omit<ProducedFile, 'source'>[]): RetainedFileList['files'] {
  const files: RetainedFileList['files'] = [];
  let bytes = 0;
  for (const { path, sizeBytes } of found.slice(0, taskLimits.outputsListedMax)) {
    const file = { path, size_bytes: sizeBytes };
    bytes += Buffer.byteLength(JSON.stringify(file));
    if (bytes > taskLimits.outputListBytesMax) break;
    files.push(file);
  }
  return files;
}

function tooManyReaders(): MusterError {
  return new MusterError(
    'RESOURCE_EXHAUSTED',
    'too many concurrent reads of retained files on this node',
    {
      details: `the limit is ${taskLimits.retainedFileReadersMax}`,
      suggestion: 'try again in a few seconds',
    },
  );
}
