/** Decides which snapshot a restore uses and which data it replaces, or leaves that choice to the user. */
import { isInside } from '../../../domain/nodes/shares.ts';
import { isPlainPath } from '../../../execution/volumes/model/patterns.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { type Choice, MusterError } from '../../../lib/errors.ts';
import { formatSize } from '../../../lib/size.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { type PartNames, requireLocated } from '../../volumes/model/part-names.ts';
import type { BackupSet, Manifest, SavedPart } from './backup-format.ts';
import { doubts, doubtsIn } from './history.ts';
import { choiceCommands, type RestoreFields } from './restore-text.ts';
import { below, isLibrary, subpathsIn } from './selection.ts';

function needsChoice(
  request: RestoreFields,
  message: string,
  choices: readonly (Choice & { fields: Partial<RestoreFields> })[],
): MusterError {
  return new MusterError('CONFLICT', message, {
    reason: { code: 'needs_choice', choices },
    suggestion: choiceCommands(request, choices, (iso) => iso),
  });
}

/**
 * The snapshot of a restore that names none. Throws `needs_choice` if the newest is doubtful.
 * @param sets Oldest first.
 * @param recorded See `Rotation.recorded`.
 */
export function latestSet(
  request: RestoreFields,
  sets: readonly BackupSet[],
  recorded?: readonly string[],
): BackupSet | undefined {
  // Otherwise a second restore would bring back what the first one has replaced.
  const usable = sets.filter(({ before }) => before !== 'repair');
  const newest = usable.at(-1);
  const doubtAbout = doubtsIn(sets, recorded);
  const doubt = newest && doubtAbout(newest);
  const sound = usable.findLast((it) => !doubtAbout(it));
  if (!doubt) return newest;
  // New settings have recorded none of the earlier snapshots.
  const other = sound ?? usable.findLast((it) => it !== newest && !it.isShrunk);
  const otherName = sound ? 'last sound' : 'last full-sized but unrecorded';
  throw needsChoice(
    request,
    `the newest snapshot of ${request.id} is doubtful, because ${doubts[doubt]}`,
    [...(other ? [other] : []), newest].map(({ id, atMs, bytes }) => ({
      description: `restore the ${id === newest.id ? 'newest' : otherName} snapshot (${formatSize(bytes)})`,
      at: isoTime(atMs),
      fields: { snapshot: id },
    })),
  );
}

/** The words of a request, and the parts to which it is limited. */
export function namedBy(request: RestoreFields, manifest: Manifest, names: PartNames) {
  const sourcesOf = (words: readonly string[] = []) =>
    words.flatMap((word) => requireLocated(word, names)).map(({ source }) => source);
  const only = (request.paths ?? []).flatMap((word) => requireLocated(word, names, isPlainPath));
  const included = [...sourcesOf(request.include), ...only.map(({ source }) => source)];
  const excluded = sourcesOf(request.exclude);
  const invalid = excluded.find(
    (it) => !isLibrary(it, manifest.directories) || included.includes(it),
  );
  if (invalid !== undefined)
    throw new MusterError('INVALID_ARGUMENT', `a restore cannot exclude ${invalid}`, {
      suggestion:
        'exclude only a path outside the project that no other flag names, or select the data with --path',
    });
  const wanted = manifest.parts.filter(
    ({ source }) => only.length === 0 || only.some((it) => it.source === source),
  );
  return { only, included, excluded, wanted };
}

/** A part, and what is known about the place to which it would be restored. */
export interface Candidate {
  readonly saved: SavedPart;
  readonly isEmpty: boolean;
  /** A service mounts it for writing. */
  readonly isWritten: boolean;
}

export interface Scope {
  /** The paths that are restored. `['']` is the whole part. */
  readonly subpaths: readonly string[];
  /** The live paths in them that stay as they are. */
  readonly skipped: readonly string[];
  /** All paths that stay as they are, although the snapshot has them. */
  readonly left: readonly { readonly path: string; readonly reason: string }[];
}

const liveReason = 'it was saved live, and a database in it stays migrated';

function withoutLive({ source, live }: SavedPart, subpaths: readonly string[]): Scope {
  const left = (paths: readonly string[]) => paths.map((path) => ({ path, reason: liveReason }));
  const isLive = (path: string) => live.some((it) => it === '' || isInside(path, it));
  const restored = subpaths.filter((path) => !isLive(path));
  if (restored.includes('')) return { subpaths, skipped: live, left: left(live) };
  // restic either includes or excludes paths.
  const outer = restored.find((path) => live.some((it) => isInside(it, path)));
  if (outer === undefined)
    return { subpaths: restored, skipped: [], left: left(subpaths.filter(isLive)) };
  throw new MusterError('INVALID_ARGUMENT', `${below(source, outer)} contains live data`, {
    suggestion: `with --skip-live, name either all of ${source} or the paths beside the live ones`,
  });
}

/**
 * Returns each candidate with its scope. Throws `needs_choice` for the libraries that may hold a database,
 * because it is as wrong to keep that as to replace the files of other programs. Throws CONFLICT if no
 * candidate would be restored.
 */
export function withScopes<Part extends Candidate>(
  request: RestoreFields,
  manifest: Manifest,
  { only, included, excluded }: ReturnType<typeof namedBy>,
  candidates: readonly Part[],
): readonly (Part & Scope)[] {
  // A service has no directory, so naming the service names its only data.
  const isImplied =
    request.into !== undefined || (manifest.kind !== 'project' && manifest.parts.length === 1);
  const undecided: string[] = [];
  const scopeOf = ({ saved, isEmpty, isWritten }: Candidate): Scope => {
    const { source, live } = saved;
    const kept = (reason: string) => ({ subpaths: [], skipped: [], left: [{ path: '', reason }] });
    const subpaths = only.length > 0 ? subpathsIn(source, only) : [''];
    const whole = { subpaths, skipped: [], left: [] };
    if (excluded.includes(source)) return kept('a database in it stays newer than the rest');
    if (isEmpty) return whole;
    if (isImplied || included.includes(source) || !isLibrary(source, manifest.directories))
      return request.skip_live ? withoutLive(saved, subpaths) : whole;
    if (isWritten && !live.includes('')) undecided.push(source);
    const flag = shellWords(['--include', source]);
    return kept(
      request.skip_live && live.includes('')
        ? liveReason
        : `other programs may use it; to restore it too, pass ${flag}`,
    );
  };
  const scoped = candidates.map((it) => ({ ...it, ...scopeOf(it) }));
  if (undecided.length === 0) {
    if (scoped.length === 0 || scoped.some(({ subpaths }) => subpaths.length > 0)) return scoped;
    const left = scoped.flatMap(({ saved, left: own }) =>
      own.map((it) => ({ ...it, path: below(saved.source, it.path) })),
    );
    throw nothingToRestore(request.id, left);
  }
  const { include = [], exclude = [] } = request;
  const paths = undecided.join(', ');
  throw needsChoice(
    request,
    `choose whether to restore ${paths}, which may hold both a database of ${request.id} and the files of other programs`,
    [
      { description: `restore ${paths} too`, fields: { include: [...include, ...undecided] } },
      {
        description: `keep the present files of ${paths}`,
        fields: { exclude: [...exclude, ...undecided] },
      },
    ],
  );
}

/** The error for a plan that keeps all present data. */
export const nothingToRestore = (name: string, left: Scope['left']): MusterError =>
  new MusterError('CONFLICT', `this would restore none of the saved data of ${name}`, {
    details: left.map(({ path, reason }) => `${path} would stay, because ${reason}`).join('; '),
    suggestion: 'to change only the version, run muster rollback or muster deploy',
  });
