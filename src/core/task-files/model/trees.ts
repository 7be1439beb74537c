/** The rules for the trees in a node's cache. A tree's name starts with its kind. */
import { taskLimits } from '../../../domain/tasks/limits.ts';

/** How much disk space an eviction must free: what has expired, also inputs, or also environments. */
export const evictionPressures = ['none', 'inputs', 'all'] as const;
export type EvictionPressure = (typeof evictionPressures)[number];

export interface CachedTree {
  readonly name: string;
  /** The time since its last use. */
  readonly idleMs: number;
}

/** While disk space is low, only what was used this recently stays in the cache. */
export const lowDiskIdleMs = 60_000;

const environments = {
  idleMsMax: taskLimits.environmentRetentionMs,
  countMax: taskLimits.unusedEnvironmentsMax,
};

/** For each kind, how long an account keeps an unused tree, and how many. */
const retention = {
  sync: { idleMsMax: taskLimits.inputRetentionMs, countMax: taskLimits.unusedSyncTreesMax },
  input: { idleMsMax: taskLimits.inputRetentionMs, countMax: taskLimits.unusedInputTreesMax },
  env: environments,
  packages: environments,
  /** The working directory of an earlier attempt, or the slot for it. See confined/work-copies.ts. */
  copy: { idleMsMax: 600_000, countMax: Infinity },
  /** An unused draft is the remainder of a failure, unless it was created during the eviction. */
  draft: { idleMsMax: lowDiskIdleMs, countMax: Infinity },
};

export type TreeKind = keyof typeof retention;

export function isTreeOfKind(name: string, kind: string): boolean {
  return name.startsWith(`${kind}-`);
}

/** @param work The name of a working directory. */
export const copySlotOf = (work: string): string => `copy-${work}`;

/** Whether a tree was built by a setup command or an installation, which take long to repeat. */
export function isEnvironment(name: string): boolean {
  return isTreeOfKind(name, 'env') || isTreeOfKind(name, 'packages');
}

/** Selects the trees to delete among those of one account that no attempt uses. */
export function evictableTrees(
  unused: readonly CachedTree[],
  pressure: EvictionPressure,
): readonly CachedTree[] {
  const newestFirst = unused.toSorted((a, b) => a.idleMs - b.idleMs);
  const kept = Object.entries(retention).flatMap(([kind, { idleMsMax, countMax }]) => {
    const isPressed = pressure === 'all' || (pressure === 'inputs' && !isEnvironment(`${kind}-`));
    const limitMs = isPressed ? lowDiskIdleMs : idleMsMax;
    return newestFirst
      .filter(({ name, idleMs }) => isTreeOfKind(name, kind) && idleMs < limitMs)
      .slice(0, countMax);
  });
  return newestFirst.filter((tree) => !kept.includes(tree));
}

/** The fraction of a second in the modification time of synced files. File systems store it exactly. */
const syncedFraction = 2 ** -7;

/** A new modification time for synced files, in seconds. Its fraction identifies them until they change. */
export function syncTimeOf(nowMs: number): number {
  return Math.floor(nowMs / 1000 - syncedFraction) + syncedFraction;
}

export function hasSyncTime(mtimeMs: number): boolean {
  return mtimeMs % 1000 === syncedFraction * 1000;
}
