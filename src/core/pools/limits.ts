/** Resource limits of pools and ephemeral workers. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const poolLimits = {
  /** Pools in a cluster. A further pool is rejected. */
  poolsMax: 16,
  /** The largest `--max` of a pool. */
  poolWorkersMax: 1000,
  /** Workers of one pool that have been requested but have not run a task. Further requests wait. */
  pendingWorkersMax: 10,
  /** Consecutive failed workers after which a pool raises an alert, and other pools take over its tasks. */
  poolFailuresMax: 3,
  /** The delay after a failed worker doubles up to this value. */
  poolRetryMsMax: 900_000,
  /** Time for one call of a provider. The provider's processes are then killed. */
  providerCallMsMax: 10 * 60_000,
  /** Time for a provider's `list` operation, including the wait for earlier calls. The call then fails. */
  providerListMsMax: 50_000,
  /** Provider calls that a node has queued or keeps the result of. Further calls are rejected. */
  providerCallsMax: 64,
  /** Characters of a provider's output that are kept. Earlier output is discarded. */
  providerOutputLengthMax: 4000,
  /** Output of a provider's `list` operation. The call fails if there is more. */
  providerListBytesMax: 16 << 20,
  /** The shortest wall time of an ephemeral worker. */
  wallTimeMsMin: 10_000,
  /** The longest wall time of an ephemeral worker. */
  wallTimeMsMax: 20 * 24 * 3600 * 1000,
  /** Time that an ephemeral worker takes to hand back its tasks. It then kills them. */
  handBackMsMax: 25_000,
  /** Time past its idle timeout or wall time after which the provider stops a worker. */
  workerOverdueMsMax: 2 * 60_000,
  /** Time without contact after which the controller removes an ephemeral worker. */
  workerSilenceMsMax: 5 * 60_000,
} as const;
