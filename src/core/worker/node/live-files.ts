/** Reads the files of running attempts for `muster fetch`. */
import type { AttemptKey } from '../../../execution/ports.ts';
import { MusterError } from '../../../lib/errors.ts';
import { exactPattern } from '../../../lib/glob.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { FileStream, SnapshotFile } from '../../task-files/ports/work-files.ts';
import type { WorkerDeps } from './worker-deps.ts';

type Selector = DataOf<'retained_list_request'>;

/** How long a snapshot waits for the download that follows its listing. */
const waitMs = 10_000;
/** At this number of waiting snapshots, the oldest is closed. */
const waitingMax = 4;

interface Waiting {
  readonly key: string;
  readonly id: number;
  readonly index: number | null;
  readonly cancelExpiry: () => void;
}

const keyOf = ({ task_id: taskId, attempt, path, packed }: Selector) =>
  JSON.stringify([taskId, attempt, path, packed]);

/**
 * The controller announces the size from a listing before it requests the content. Both therefore use one
 * snapshot, although the task keeps writing.
 */
export class LiveFiles {
  readonly #deps: Pick<WorkerDeps, 'workFiles' | 'clock'>;
  readonly #directoryOf: (key: AttemptKey) => string | undefined;
  readonly #waiting = new Set<Waiting>();

  /** @param directoryOf Returns the directory of an attempt that has started and is not retired. */
  constructor(
    deps: Pick<WorkerDeps, 'workFiles' | 'clock'>,
    directoryOf: (key: AttemptKey) => string | undefined,
  ) {
    this.#deps = deps;
    this.#directoryOf = directoryOf;
  }

  /** Resolves with undefined if the attempt is not running. Rejects with NOT_FOUND if nothing matches. */
  async list(
    selector: Selector,
  ): Promise<{ files: readonly SnapshotFile[]; sizeBytes: number } | undefined> {
    const { workFiles, clock } = this.#deps;
    const { task_id: taskId, attempt, path, packed } = selector;
    const directory = this.#directoryOf({ taskId, attempt });
    if (directory === undefined) return undefined;
    const pattern = packed ? path : exactPattern(path);
    const { id, files } = await workFiles.openSnapshot(directory, {
      pattern,
      isCheckpoint: false,
    });
    const selected = files.filter((file) => packed || file.path === path);
    const [first] = selected;
    if (first === undefined) {
      this.#close(id);
      throw new MusterError('NOT_FOUND', 'the task has not written such a file yet', {
        details: `no regular file matches ${path}`,
      });
    }
    const index = packed ? null : files.indexOf(first);
    const cancelExpiry = clock.after(waitMs, () => this.#expire(waiting));
    const waiting: Waiting = { key: keyOf(selector), id, index, cancelExpiry };
    const [oldest = waiting] = this.#waiting.add(waiting);
    if (this.#waiting.size > waitingMax) this.#expire(oldest);
    const { sizeBytes, body } = workFiles.readSnapshot(id, index);
    body.destroy();
    return { files: selected, sizeBytes };
  }

  /** Streams the files of the latest listing. Resolves with undefined if there was none. */
  async read(selector: Selector): Promise<FileStream | undefined> {
    const waiting = [...this.#waiting].findLast(({ key }) => key === keyOf(selector));
    if (waiting === undefined) return undefined;
    this.#waiting.delete(waiting);
    waiting.cancelExpiry();
    const stream = this.#deps.workFiles.readSnapshot(waiting.id, waiting.index);
    stream.body.once('close', () => this.#close(waiting.id));
    return stream;
  }

  stop(): void {
    for (const waiting of this.#waiting) this.#expire(waiting);
  }

  #expire(waiting: Waiting): void {
    this.#waiting.delete(waiting);
    waiting.cancelExpiry();
    this.#close(waiting.id);
  }

  #close(id: number): void {
    this.#deps.workFiles.closeSnapshot(id);
  }
}
