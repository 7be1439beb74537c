import { Count, nullable, optional, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { nodeStates } from '../nodes/model/liveness.ts';
import type { CaPhase } from './model/ca-rotation.ts';

const caPhases: CaPhase[] = ['settled', 'overlap', 'handover'];

/** The certificate authority of a cluster, and how it stands with replacing it. */
export const Ca = namedObject('Ca', {
  fingerprint: Type.String({ description: 'SHA-256 of the certificate (DER) that signs, hex' }),
  phase: Type.Enum(caPhases, {
    description:
      'settled: it alone is trusted; overlap: those before it, too; handover: for two minutes',
  }),
  since: nullable(Type.String({ description: 'when it replaced another; null: it is the first' })),
  until: nullable(Type.String({ description: 'when those before cease to be trusted' })),
  former: Type.Array(
    Type.Object({
      fingerprint: Type.String(),
      is_trusted: Type.Boolean(),
      keys_work: Type.Boolean({ description: 'API keys that name it still find their cluster' }),
    }),
  ),
  keys_void: { ...Count, description: 'API keys that were made for a CA whose key was stolen' },
  nodes_total: Count,
  nodes_behind: Type.Array(
    Type.Object({
      id: Type.String(),
      name: Type.String(),
      state: Type.Enum([...nodeStates]),
    }),
    { description: 'nodes that have not shown a certificate of the CA that signs' },
  ),
  todo: Type.Array(Type.String(), { description: 'what people have to do' }),
});
export type CaView = Wire<typeof Ca>;

export const ca = defineEndpoints('cluster', {
  show: endpoint({
    route: 'GET /ca',
    summary: 'The certificate authority, and which nodes have moved to it',
    role: 'viewer',
    output: refTo(Ca),
  }),
  replace: endpoint({
    route: 'POST /ca',
    summary: 'Replace the certificate authority',
    description: 'Nothing that runs is stopped. Join codes and join requests of before end.',
    role: 'admin',
    input: {
      ...optional({
        compromised: Type.Boolean({
          description:
            'the key was stolen: nodes that are not connected now have to join again, and API keys of before stop working',
        }),
        overlap_ms: Type.Integer({
          minimum: 1,
          description:
            'how long the CA of now stays trusted beside the new one: an hour to 90 days; default: 30 days',
        }),
      }),
    },
    output: refTo(Ca),
    audit: ({ compromised = false }) => ({
      action: 'ca.replace',
      subject: 'the certificate authority',
      details: compromised ? 'its key was stolen' : 'planned',
    }),
  }),
  settle: endpoint({
    route: 'DELETE /ca/former',
    summary: 'Trust the certificate authorities of before no longer',
    role: 'admin',
    output: refTo(Ca),
    audit: () => ({ action: 'ca.settle', subject: 'the certificate authority' }),
  }),
});
