/** Control link messages for node certificates. */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { Type } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

/** The messages by type. */
export const pkiMessages = defineMessages({
  /** Requests a new node certificate, which the `ack` contains. */
  renew: {
    data: {
      csr_pem: text(16_384),
      /**
       * Base64 signature of the `renewalStatement` for this request, made with the node's identity key.
       */
      signature: Type.String({ pattern: '^[A-Za-z0-9+/]{86}==$' }),
      /**
       * Current addresses of the node's API server. Those that can be verified go into the certificate.
       */
      addresses: Type.Optional(Type.Array(text(64), { maxItems: clusterLimits.nodeAddressesMax })),
      https_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
    },
    response: Type.Object({ certificate_pem: Type.String() }),
  },
});
