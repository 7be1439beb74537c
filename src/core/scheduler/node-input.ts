/** The facts about nodes that the node directory passes to the scheduler. */

import type { GossipVerdict, VersionProblem } from '../../domain/nodes/liveness.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { DataOf, LinkMessage } from '../../platform/link/model/messages.ts';
import type { EnrolledNode } from './scheduler-node.ts';
import type { SignedState } from './signed-state.ts';

export type NodeInput =
  /** A node joined, or its membership record changed. */
  | { readonly type: 'enrolled'; readonly node: EnrolledNode }
  | { readonly type: 'remove'; readonly nodeId: string }
  /**
   * A node registered on a link. Sessions are numbered in the order in which links are accepted. A
   * newer session supersedes older ones, whose late messages and registrations are ignored.
   */
  | {
      readonly type: 'register';
      readonly nodeId: string;
      readonly session: number;
      readonly data: DataOf<'register'>;
    }
  | {
      readonly type: 'message';
      readonly nodeId: string;
      readonly session: number;
      readonly message: LinkMessage;
    }
  /** A node tried to register with an incompatible version of Muster. */
  | {
      readonly type: 'rejected';
      readonly nodeId: string;
      readonly version: string;
      readonly problem: VersionProblem;
    }
  | { readonly type: 'disconnect'; readonly nodeId: string; readonly session: number }
  /**
   * Each node's state according to the gossip protocol, by node id. Unlisted nodes are `unknown`.
   */
  | { readonly type: 'gossip'; readonly verdicts: ReadonlyMap<string, GossipVerdict> }
  /** The nodes whose discovery announcements on the LAN (beacons) are currently being received. */
  | { readonly type: 'beacons'; readonly nodeIds: ReadonlySet<string> }
  /** The node is about to suspend, or was asleep when the controller started. */
  | { readonly type: 'asleep'; readonly nodeId: string }
  /** The shares that a node had before the controller started. They apply until the node registers. */
  | { readonly type: 'remembered_shares'; readonly nodeId: string; readonly shares: Shares }
  /** Replaces the estimate of when the lease from a previous leader expired. `atMs` is monotonic. */
  | { readonly type: 'lease_expired'; readonly nodeId: string; readonly atMs: number }
  /** The result of a ping on a node's control link. Null means that it was not acknowledged. */
  | { readonly type: 'ping'; readonly nodeId: string; readonly roundTripMs: number | null }
  /** A node's verified statement of its state. Null means that it sent none, or an invalid one. */
  | { readonly type: 'signed_state'; readonly nodeId: string; readonly state: SignedState | null };
