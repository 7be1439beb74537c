/** The states of a backup, which the views of volumes show too. */

export const backupStates = [
  'pending',
  'ok',
  'degraded',
  'failed',
  'stale',
  'unreachable',
] as const;
