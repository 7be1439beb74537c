/** What a worker offers to the cluster, in the form that the executor uses. */

import type { CloseAction } from '../../../domain/nodes/lending-rules.ts';
import type { NodePolicy } from '../../../domain/nodes/policy.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';

/** What this machine's owner currently lends to the cluster. */
export interface CurrentLending {
  readonly isLent?: boolean;
  readonly capacity: Resources;
  /** Why the node accepts no new attempts, or null if it accepts them. */
  readonly closedReason: string | null;
  /** What happens to running attempts while the owner is not lending the machine. */
  readonly whenClosed: CloseAction;
}

/**
 * The resources and capabilities that this worker offers. It rejects any assignment that exceeds
 * them.
 */
export interface Lending extends CurrentLending {
  readonly drivers: ReadonlySet<string>;
  readonly isolationLevels: ReadonlySet<IsolationLevel>;
  readonly policy: NodePolicy;
  /** The owner's limit on the grace period between SIGTERM and SIGKILL. Absent means no limit. */
  readonly graceMsMax?: number;
}
