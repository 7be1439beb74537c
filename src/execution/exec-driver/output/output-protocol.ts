/** The messages between the driver and the output copier. */

import type { OutputLoss } from '../../../domain/tasks/output-loss.ts';
/**
 * Requests that the data of two pipes is copied to two files. The descriptors in `copyDescriptors` precede
 * the request on the copier's socket, each with `tagOf(id)`.
 */
export interface CopyRequest {
  readonly kind: 'copy';
  readonly id: number;
  /** The file to create in the copier's directory if some output cannot be written. */
  readonly lossMarker: string;
  /**
   * After a failed write, the copier closes a task's pipe, because its output is its result. For a service,
   * it drops output instead, and keeps a `droppingMarker` until the log is writable again.
   */
  readonly isService: boolean;
  /**
   * Hold the pipes open, but read them only after `resume` or `finish`, or when the driver has gone. The two
   * `standbyDescriptors` then follow the others.
   */
  readonly isStandby: boolean;
}

/** `runner` is the runner's /proc/PID/stat, which cannot be read once that process has gone. */
export const copyDescriptors = ['outPipe', 'errPipe', 'stdout', 'stderr', 'runner'] as const;

/** These keep the pipes from reaching EOF between two items. */
export const standbyDescriptors = ['outWriter', 'errWriter'] as const;

export function tagOf(id: number): number {
  return id % 256;
}

/**
 * Requests that Docker's attach stream of a service is copied to its logs, until the stream ends. The
 * descriptors in `streamDescriptors` precede the request.
 */
export interface StreamRequest extends Pick<CopyRequest, 'id' | 'lossMarker'> {
  readonly kind: 'stream';
}

export const streamDescriptors = ['socket', 'stdout', 'stderr'] as const;

/** `finish` means that the attempt has ended, so the copier should not wait for any writer that remains. */
export type ToCopier =
  CopyRequest | StreamRequest | { readonly kind: 'resume' | 'finish'; readonly id: number };

/** After `finished`, all output is in the files, unless the copier has created the loss marker. */
export type FromCopier =
  | { readonly kind: 'ready' | 'failed'; readonly id: number }
  | { readonly kind: 'finished'; readonly id: number; readonly isPipeStillOpen: boolean };

/** A marker in the attempt directory, created if some output could not be written to disk. */
export const unwrittenFile = 'unwritten';

export function droppingMarker(lossMarker: string, cause: OutputLoss): string {
  return `${lossMarker}.${cause}`;
}

/** Returns the paths of the stdout and stderr pipes. */
export function pipePathsOf(pipes: string): readonly [string, string] {
  return [`${pipes}.out`, `${pipes}.err`];
}
