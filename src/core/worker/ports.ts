/** The interface to a node's durable records of its replicas. */
import type { AttemptKey } from '../../execution/ports.ts';
import type { SavedReplica } from './model/local-restart.ts';

/** Stores the replicas that should run on this node. Each change is durable when it resolves. */
export interface ReplicaStore {
  /** Reads all records. Deletes those that are damaged or belong to an earlier identity of the node. */
  load(): Promise<readonly SavedReplica[]>;
  save(replica: SavedReplica): Promise<void>;
  /** Succeeds even if there is no such record. */
  remove(key: AttemptKey): Promise<void>;
}
