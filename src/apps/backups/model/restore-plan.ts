/** Decides what a restore does with each part of a backup. */

import type { VolumeJob } from '../../../execution/volumes/model/jobs.ts';
import { literalPattern } from '../../../execution/volumes/model/patterns.ts';
import type { Owned } from '../../../lib/principals.ts';
import { type ApplicationRef } from '../../volumes/model/application.ts';
import type { PartNames } from '../../volumes/model/part-names.ts';
import { sum } from '../../volumes/model/sum.ts';
import { type Manifest, type RestoreTarget, type SavedPart, sourceOf } from './backup-format.ts';
import { below } from './selection.ts';
import { type Replacement } from './space.ts';

/** A part that is restored. */
export interface RestoredPart extends Replacement {
  readonly saved: SavedPart;
  readonly target: RestoreTarget;
  /** `['']` for the whole part. */
  readonly subpaths: readonly string[];
  /** Those of `subpaths` that the snapshot lacks: the present logs of restored databases. */
  readonly removed?: readonly string[];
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

/** The parts of a backup, also by the paths that now receive them. */
export function namesIn(
  { parts, directories }: Manifest,
  application: string,
  targets: readonly RestoreTarget[],
): PartNames {
  return {
    directories,
    projects: [application],
    parts: parts.map(({ name, source, aliases }) => ({
      source,
      path: source,
      aliases: [name, ...aliases, ...targets.filter((it) => it.part === name).map(sourceOf)],
    })),
  };
}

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
  // restic either includes or excludes paths, and only whole parts can skip some.
  const hasSkips = restored.some(({ skipped }) => skipped.length > 0);
  const groups = Map.groupBy(restored, (it) =>
    it.isDirect || (hasSkips && !it.subpaths.includes('')) ? it : it.facts.workspace,
  );
  return [...groups.values()].map((group) => {
    const parts = group.map(({ saved }) => saved.name);
    const patternsOf = (field: 'subpaths' | 'skipped') =>
      group.flatMap((it) => it[field].map((path) => literalPattern(below(it.saved.name, path))));
    const bytes = sum(group.map((it) => it.bytes));
    const others = manifest.parts.flatMap(({ name }) => (parts.includes(name) ? [] : name));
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
