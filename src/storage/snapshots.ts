/** Starts and ends the processes that hold snapshots of working directories. */

import { taskLimits } from '../domain/tasks/limits.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import type { Directory } from '../lib/linux/directory.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { Slots } from '../lib/slots.ts';
import { type HelperProcess, startConfinedHelper } from '../lib/system/confined-process.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import { matches } from '../lib/validate.ts';
import type { Snapshot, SnapshotFile, SnapshotQuery } from './ports/attempt-directories.ts';
import { workStepTimeoutMs } from './work-processes.ts';
import { type snapshotProtocol, workOutputs } from './work-protocol.ts';

type Helper = HelperProcess<typeof snapshotProtocol>;

const name = "the process that reads the task's files";
const memoryBytesMax = 512 << 20;
/** Long enough for a large checkpoint on a slow link. */
const timeoutMs = 24 * 3_600_000;

/** Each snapshot has its own process, which holds a descriptor for each file. */
export class Snapshots {
  readonly #clock: Clock;
  readonly #slots = new Slots(taskLimits.snapshotsMax);
  readonly #open = new Map<number, { readonly helper: Helper; files: readonly SnapshotFile[] }>();
  #lastId: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    // The daemon may still hold an id from a privileged process that has since been replaced.
    this.#lastId = Math.floor(clock.wallNow()) * 1000;
  }

  async open(work: Directory, query: SnapshotQuery): Promise<Snapshot> {
    const helper: Helper = await startConfinedHelper('__snapshot', {
      name,
      memoryBytesMax,
      timeoutMs,
      uid: serviceUids.files,
      clock: this.#clock,
      slots: this.#slots,
      directory: work,
      argument: JSON.stringify(query),
    });
    const id = ++this.#lastId;
    this.#open.set(id, { helper, files: [] });
    void helper.exited.then(() => this.#open.delete(id));
    const cancelTimeout = this.#clock.after(workStepTimeoutMs, () => helper.kill());
    try {
      const found = await helper.call('list', {});
      if (!matches(workOutputs.snapshot, found))
        throw new MusterError('INTERNAL', `${name} sent an invalid response`);
      this.#open.set(id, { helper, files: found.files });
      return { ...found, id };
    } catch (error) {
      this.close(id);
      throw asFinal(error);
    } finally {
      cancelTimeout();
    }
  }

  /** The files of an open snapshot. */
  filesOf(id: number): readonly SnapshotFile[] {
    return this.#find(id).files;
  }

  async *read(id: number, index: number | null): AsyncGenerator<Uint8Array> {
    try {
      const { body } = await this.#find(id).helper.call('read', { index });
      // A stream without an encoding yields buffers.
      yield* body as AsyncIterable<Uint8Array>;
    } catch (error) {
      throw asFinal(error);
    }
  }

  close(id: number): void {
    this.#open.get(id)?.helper.kill();
    this.#open.delete(id);
  }

  closeAll(): void {
    for (const id of this.#open.keys()) this.close(id);
  }

  #find(id: number) {
    const found = this.#open.get(id);
    if (found) return found;
    throw new MusterError('INTERNAL', `${name} has ended`);
  }
}

/** Reports a crash or a timeout as INTERNAL, because the worker retries the other codes without limit. */
function asFinal(error: unknown): MusterError {
  const problem = toMusterError(error);
  if (problem.code !== 'UNAVAILABLE' && problem.code !== 'TIMEOUT') return problem;
  return new MusterError('INTERNAL', problem.message, { cause: error });
}
