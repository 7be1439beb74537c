/** IPC messages between the daemon and the output copier, and the pipes that they refer to. */
import { basename, dirname } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';

/** Requests pipes whose data is copied to an attempt's `stdout` and `stderr` files. */
export interface OutputRequest {
  readonly kind: 'serve';
  /** Absolute path of the pipes, without their extensions. Also identifies them in all messages. */
  readonly pipes: string;
  /** The attempt directory, which contains both files. */
  readonly directory: string;
  /** The attempt's uid, if it has its own. */
  readonly uid: number | undefined;
  readonly runnerPid: number;
  /** Path of the mkfifo executable. */
  readonly mkfifo: string;
}

/**
 * A message from the daemon to the copier. `finish` means that the attempt has ended, so the copier
 * should drain the pipes and not wait for any writer that remains. `discard` means that the runner has
 * exited, so the pipes will not be used again.
 */
export type ToCopier =
  | OutputRequest
  | { readonly kind: 'finish' | 'discard'; readonly pipes: string };

/**
 * A message from the copier to the daemon. `finished` means that all output is in the files, unless
 * the copier has created `unwrittenFile`. The pipes still exist if `areKept`.
 */
export type FromCopier =
  | { readonly kind: 'ready'; readonly pipes: string }
  | { readonly kind: 'finished'; readonly pipes: string; readonly areKept: boolean }
  | {
      readonly kind: 'failed';
      readonly pipes: string;
      readonly problem: string;
      readonly isDiskFull: boolean;
    };

/** A marker in the attempt directory, created if some output could not be written to disk. */
export const unwrittenFile = 'unwritten';

/** Returns the paths of the stdout and stderr pipes. */
export function pipePathsOf(pipes: string): readonly [string, string] {
  return [`${pipes}.out`, `${pipes}.err`];
}

/** Opens a pipe without waiting for its other end. Throws if the entry is not a FIFO. */
export function openPipe(path: string, flags: number): number {
  using directory = Directory.open(dirname(path));
  return directory.openDescriptor(basename(path), 'FIFO', flags);
}
