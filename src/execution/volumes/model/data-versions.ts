/**
 * The identity and generation of replicated data, and the decision whether a source may replace its copy.
 *
 * A directory gets a random identity when it is first seen with files, and a new epoch when it is seen empty.
 * Its generation increases after each snapshot and before the transfer. Every state that is older than a
 * copy therefore has a lower generation than that copy.
 */
import { type Static, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';

const DataVersion = Type.Object(
  {
    /** The name of a volume, or an absolute host path. */
    source: Type.String({ maxLength: 4096 }),
    /** The directory of the copy that contains the source. Nested host paths have the same one. */
    part: Type.String({ maxLength: 256, pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$' }),
    identity: Type.String({ maxLength: 64 }),
    /** Always 0 for a source that stores no version, such as a single file or a read-only path. */
    generation: Type.Integer({ minimum: 0 }),
    /** The first generation after the directory was last seen empty. */
    epoch: Type.Integer({ minimum: 0 }),
    is_empty: Type.Boolean(),
    is_read_only: Type.Boolean(),
  },
  { additionalProperties: false },
);
export type DataVersion = Static<typeof DataVersion>;

export const DataVersions = Type.Unsafe<readonly DataVersion[]>(
  Type.Array(DataVersion, { maxItems: 2000 }),
);

/** Undefined if the text is not a valid list in JSON. */
export function parseVersions(text: string): readonly DataVersion[] | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    return matches(DataVersions, parsed) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

/** Describes why `current` does not continue the data that `copied` had, or returns null if it does. */
export function discontinuity(copied: DataVersion, current: DataVersion): string | null {
  if (copied.is_empty) return null;
  if (current.is_empty) return `${current.source} is empty`;
  const isSame = current.identity === copied.identity;
  if (isSame && current.generation < copied.generation)
    return `${current.source} is older than its copy`;
  return isSame && current.epoch === copied.epoch
    ? null
    : `${current.source} has been replaced or emptied`;
}

export interface RoundFacts {
  readonly copied: readonly DataVersion[];
  readonly current: readonly DataVersion[];
  /** The volumes and paths that a restore or an import has replaced since the copy. */
  readonly restored: readonly string[];
  /** The owner has chosen the current files over the copy. */
  readonly acceptsSource: boolean;
}

export type RoundPlan =
  | { readonly type: 'hold'; readonly reason: string }
  | {
      readonly type: 'copy';
      /** One version for each part that leaves the copy, and is kept until its owner removes it. */
      readonly setAside: readonly DataVersion[];
      /** The other sources that are set aside, after a change that recurs in normal use. */
      readonly rotated: readonly DataVersion[];
    };

export const onePerPart = (versions: readonly DataVersion[]) => [
  ...new Map(versions.map((version) => [version.part, version])).values(),
];

/**
 * Invariant: each part of the copy that has files is continued by its source, set aside, or held.
 *
 * An empty inbox looks like a wiped database, and a new build like a lost read-only directory. Such changes
 * cause no hold, but the earlier files are set aside.
 */
export function planRound(facts: RoundFacts): RoundPlan {
  const pairs = facts.copied
    .filter((copied) => !copied.is_empty)
    .map((copied) => ({
      copied,
      current: facts.current.find(({ source }) => source === copied.source),
    }));
  const hasIntactData = pairs.some(
    ({ copied, current }) => copied.generation > 0 && current && !discontinuity(copied, current),
  );
  const setAside: DataVersion[] = [];
  const rotated: DataVersion[] = [];
  for (const { copied, current } of pairs) {
    if (!current || facts.restored.some((source) => `${copied.source}/`.startsWith(`${source}/`))) {
      setAside.push(copied);
      continue;
    }
    const reason = discontinuity(copied, current);
    if (reason === null) continue;
    const isOnlyEmptied =
      current.identity === copied.identity && current.generation >= copied.generation;
    if (facts.acceptsSource || copied.is_read_only !== current.is_read_only) setAside.push(copied);
    else if (current.is_read_only || (isOnlyEmptied && hasIntactData)) rotated.push(copied);
    else return { type: 'hold', reason };
  }
  return {
    type: 'copy',
    setAside: onePerPart(setAside),
    rotated: rotated.filter(({ part }) => !setAside.some((one) => one.part === part)),
  };
}

/**
 * Returns the rotated volumes of one mount that are deleted. The first, the newest and the largest other one
 * stay, so that repeated attempts to initialise a database do not displace its data.
 * @param volumes Oldest first.
 */
export function surplusOf<Volume>(
  volumes: readonly Volume[],
  sizeOf: (volume: Volume) => number,
): readonly Volume[] {
  return volumes
    .slice(1, -1)
    .toSorted((a, b) => sizeOf(b) - sizeOf(a))
    .slice(1);
}
