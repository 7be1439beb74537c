/**
 * Decides the cluster's retention limits. They are kept in the store, so that a new leader with a smaller
 * disk or other settings deletes nothing that the previous leader would have kept.
 */

export interface RetentionLimit {
  /** In bytes or milliseconds. */
  readonly value: number;
  /** The controller from whose settings or disk the value comes. */
  readonly nodeId: string;
  /** False for a default, such as a fraction of the disk. */
  readonly isConfigured: boolean;
}

export type RetentionLimits = Readonly<
  Record<'fileBytes' | 'fileAgeMs' | 'historyBytes', RetentionLimit>
>;

/**
 * Merges the leader's own limits into the stored ones. Any leader can raise a limit. Only a change of a
 * setting lowers it: on the controller that the limit comes from or, once that is removed, on the leader.
 */
export function mergeLimits(
  stored: RetentionLimits,
  own: RetentionLimits,
  controllerIds: readonly string[],
): RetentionLimits {
  const merge = (before: RetentionLimit, next: RetentionLimit) => {
    const mayLower =
      before.nodeId === next.nodeId
        ? next.isConfigured || before.isConfigured
        : next.isConfigured && !controllerIds.includes(before.nodeId);
    return mayLower || next.value > before.value ? next : before;
  };
  return {
    fileBytes: merge(stored.fileBytes, own.fileBytes),
    fileAgeMs: merge(stored.fileAgeMs, own.fileAgeMs),
    historyBytes: merge(stored.historyBytes, own.historyBytes),
  };
}
