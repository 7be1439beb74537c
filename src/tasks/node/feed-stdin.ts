import type { Readable, Writable } from 'node:stream';
import { type MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Assignment } from '../model/executor.ts';
import type { WorkerDeps } from './worker.ts';

/**
 * Streams the task's standard input to its process. A controller that goes away half-way is waited for,
 * and what was handed over already is skipped then. When it refuses for good the process is ended, and
 * this rejects: it must never take the part it got for the whole. Once `stopping` is aborted the rest is
 * left undone; the next daemon finds the attempt cut off.
 */
export async function feedStdin(
  deps: WorkerDeps,
  assignment: Assignment,
  stopping: AbortSignal,
): Promise<void> {
  const target = await deps.driver.stdin(assignment);
  let fedBytes = 0;
  // A process may stop reading, and end, whenever it likes.
  while (target.writable && !stopping.aborted) {
    const source = await open(deps, assignment);
    const poured = source ? await pour(source, fedBytes, target) : { fedBytes, isWhole: false };
    if (poured.isWhole) return void target.end();
    fedBytes = poured.fedBytes;
    await pauseBeforeRetry(deps.clock, stopping);
  }
}

/** Null when no controller answers. */
async function open(
  { driver, files }: WorkerDeps,
  assignment: Assignment,
): Promise<Readable | null> {
  try {
    return await files.openStdin(assignment.taskId, assignment.attempt);
  } catch (error) {
    const problem = toMusterError(error);
    if (isAway(problem)) return null;
    await driver.signal(assignment, 'SIGKILL');
    throw problem;
  }
}

/** Hands over what comes behind the first bytes, until the source ends or breaks, or the target closes. */
async function pour(
  source: Readable,
  skipBytes: number,
  target: Writable,
): Promise<{ fedBytes: number; isWhole: boolean }> {
  const closed = new Promise<void>((resolve) => {
    target.once('close', resolve).once('error', () => resolve());
  });
  let seenBytes = 0;
  let fedBytes = skipBytes;
  try {
    // A byte stream: its pieces are buffers.
    for await (const piece of source as AsyncIterable<Buffer>) {
      const rest = piece.subarray(Math.max(0, skipBytes - seenBytes));
      seenBytes += piece.length;
      if (!target.writable) return { fedBytes, isWhole: false };
      fedBytes += rest.length;
      if (target.write(rest)) continue;
      await Promise.race([closed, new Promise((resolve) => target.once('drain', resolve))]);
    }
    return { fedBytes, isWhole: true };
  } catch {
    return { fedBytes, isWhole: false };
  }
}

/** Between two tries to reach a controller that does not answer. */
const retryMs = 2000;

/** Is it worth another try? A refusal is final. */
export function isAway({ code }: MusterError): boolean {
  return code === 'UNAVAILABLE' || code === 'TIMEOUT';
}

/** Until the next try, or until `stopping` is aborted. */
export async function pauseBeforeRetry(clock: Clock, stopping: AbortSignal): Promise<void> {
  if (stopping.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  const cancel = clock.after(retryMs, resolve);
  stopping.addEventListener('abort', stop, { once: true });
  await promise;
  stopping.removeEventListener('abort', stop);
  cancel();
}
