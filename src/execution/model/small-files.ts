/** The form in which the small files of a short task are passed between processes. */

export interface SmallFile {
  /** Relative to the working directory. */
  readonly path: string;
  readonly mode: number;
  /** Unix time in ms. Absent: the time at which the file is written. */
  readonly modifiedAt?: number;
  /** The content. Absent for a directory. */
  readonly base64?: string;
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
