/** API schema and endpoints for the cluster CA and its rotation. */

import type { CaPhase } from '../../../domain/cluster/ca-rotation.ts';
import { nodeStates } from '../../../domain/nodes/liveness.ts';
import { Count, nullable, optional, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

const caPhases: CaPhase[] = ['settled', 'overlap', 'handover'];

/** The cluster CA and the progress of its rotation. */
export const Ca = namedObject('Ca', {
  fingerprint: Type.String({ description: 'SHA-256 of the signing CA certificate (DER), hex' }),
  phase: Type.Enum(caPhases, {
    description:
      'settled: only this CA is trusted; overlap: previous CAs are also trusted; handover: previous CAs are trusted for at most two minutes',
  }),
  since: nullable(Type.String({ description: 'time of the last rotation; null for the first CA' })),
  until: nullable(Type.String({ description: 'when trust in the previous CAs ends' })),
  previous: Type.Array(
    Type.Object({
      fingerprint: Type.String(),
      is_trusted: Type.Boolean(),
      api_keys_valid: Type.Boolean({
        description: 'whether API keys that pin this CA can still connect',
      }),
    }),
  ),
  invalid_api_keys: {
    ...Count,
    description: 'number of API keys and logins that were revoked at the last compromise',
  },
  nodes_total: Count,
  nodes_pending: Type.Array(
    Type.Object({
      id: Type.String(),
      name: Type.String(),
      state: Type.Enum([...nodeStates]),
    }),
    { description: 'nodes that have not yet presented a certificate from the signing CA' },
  ),
  next_steps: Type.Array(Type.String(), { description: 'actions that an administrator must take' }),
});
export type CaView = Wire<typeof Ca>;

export const ca = defineEndpoints('cluster', {
  show: endpoint({
    route: 'GET /ca',
    summary: 'Show the CA and the progress of its rotation',
    role: 'viewer',
    output: refTo(Ca),
  }),
  replace: endpoint({
    route: 'POST /ca',
    summary: 'Rotate the CA',
    description:
      'Running workloads are not interrupted. Existing join codes and join requests are revoked.',
    role: 'admin',
    input: {
      ...optional({
        compromised: Type.Boolean({
          description:
            'the CA key was compromised: disconnected nodes must join again, all API keys, logins, sessions and passwords are revoked, and the recovery key is replaced',
        }),
        overlap_ms: Type.Integer({
          minimum: 1,
          description:
            'how long the current CA stays trusted after the rotation: 1 hour to 90 days; default: 30 days',
        }),
      }),
    },
    output: refTo(Ca),
    audit: ({ compromised = false }) => ({
      action: 'ca.replace',
      subject: 'the certificate authority',
      details: compromised ? 'key compromised' : 'planned',
    }),
  }),
  settle: endpoint({
    route: 'DELETE /ca/previous',
    summary: 'Stop trusting previous CAs',
    role: 'admin',
    output: refTo(Ca),
    audit: () => ({ action: 'ca.settle', subject: 'the certificate authority' }),
  }),
});
