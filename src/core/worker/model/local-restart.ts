/** The rules for replicas that a node restarts by itself while it has no controller. */
import { type IsolationLevel, isAtLeast, levelNumber } from '../../../domain/runtimes/isolation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';

/**
 * How long a node must have had no controller before it restarts a replica. A daemon that has just
 * started usually connects within this time, and the controller then decides.
 */
export const offlineMsMin = 5000;
/** Interval at which a restart is retried while the node's lending rules or capacity prevent it. */
export const blockedRetryMs = 2000;

/**
 * Whether a node may restart this work without the controller. Exclusive work needs a lease. The
 * controller applies any restart policy other than `always`. Streamed input,
 * memory regions and output files are transferred through the controller.
 */
export function canRestartLocally(spec: TaskSpec): boolean {
  const transfers = [spec.memory_inputs, spec.memory_outputs, spec.outputs];
  return (
    spec.lifetime === 'service' &&
    (spec.restart ?? 'always') === 'always' &&
    spec.on_disconnect !== 'exclusive' &&
    spec.stdin !== 'stream' &&
    transfers.every((transfer) => Object.keys(transfer ?? {}).length === 0)
  );
}

/** The values that a launch obtains from the controller or a registry. */
export interface Fetched {
  /** The id that `RuntimeImages.pullImage` returned. */
  readonly image?: string;
  /** Secret values, keyed as in `Launch.secrets`. */
  readonly secrets?: Readonly<Record<string, string>>;
}

/** Everything that a node needs to launch a replica again, apart from its cached input files. */
export interface SavedReplica extends Fetched {
  /** Includes the host ports of the last launch. */
  readonly assignment: Assignment;
  readonly isolationLevel: IsolationLevel;
  readonly restarts: number;
  /** The replica has been stopped, and starts again only to wake its service. */
  readonly isAsleep?: boolean;
  /** The host ports of earlier launches, to which gateways may still have routes. */
  readonly earlierPorts: readonly NonNullable<Assignment['ports']>[];
}

/** Selects the values to save for a restart. */
export function fetchedValues({ image, secrets }: Fetched): Fetched {
  return { ...(image !== undefined && { image }), ...(secrets && { secrets }) };
}

/**
 * Returns the values of a replica's last launch that apply at this isolation level. Throws UNAVAILABLE
 * if the level is weaker than before, as when the container engine has not started yet after a reboot.
 */
export function reusableValues(
  saved: SavedReplica | undefined,
  isolationLevel: IsolationLevel,
): Fetched {
  if (saved === undefined) return {};
  if (isolationLevel === saved.isolationLevel) return fetchedValues(saved);
  // Each driver has its own images, so the image id does not apply at another level.
  if (isAtLeast(isolationLevel, saved.isolationLevel))
    return saved.secrets ? { secrets: saved.secrets } : {};
  throw new MusterError(
    'UNAVAILABLE',
    `isolation level ${levelNumber(saved.isolationLevel)} is not available`,
    {
      details: 'run muster doctor on the node',
    },
  );
}

/** The state of a replica on its node. `waiting` means that the node will restart it. */
export const localReplicaStates = [
  'starting',
  'running',
  'stopping',
  'waiting',
  'stopped',
] as const;

export interface LocalReplicaStatus {
  readonly assignment: Assignment;
  readonly state: (typeof localReplicaStates)[number];
  readonly restarts: number;
  /** Why the replica is not serving, or null. */
  readonly reason: string | null;
}
