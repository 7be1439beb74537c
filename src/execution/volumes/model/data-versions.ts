/**
 * The identity and generation of replicated data, and the decision whether a source may replace its copy.
 *
 * A directory gets a random identity when it is first seen with files, and loses it when it is seen empty.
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
    /** Null if the source is empty. */
    identity: Type.Union([Type.String({ maxLength: 64 }), Type.Null()]),
    generation: Type.Integer({ minimum: 0 }),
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
  if (copied.identity === null) return null;
  if (current.identity === null) return `${current.source} is empty`;
  if (current.identity !== copied.identity) return `${current.source} has been replaced or emptied`;
  return current.generation < copied.generation ? `${current.source} is older than its copy` : null;
}

export interface RoundFacts {
  readonly copied: readonly DataVersion[];
  readonly current: readonly DataVersion[];
  /** The volumes that a restore or an import has replaced since the copy. */
  readonly restored: readonly string[];
  /** The owner has chosen the current files over the copy. */
  readonly acceptsSource: boolean;
}

export type RoundPlan =
  | { readonly type: 'hold'; readonly reason: string }
  | { readonly type: 'copy'; readonly setAside: readonly DataVersion[] };

/** Invariant: each part of the copy that has files is continued by its source, set aside, or held. */
export function planRound(facts: RoundFacts): RoundPlan {
  const setAside: DataVersion[] = [];
  for (const copied of facts.copied.filter(({ identity }) => identity !== null)) {
    const current = facts.current.find(({ source }) => source === copied.source);
    const reason = current ? discontinuity(copied, current) : null;
    const isRestored = facts.restored.includes(copied.source);
    if (reason !== null && !isRestored && !facts.acceptsSource) return { type: 'hold', reason };
    if (reason !== null || isRestored || !current) setAside.push(copied);
  }
  return { type: 'copy', setAside };
}
