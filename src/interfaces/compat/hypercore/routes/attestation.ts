/** Maps a node's observations and signed state to Hypercore's beacon and proof messages. */

import { createHash } from 'node:crypto';
import type { NodeDetailView } from '../../../../core/nodes/api/nodes.ts';
import type { SignedState, StateStatement } from '../../../../core/scheduler/signed-state.ts';
import { levelOfNumber } from '../../../../domain/runtimes/isolation.ts';

/** Both JSON and protobuf.js take the value of a `bytes` field in base64. */
type Signed = SignedState & { readonly publicKey: string };

const secondsOf = ({ verifiedAt }: Signed) => Math.floor(verifiedAt / 1000);

/** Returns the fields of `NodeStateResponse` that attest to the node's state. */
export function attestationOf(node: NodeDetailView, signed: Signed) {
  const { observed } = node;
  const levels = node.isolation_levels.map(levelOfNumber);
  return {
    beacon: {
      beacon_node_id: node.id,
      node_signature: signed.publicKey,
      timestamp: secondsOf(signed),
      reputation_score: String(observed.reliability),
      node_capabilities: [
        ...(levels.includes('sandbox') || levels.includes('container') ? ['container'] : []),
        ...(levels.includes('microvm') ? ['vm'] : []),
        ...node.tags,
      ],
      latency_ms: observed.latency_ms ?? 0,
      jitter_ms: observed.jitter_ms ?? 0,
      packet_loss: observed.loss_percent ?? 0,
      queue_depth: node.tasks_running,
      price_per_gb: node.price ?? 0,
    },
    state_signature: signed.signature,
    signed_state: signed.statement,
  };
}

/** Returns the `WorkloadProof` for the first of the tasks that the signed state lists, if there is one. */
export function proofOf(taskIds: readonly string[], signed: Signed) {
  // The node controls this JSON, so every field is checked before use.
  const { attempts } = JSON.parse(signed.statement) as Partial<StateStatement>;
  const load: unknown = Array.isArray(attempts)
    ? attempts.find((one: { task_id?: string } | null) => taskIds.includes(one?.task_id))
    : undefined;
  if (typeof load !== 'object' || load === null) return undefined;
  const values = Object.entries(load).filter(([, value]) => typeof value !== 'object');
  return {
    proof_hash: createHash('sha256').update(signed.statement).digest('hex'),
    proof_signature: signed.signature,
    metrics: Object.fromEntries(values.map(([name, value]) => [name, String(value)])),
    proof_timestamp: secondsOf(signed),
  };
}
