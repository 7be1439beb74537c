/** Requests signed statements of their state from nodes, and verifies them. */

import { randomUUID, verify } from 'node:crypto';
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import { identityKeyOf } from '../../../cluster/membership/identity/controller.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { preAuthEncoding } from '../../../lib/dsse.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { type StateStatement, statePayloadType } from '../../scheduler/signed-state.ts';
import type { NodeDirectory } from './directory.ts';

export interface SignedStatesDeps {
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly enrolment: Pick<Enrolment, 'node'>;
  readonly clock: Clock;
}

export class SignedStates {
  readonly #deps: SignedStatesDeps;
  /** A node has at most one request in flight. */
  readonly #pending = new Map<string, Promise<void>>();

  constructor(deps: SignedStatesDeps) {
    this.#deps = deps;
  }

  /** Replaces a node's signed state unless it is younger than `ageMsMax`. Never rejects. */
  async refresh(nodeId: string, ageMsMax: number): Promise<void> {
    const { nodeDirectory, clock } = this.#deps;
    const node = nodeDirectory.live(nodeId);
    if (!node?.online) return;
    const { verifiedAt = Number.NEGATIVE_INFINITY } = node.observations.signedState ?? {};
    if (Math.abs(clock.wallNow() - verifiedAt) < ageMsMax) return;
    const pending =
      this.#pending.get(nodeId) ??
      this.#request(nodeId).finally(() => this.#pending.delete(nodeId));
    this.#pending.set(nodeId, pending);
    await pending;
  }

  /** The node's last verified state and its raw public key in base64, or undefined. */
  of(nodeId: string) {
    const state = this.#deps.nodeDirectory.live(nodeId)?.observations.signedState;
    const publicKey = this.#deps.enrolment.node(nodeId)?.identityPublicKey;
    return state && publicKey ? { ...state, publicKey } : undefined;
  }

  async #request(nodeId: string): Promise<void> {
    const { nodeDirectory, links, enrolment, clock } = this.#deps;
    const nonce = randomUUID();
    const response = await links.request(nodeId, 'state_request', { nonce }).catch(() => null);
    const record = enrolment.node(nodeId);
    const isValid = response && record && isSignedBy(record, response, nonce);
    nodeDirectory.recordSignedState(
      nodeId,
      isValid ? { ...response, verifiedAt: clock.wallNow() } : null,
    );
  }
}

/** Whether the node has signed this statement, about itself and for this request. */
export function isSignedBy(
  node: Pick<NodeRecord, 'id' | 'identityPublicKey'>,
  { statement, signature }: { readonly statement: string; readonly signature: string },
  nonce: string,
): boolean {
  try {
    const bytes = preAuthEncoding(statePayloadType, Buffer.from(statement));
    if (!verify(null, bytes, identityKeyOf(node), Buffer.from(signature, 'base64'))) return false;
    // The cast is safe, because a value of another shape fails the comparison below or throws.
    const claimed = JSON.parse(statement) as StateStatement;
    return claimed.node_id === node.id && claimed.nonce === nonce;
  } catch {
    return false;
  }
}
