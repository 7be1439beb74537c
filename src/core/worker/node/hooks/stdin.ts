/** Streams a task's stdin from the controller to its process, and reconnects when interrupted. */
import type { Readable, Writable } from 'node:stream';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import type { Driver } from '../../../../execution/ports.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { isUnreachableError, pauseBeforeRetry } from '../waiting.ts';

interface Deps {
  readonly driver: Pick<Driver, 'stdin' | 'signal'>;
  readonly files: Pick<ControllerFiles, 'openStdin'>;
  readonly clock: Clock;
  readonly log: Log;
}

export function stdinHook(deps: Deps): AttemptHook {
  return {
    name: 'stdin',
    launched({ assignment, finished }) {
      const { taskId, attempt, spec } = assignment;
      if (spec.stdin !== 'stream') return;
      void feedStdin(deps, assignment, finished).catch((error: unknown) => {
        const problem = toMusterError(error).message;
        deps.log.debug('standard input ended early', { taskId, attempt, problem });
      });
    },
  };
}

/**
 * Feeds stdin to the attempt's process. After a disconnect, this function retries and skips the
 * bytes already written. If the controller rejects the request, it kills the process and rejects,
 * so that the process never mistakes partial input for complete input. When `stopping` aborts, it
 * returns without finishing, and the next daemon finds the attempt's stdin interrupted.
 */
export async function feedStdin(
  deps: Deps,
  assignment: Assignment,
  stopping: AbortSignal,
): Promise<void> {
  const target = await deps.driver.stdin(assignment);
  let fedBytes = 0;
  // The process may close its stdin or exit at any time.
  while (target.writable && !stopping.aborted) {
    const source = await open(deps, assignment);
    const copied = source
      ? await copyStream(source, fedBytes, target)
      : { fedBytes, isComplete: false };
    if (copied.isComplete) return void target.end();
    fedBytes = copied.fedBytes;
    await pauseBeforeRetry(deps.clock, stopping);
  }
}

/** Opens the stdin stream. Resolves with null if the controller is unreachable. */
async function open({ driver, files }: Deps, assignment: Assignment): Promise<Readable | null> {
  try {
    return await files.openStdin(assignment.taskId, assignment.attempt);
  } catch (error) {
    const problem = toMusterError(error);
    if (isUnreachableError(problem)) return null;
    await driver.signal(assignment, 'SIGKILL');
    throw problem;
  }
}

/**
 * Copies the source after its first `skipBytes`, until the source ends or fails, or the target
 * closes.
 */
async function copyStream(
  source: Readable,
  skipBytes: number,
  target: Writable,
): Promise<{ fedBytes: number; isComplete: boolean }> {
  const closed = new Promise<void>((resolve) => {
    target.once('close', resolve).once('error', () => resolve());
  });
  let seenBytes = 0;
  let fedBytes = skipBytes;
  try {
    // A stream without an encoding yields buffers.
    for await (const chunk of source as AsyncIterable<Buffer>) {
      const rest = chunk.subarray(Math.max(0, skipBytes - seenBytes));
      seenBytes += chunk.length;
      if (!target.writable) return { fedBytes, isComplete: false };
      fedBytes += rest.length;
      if (target.write(rest)) continue;
      await Promise.race([closed, new Promise((resolve) => target.once('drain', resolve))]);
    }
    return { fedBytes, isComplete: true };
  } catch {
    return { fedBytes, isComplete: false };
  }
}
