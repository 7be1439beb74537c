/** What a gateway has observed about its published ports, and about the replicas on its node. */

import { Listeners } from '../../../domain/tasks/listeners.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { gatewayLimits } from '../limits.ts';
import { ServiceReplica, ServiceRoute } from './routes.ts';

const Port = Type.Integer({ minimum: 1, maximum: 65_535 });

export const PublishedPortFields = {
  port: Port,
  protocol: ServiceRoute.properties.protocol,
  address: ServiceRoute.properties.address,
};

/**
 * Why a gateway does not listen on a published port. `recently_used` is the guard against taking the port of
 * a program that is only restarting.
 */
const portFailures = ['in_use', 'recently_used', 'reserved', 'needs_root', 'error'] as const;
export type PortFailure = (typeof portFailures)[number];

const PortStatus = Type.Object({
  ...PublishedPortFields,
  /** `elsewhere`: the port is published on an address that this node does not serve. */
  state: Type.Enum(['opening', 'open', 'elsewhere', ...portFailures]),
  /** With the state `error`: the message of the system. */
  error: Type.Optional(Type.String({ maxLength: 200 })),
});
export type PortStatus = Static<typeof PortStatus>;

export const isPortFailure = (state: PortStatus['state']): state is PortFailure =>
  portFailures.some((failure) => failure === state);

/** A port of a local replica that has refused a client's connection, and has accepted none since. */
const Refusal = Type.Object({
  replica_id: ServiceReplica.properties.id,
  /** The TCP sockets on which the replica does listen. Absent on the host network. */
  listening: Type.Optional(Listeners),
});
export type Refusal = Static<typeof Refusal>;

export const GatewayStatus = Type.Object({
  /** Includes the direct ports. */
  ports: Type.Array(PortStatus, {
    maxItems: gatewayLimits.publishedPortsMax + gatewayLimits.servicesMax,
  }),
  refusals: Type.Array(Refusal, { maxItems: gatewayLimits.reportedRefusalsMax }),
});
export type GatewayStatus = Static<typeof GatewayStatus>;

/** The status of a node that runs no gateway. */
export const emptyStatus: GatewayStatus = { ports: [], refusals: [] };
