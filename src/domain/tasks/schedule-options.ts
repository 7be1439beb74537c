/** The choices of a schedule, which `muster run` lists without loading the cron parser. */

/**
 * What to do if a run is due while the previous one is active: skip it, run both, or cancel the old
 * one.
 */
export const overlaps = ['skip', 'allow', 'replace'] as const;
/**
 * What to do about runs that were due while the controller was down: run once for all of them, or
 * skip.
 */
export const missedRuns = ['run', 'skip'] as const;
