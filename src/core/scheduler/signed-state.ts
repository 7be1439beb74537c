/** The report of its own state that a node signs with its identity key. */
import type { DataOf } from '../../platform/link/model/messages.ts';

/** The DSSE payload type. It keeps a signed state from being valid as any other signed message. */
export const statePayloadType = 'application/vnd.muster.node-state+json';

/** The JSON text of this object is signed. */
export interface StateStatement {
  readonly node_id: string;
  /** Chosen by the controller, so that an old statement cannot be replayed. */
  readonly nonce: string;
  /** Milliseconds since 1970 on the node's clock. */
  readonly at: number;
  readonly system_metrics: DataOf<'metrics'>['system_metrics'];
  readonly attempts: NonNullable<DataOf<'metrics'>['attempts']>;
}

/** A statement whose signature and nonce the controller has verified. */
export interface SignedState {
  readonly statement: string;
  /** Ed25519, base64. */
  readonly signature: string;
  /** When the controller verified it, in wall-clock milliseconds. */
  readonly verifiedAt: number;
}
