/** The states of a backup, which the views of volumes show too. */

export const backupStates = [
  'pending',
  'ok',
  'degraded',
  'failed',
  'stale',
  'unreachable',
] as const;

/** A repository's machine may be switched off, so `unreachable` counts only once the backup is stale. */
export const backupNeedsAttention = (state: string | undefined): boolean =>
  state === 'degraded' || state === 'failed' || state === 'stale';
