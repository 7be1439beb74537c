/** The form in which the files of a short task are passed between processes. */

export interface SmallFile {
  /** Relative to the working directory. */
  readonly path: string;
  readonly mode: number;
  /** Unix time in ms. Absent: the time at which the file is written. */
  readonly modifiedAt?: number;
  /** The content, if it fits in the message. */
  readonly base64?: string;
  /** The size of a file whose content is not in the message. A directory has neither field. */
  readonly sizeBytes?: number;
}

export interface SmallInput extends SmallFile {
  /** With `sizeBytes`: the path or the descriptor of the content. Root accepts no path from the daemon. */
  readonly source?: string | number;
}

/** Undefined for a directory. */
export function sizeOfSmallFile({ base64, sizeBytes }: SmallFile): number | undefined {
  return base64 === undefined ? sizeBytes : Buffer.byteLength(base64, 'base64');
}

/** Whether a path means the same as a file name and as a pattern, and needs no escapes. */
export function isPlainPath(path: string): boolean {
  const names = path.split('/');
  return (
    path.length <= 512 &&
    !/[\\*?[\p{C}\uFFFD]/u.test(path) &&
    names.every((name) => name !== '' && name !== '.' && name !== '..')
  );
}
