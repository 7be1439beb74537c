/** Decides what a restore does with each part of a backup. */

import type { PartFacts, VolumeJob } from '../../../execution/volumes/model/jobs.ts';
import { literalPattern } from '../../../execution/volumes/model/patterns.ts';
import { shellWords } from '../../../lib/command-text.ts';
import type { Owned } from '../../../lib/principals.ts';
import { pathVolumeName, resourceName } from '../../services/projects/model/names.ts';
import { type ApplicationRef } from '../../volumes/model/application.ts';
import { sum } from '../../volumes/model/sum.ts';
import { type Manifest, type RestoreTarget, type SavedPart, sourceOf } from './backup-format.ts';
import { isLibrary, type PartNames } from './selection.ts';
import { type Replacement } from './space.ts';

/** A part that is restored. */
export interface RestoredPart extends Replacement {
  readonly saved: SavedPart;
  readonly target: RestoreTarget;
  /** `['']` for the whole part. */
  readonly subpaths: readonly string[];
  /** The live paths that stay as they are. */
  readonly skipped: readonly string[];
  /** The set-aside volume that an undo puts back. */
  readonly from?: string | undefined;
  readonly isInPlace?: boolean;
}

/** A path that stays as it is. */
export interface LeftPath {
  readonly path: string;
  readonly reason: string;
}

/** What the last restore of a name has replaced. */
export interface UndoRecord extends Owned {
  readonly kind: ApplicationRef['kind'];
  readonly nodeId: string;
  /** The encrypted `Manifest` of the earlier state. */
  readonly manifest: string;
  readonly parts: readonly {
    readonly name: string;
    readonly aside: string;
    readonly subpaths: readonly string[];
  }[];
}

export const undoLabel = (name: string) => `undo of ${name}`;

/** The parts by the same words as in `selectParts`, and by the paths that now receive them. */
export function namesIn(
  { parts, directories }: Manifest,
  application: string,
  targets: readonly RestoreTarget[],
): PartNames {
  const matches = ({ name, source, mounts }: SavedPart, word: string) =>
    ['*', name, source].includes(word) ||
    (word.startsWith('./') && source.endsWith(word.slice(1))) ||
    [resourceName(application, word), pathVolumeName(application, word)].includes(source) ||
    mounts.some(({ target, subpath }) => target === word && subpath === '') ||
    targets.some((it) => it.part === name && sourceOf(it) === word);
  return {
    directories,
    select: (word) => parts.flatMap((it) => (matches(it, word) ? it.source : [])),
  };
}

/** The paths of a part that stay, unless the user names it. `''` is the whole part. */
export function leftAlone(
  manifest: Manifest,
  { source, live }: SavedPart,
  target: Pick<PartFacts, 'is_empty'>,
  skipsLive = false,
): readonly LeftPath[] {
  if (target.is_empty) return [];
  const advice = `to restore it too, pass ${shellWords(['--include', source])}`;
  // A service has no directory, so naming the service names its only data.
  const isImplied = manifest.kind !== 'project' && manifest.parts.length === 1;
  if (isLibrary(source, manifest.directories) && !isImplied)
    return [
      {
        path: '',
        reason: `other programs may use it, but a database in it stays newer than the rest; ${advice}`,
      },
    ];
  const reason = `it was saved live, and a database in it stays migrated; ${advice}`;
  return skipsLive ? live.map((path) => ({ path, reason })) : [];
}

export const below = (top: string, path: string): string => (path ? `${top}/${path}` : top);

/** The patterns of the present files that stay. */
export const keptIn = ({ saved, skipped }: RestoredPart): string[] => [
  ...saved.excluded,
  ...skipped.map(literalPattern),
];

export type Fetch = Pick<
  Extract<VolumeJob, { action: 'fetch' }>,
  'snapshot' | 'parts' | 'filter' | 'patterns' | 'target'
> & { readonly bytes: number };

/** The parts of one workspace are fetched together, which keeps the hard links between them. */
export function fetchesOf(
  snapshot: string,
  manifest: Manifest,
  restored: readonly RestoredPart[],
): readonly Fetch[] {
  const groups = Map.groupBy(restored, (it) => (it.isDirect ? it : it.facts.workspace));
  return [...groups.values()].map((group) => {
    const parts = group.map(({ saved }) => saved.name);
    const patternsOf = (field: 'subpaths' | 'skipped') =>
      group.flatMap((it) => it[field].map((path) => literalPattern(below(it.saved.name, path))));
    const bytes = sum(group.map((it) => it.bytes));
    const others = manifest.parts.flatMap(({ name }) => (parts.includes(name) ? [] : name));
    // A restore that names paths skips none.
    return patternsOf('skipped').length > 0
      ? {
          snapshot,
          parts,
          bytes,
          filter: 'exclude',
          patterns: [...others, ...patternsOf('skipped')],
        }
      : { snapshot, parts, bytes, filter: 'include', patterns: patternsOf('subpaths') };
  });
}
