/** Asks for pipes whose readers copy what an attempt prints to its files `stdout` and `stderr`. */
export interface OutputRequest {
  readonly kind: 'serve';
  /** Absolute path of the pipes, without their endings: they are asked for and told of by it. */
  readonly pipes: string;
  /** The attempt's, with both files in it. */
  readonly directory: string;
  /** Of the attempt, if it has one of its own. */
  readonly uid: number | undefined;
  readonly runnerPid: number;
  /** The program. */
  readonly mkfifo: string;
  /** Has somebody copied a part of it, and died? */
  readonly isUnderWay: boolean;
}

/** `finish`: the attempt is over, who still writes is none of it. */
export type ToCopier = OutputRequest | { readonly kind: 'finish'; readonly pipes: string };

/** `finished`: every byte is in its file, or `unwrittenFile` is there. */
export type FromCopier =
  | { readonly kind: 'ready' | 'finished'; readonly pipes: string }
  | { readonly kind: 'failed'; readonly pipes: string; readonly problem: string };

/** Is in the folder of an attempt if a part of its output found no room on the disk. */
export const unwrittenFile = 'unwritten';

/** Where stdout and stderr are written to. */
export function endsOf(pipes: string): readonly [string, string] {
  return [`${pipes}.out`, `${pipes}.err`];
}
