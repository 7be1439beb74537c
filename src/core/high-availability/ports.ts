/** The interfaces between the leader's controller module and its machine. */
import type { ControllerSet } from '../../domain/cluster/controller-set.ts';
import type { ControllerRequirements } from './model/link-messages.ts';
import type { ControllerStatus, FileStatus, StoreEngine } from './model/overview.ts';

export interface Leadership {
  engine(): StoreEngine;
  /** The set in this node's membership. */
  knownSet(): ControllerSet;
  /** Stores the set in this node's membership. */
  adoptSet(set: ControllerSet): Promise<void>;
  statusOf(nodeId: string): ControllerStatus;
  fileStatus(): FileStatus;
  /** Rejects with UNSATISFIABLE if this machine lacks etcd, or its disk is too slow. */
  requirements(): Promise<ControllerRequirements>;
  /** Starts replication if necessary, and then runs `commit`, which adds controllers. */
  grow(commit: () => Promise<void>): Promise<void>;
  /** Takes away the controller's vote, and then runs `commit`, which removes the controller. */
  shrink(nodeId: string, commit: () => Promise<void>): Promise<void>;
  /** Resolves when the controller is ready to lead. This node resigns shortly afterwards. */
  transferTo(nodeId: string): Promise<void>;
}

/** Responds to mDNS queries with this machine's address. */
export interface NameResponder {
  /** Never rejects. */
  start(): Promise<void>;
  stop(): void;
  /** Checks whether another host owns the names, which are given without `.local`. */
  probe(names: readonly string[]): void;
  isTaken(name: string): boolean;
}

export type CreateNameResponder = (options: {
  isPublished(name: string): boolean;
  /** Whether the address belongs to a member of this cluster. */
  isPeer(address: string): boolean;
}) => NameResponder;
