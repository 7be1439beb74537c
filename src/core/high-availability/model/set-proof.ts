/** The format in which a controller sends its controller set, with a signature of the CA key. */

import type { ControllerSet } from '../../../domain/cluster/controller-set.ts';
import { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { Type, type Wire } from '../../../lib/schema.ts';

const Version = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

export const ProvedSet = Type.Object({
  generation: Version,
  revision: Version,
  controllers: Type.Array(ControllerAddress, { minItems: 1, maxItems: 64 }),
  /** Signatures of `setStatement` in base64, one for each CA key that the controller has. */
  signatures: Type.Array(Type.String({ maxLength: 256 }), { maxItems: 4 }),
  /** The cross-certificates from previous CAs, newest first, for nodes that missed a rotation. */
  links: Type.Array(Type.String({ maxLength: 8192 }), { maxItems: clusterLimits.formerCasMax }),
});
export type ProvedSet = Wire<typeof ProvedSet>;

/** The signed text. Its prefix keeps it apart from the certificates that the same key signs. */
export function setStatement(clusterId: string, set: ControllerSet): string {
  const { generation, revision, controllers } = set;
  return `muster controller set v1\n${JSON.stringify([clusterId, generation, revision, controllers])}`;
}
