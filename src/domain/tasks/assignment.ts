/** An attempt as the controller assigns it to a node. */

import type { TraceContext } from '../../lib/request-context.ts';
import type { ShareUser } from '../nodes/share-identity.ts';
import type { ApiRole } from '../roles.ts';
import type { Rendezvous } from './multi-node.ts';
import type { ReceivedInput } from './received-inputs.ts';
import type { TaskSpec } from './spec.ts';

/** The worker's record of one assigned attempt. */
export interface Assignment {
  readonly taskId: string;
  readonly attempt: number;
  readonly spec: TaskSpec;
  readonly leaseMs: number;
  /** See `TaskRecord.extendedTimeoutMs`. */
  readonly extendedTimeoutMs?: number;
  /** UUIDs of the GPUs reserved for the attempt. */
  readonly gpus?: readonly string[];
  /** The account of the task's owner. Each account has its own cache directories on a node. */
  readonly account?: string;
  /** An opaque value that changes whenever the account gains or loses access to a share. */
  readonly shareRights?: string;
  /**
   * The role of the task's owner, which the node checks against its policy. Absent means submitter.
   */
  readonly role?: ApiRole;
  /** An admin has permitted the host network for the task's owner. */
  readonly hasHostNetwork?: boolean;
  /** The controller does not trust this node, so clients accept only the outputs that the task declares. */
  readonly isUntrusted?: boolean;
  /** The volumes that an earlier attempt has used. The launch fails if one of them is missing. */
  readonly existingVolumes?: readonly string[];
  readonly hostPaths?: HostPathTerms;
  /** The attempt may share a sandbox with others that have the same value and account. */
  readonly series?: string;
  /** How many of the last `spec.inputs` come from the task's item, and not from its job array. */
  readonly ownInputs?: number;
  /** The id of the service whose replica this is. */
  readonly serviceId?: string;
  /** Attempts with the same value share one reservation, and run one at a time. */
  readonly bundle?: string;
  /** How long the attempt may wait in its bundle. Default: `taskLimits.bundleWaitMsMax`. */
  readonly bundleWaitMs?: number;
  /** See `TaskRecord.givenBack`. */
  readonly givenBack?: number;
  /** Why the last attempt that ran lost its node or a share. */
  readonly interruption?: string;
  /** Present for a rank of a multi-node job. */
  readonly rendezvous?: Rendezvous;
  /** Set for a job that the node runs for itself. The controller does not know about it. */
  readonly isNodeJob?: boolean;
  /** The API request that created the task. */
  readonly requestId?: string;
  /** The parent of the spans that the attempt's process creates. */
  readonly trace?: TraceContext;
  /** The files that `spec.task_inputs` selects. The node requests them at start. */
  readonly received?: readonly ReceivedInput[];
  /** Port numbers by their names in the spec. The node chooses them at start. */
  readonly ports?: Readonly<Record<string, number>>;
}

/** Returns the spec with the timeout that applies now. Receipts sign the original spec. */
export function timedSpec({
  spec,
  extendedTimeoutMs,
}: Pick<Assignment, 'spec' | 'extendedTimeoutMs'>): TaskSpec {
  return extendedTimeoutMs === undefined ? spec : { ...spec, timeout_ms: extendedTimeoutMs };
}

/** What the controller has decided about the `mounts` of one attempt. */
export interface HostPathTerms {
  /** The sources that a replica has used since its deployment. The launch fails if one of them is missing. */
  readonly existing: readonly string[];
  /** By the target of each mount in a share. */
  readonly users?: Readonly<Record<string, ShareUser>>;
  /** The paths of projects on this node that an admin has approved with `no-locks`. */
  readonly unlocked?: readonly string[];
  /** The targets of the optional mounts that the task's owner may not use now. */
  readonly omitted?: readonly string[];
  /** Why the task's owner may not use one of the sources now. The launch fails with this text. */
  readonly refusal?: string;
}
