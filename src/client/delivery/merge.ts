/**
 * Decides what one change of a task does to the local directory. The function is pure, and every client
 * applies its verdict. `clients/python/muster/_merge.py` has the same function.
 */

/** The three versions are fingerprints (see originals.ts), or undefined where there is no entry. */
export interface Change {
  /** What the task received. */
  readonly original: string | undefined;
  /** What the task left. */
  readonly result: string | undefined;
  readonly local: string | undefined;
  /** The local entry is an unedited result of an earlier run of the same work. */
  readonly isOwnResult?: boolean;
  /** The user has named the path, with `--output` or as an argument of `fetch`. */
  readonly isNamed?: boolean;
  /** The local entry was left out on purpose, as `--sync` leaves out object files. */
  readonly isIgnored?: boolean;
  /** The path belongs to the task's own item. */
  readonly isItem?: boolean;
  /** The task did not complete. */
  readonly isPartial?: boolean;
  readonly isUntrusted?: boolean;
}

/**
 * `skip`, `set-aside` and `conflict` leave the local entry alone. The last two save the result elsewhere, and
 * only `conflict` is a failure.
 */
export type Verdict = 'write' | 'remove' | 'skip' | 'set-aside' | 'conflict';

export function merge(change: Change): Verdict {
  const { original, result, local } = change;
  const isReplaceable = local === original || change.isOwnResult === true;
  if (result === undefined) {
    if (local === undefined || change.isPartial || change.isUntrusted) return 'skip';
    return isReplaceable ? 'remove' : 'conflict';
  }
  if (local === undefined || local === result) return 'write';
  // Otherwise the item would be edited a second time when it runs again.
  if (change.isPartial && change.isItem) return 'set-aside';
  if (isReplaceable) return 'write';
  if (original !== undefined) return 'conflict';
  if (change.isNamed) return 'write';
  return change.isIgnored ? 'set-aside' : 'conflict';
}

/** Tasks run under umask 022, so these modes show that the command has not chosen one. */
const defaultModes: Readonly<Record<number, number>> = { 0o644: 0o666, 0o755: 0o777 };

/** The mode with which to create a new file. The kernel then applies the umask or the default ACL. */
export const creationModeOf = (result: number): number => defaultModes[result] ?? result;

/**
 * The mode of a replacement: that of the local file, with the bits that the task has changed.
 * @param allowed The bits that may be added.
 */
export function replacementModeOf(
  modes: { readonly original: number; readonly result: number; readonly local: number },
  allowed: number,
): number {
  const { original, result, local } = modes;
  return (local | (result & ~original & allowed)) & ~(original & ~result) & 0o777;
}

/**
 * The mode of a local directory that the task has restricted. Tasks receive directories with the mode 755, so
 * the group or others lose write access only together with all other access.
 */
export function restrictedModeOf(local: number, result: number): number {
  const lostOf = (bits: number) => (result & bits ? bits & 0o055 & ~result : bits);
  return local & 0o7777 & ~(lostOf(0o070) | lostOf(0o007));
}
