/** Control link messages for the routes, certificates and access log of gateways. */

import { Type } from '../../../lib/schema.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';
import { gatewayLimits } from '../limits.ts';
import { AccessTable } from './access.ts';
import { GatewayReport } from './access-log.ts';
import { CustomCertificates } from './custom-certificates.ts';
import { ServiceRoutes } from './routes.ts';
import { GatewayStatus, PublishedPortFields } from './status.ts';

/** The control link messages for gateways, by message type. */
export const gatewayMessages = defineMessages({
  /** Requests a TLS certificate for a service. The response contains the certificate. */
  certify_service: {
    data: {
      /** The name of an existing service. */
      name: text(platformLimits.serviceNameLengthMax),
      csr_pem: text(16_384),
    },
    response: Type.Object({ certificate_pem: Type.String() }),
  },

  /** The service routing table. Sent when a control link opens and on every change. */
  service_routes: {
    data: ServiceRoutes.properties,
    isResentOnRegister: true,
  },

  /**
   * Custom certificates and their keys, for the gateway. Sent when a control link opens and on
   * every change.
   */
  custom_certificates: {
    data: CustomCertificates.properties,
    isResentOnRegister: true,
  },

  /** The credentials that protected services admit. Sent when a control link opens and on every change. */
  gateway_credentials: {
    data: AccessTable.properties,
    isResentOnRegister: true,
  },

  /** Makes the node connect its gateway to the leader's relay. See `relay.ts`. */
  relay_request: { data: { relay_id: text(64) } },

  /** Reports that a client is using, or waiting for, a service that scales to zero. */
  service_used: { data: { name: text(platformLimits.serviceNameLengthMax) } },

  /** Sent to the controller when a control link opens and on every change. */
  gateway_status: { data: GatewayStatus.properties },

  /** Makes a gateway try these published ports now, if it has failed to open them. */
  retry_ports: {
    data: {
      ports: Type.Array(Type.Object(PublishedPortFields), {
        maxItems: gatewayLimits.publishedPortsMax + gatewayLimits.servicesMax,
      }),
      /** Whether the gateway may take a port that another program has used recently. */
      lifts_guard: Type.Boolean(),
    },
  },

  /** Requests the access log and request counters of a node's gateway. */
  access_log_request: {
    data: {
      /** The number of most recent requests to return. */
      lines: Type.Integer({ minimum: 0, maximum: platformLimits.accessLogEntriesMax }),
      /** Limits the log to one service. */
      service: Type.Optional(text(platformLimits.serviceNameLengthMax)),
    },
    response: GatewayReport,
    isListing: true,
  },
});
