/** Decides which backups in a repository are kept. */
import { serviceLimits } from '../../services/limits.ts';

/** The `--keep-*` rules of restic. A backup stays if any rule keeps it. */
export const retentionRules = [
  'keep_last',
  'keep_hourly',
  'keep_daily',
  'keep_weekly',
  'keep_monthly',
  'keep_yearly',
] as const;
type Rule = (typeof retentionRules)[number];
export type Retention = Readonly<Record<Rule, number>>;

/** Adds the defaults, and drops other fields. */
export function retentionOf({
  keep_last = 7,
  keep_hourly = 0,
  keep_daily = 14,
  keep_weekly = 8,
  keep_monthly = 12,
  keep_yearly = 0,
}: Partial<Retention>): Retention {
  return { keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly };
}

const dayMs = 86_400_000;

/** @param local Such as `2030-01-31 23:59:59`. */
function periodsOf(local: string, index: number): Record<Rule, string | number> {
  const day = local.slice(0, 10);
  return {
    keep_last: index,
    keep_hourly: local.slice(0, 13),
    keep_daily: day,
    // A week begins on Monday, and 1970 began on a Thursday.
    keep_weekly: Math.floor((Date.parse(day) / dayMs + 3) / 7),
    keep_monthly: local.slice(0, 7),
    keep_yearly: local.slice(0, 4),
  };
}

/**
 * Each rule keeps the newest backup of its last periods that have one. Each occasion is counted separately,
 * so that neither updates nor their retries displace other snapshots.
 * @param sets Oldest first, like the result.
 */
export function expiredSets<
  Backup extends { readonly atMs: number; readonly before: string | null },
>(sets: readonly Backup[], retention: Retention, timeZone = 'UTC'): readonly Backup[] {
  const format = new Intl.DateTimeFormat('sv-SE', {
    timeZone,
    dateStyle: 'short',
    timeStyle: 'medium',
  });
  const kept = new Set(
    [...Map.groupBy(sets, ({ before }) => before)].flatMap(([before, group]) => {
      if (before) return group.slice(-serviceLimits.updateSnapshotsMax);
      const dated = group.map((set, at) => ({
        set,
        periods: periodsOf(format.format(set.atMs), at),
      }));
      return retentionRules.flatMap((rule) => {
        const newest = new Map(dated.map(({ set, periods }) => [periods[rule], set]));
        return [...newest.values()].toReversed().slice(0, retention[rule]);
      });
    }),
  );
  return sets.filter((it) => !kept.has(it));
}

/** Whether `next` may delete a backup that `previous` keeps. */
export const isShorter = (next: Retention, previous: Retention): boolean =>
  retentionRules.some((rule) => next[rule] < previous[rule]);
