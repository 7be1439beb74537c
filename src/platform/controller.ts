/** The interface between the daemon and the controller side of a feature. See src/daemon/README.md. */

import type { ControllerAddress } from '../domain/cluster/join-messages.ts';
import type { ClusterRecord, NodeRecord } from '../domain/nodes/node-record.ts';
import type { Lifecycle } from '../lib/lifecycle.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { Log } from '../lib/ports/log.ts';
import type { RandomSource } from '../lib/ports/random.ts';
import type { AuthenticatedCaller } from './http/api/caller.ts';
import type { EndpointContext, EndpointHandlers } from './http/api/handlers.ts';
import type { LinkHandlers } from './link/api.ts';
import type { LinkSession } from './link/controller/links.ts';
import type { DataOf, LinkMessage, OutgoingMessage } from './link/model/messages.ts';
import type { Dependants } from './removals/controller.ts';
import type { AuditedCommit } from './store/controller/collection.ts';
import type { Store } from './store/ports.ts';

/** What the daemon provides to every controller module. */
export interface ControllerContext {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  /** Identifies this run of the daemon. Hexadecimal. */
  readonly boot: string;
  /** The cluster record at the time the controller was opened. */
  readonly cluster: ClusterRecord;
  /** The node that the controller runs on. */
  node(): ThisNode;
  /** The controller's current addresses. */
  address(): ControllerAddress;
  /** The origin of the web console, such as `https://192.168.1.5:7443`. */
  consoleOrigin(): string;
  /** The node ids of the cluster's controllers. */
  controllerIds(this: void): readonly string[];
  /** The name, without `.local`, that resolves to the leader. Null with a single controller. */
  stableName(this: void): string | null;
}

/** The handlers of a controller's declared endpoints. */
export type ControllerEndpoints = EndpointHandlers<Call>;

/** The controller side of a feature. The daemon calls each hook on all modules, in list order. */
export interface ControllerModule extends Lifecycle {
  /** Registers endpoint handlers. Called once, after all modules have been constructed. */
  addEndpoints?(endpoints: ControllerEndpoints): void;
  /** Handlers for control link messages. Their second argument is the id of the sending node. */
  readonly linkHandlers?: LinkHandlers<string>;
  /** Receives the messages of a link until it is registered. True: the message is not processed further. */
  beforeRegister?(nodeId: string, message: LinkMessage, session: LinkSession): boolean;
  /** Called when a node registers on its control link. Returns the messages to send to the node. */
  onRegister?(nodeId: string, registration: DataOf<'register'>): readonly OutgoingMessage[];
  /** What the feature has that depends on a node, user, key, share or task. Every removal consults it. */
  readonly dependants?: Dependants;
  /** Called after a node has been added, changed or removed in the store. */
  onNodeChanged?(node: NodeRecord): void;
}

/** The context that a controller operation receives in addition to its input. */
export interface Call extends EndpointContext {
  readonly caller: AuthenticatedCaller;
  /**
   * Commits the operation's change with its audit entry, provided that the caller is still
   * authorised.
   */
  readonly commit: AuditedCommit;
}

/** Display information about the node that serves the request. */
export interface ThisNode {
  readonly id: string;
  readonly name: string;
  readonly roles: readonly string[];
  readonly version: string;
}
