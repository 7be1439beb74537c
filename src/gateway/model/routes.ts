import { limits } from '../../lib/limits.ts';
import { type Static, Type } from '../../lib/schema.ts';

/**
 * Where the services of the cluster are reached now: told to every node, whose gateway goes by it. Only
 * replicas that are ready stand in it, so that one without replicas answers with a clear word.
 */
export const ServiceReplica = Type.Object({
  /** Task and attempt: tells a replica from the one that took its place. */
  id: Type.String({ minLength: 1, maxLength: 64 }),
  node_id: Type.String({ minLength: 1, maxLength: 64 }),
  /** `host:port` of the gateway of its node; absent: no other node gets there. */
  gateway: Type.Optional(Type.String({ maxLength: 262 })),
  /** On the loopback addresses of its node. */
  port: Type.Integer({ minimum: 1, maximum: 65_535 }),
});
export type ServiceReplica = Static<typeof ServiceReplica>;

export const ServiceRoute = Type.Object({
  /** A DNS label: the first one of the host names under which it is opened. */
  name: Type.String({ minLength: 1, maxLength: limits.serviceNameLengthMax }),
  /** A port of every gateway that leads there, whatever is spoken; absent: its host names do. */
  port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
  replicas: Type.Array(ServiceReplica, { maxItems: limits.serviceReplicasMax }),
  /** Somebody has stopped it: visitors are not told to come again soon. */
  is_stopped: Type.Optional(Type.Boolean()),
});
export type ServiceRoute = Static<typeof ServiceRoute>;

/** A route that only links use. Clients of the gateway can never select it. */
const LinkRoute = Type.Object({
  name: ServiceRoute.properties.name,
  /** The port number in the link. If absent, the route applies to every other number. */
  port: ServiceRoute.properties.port,
  replicas: ServiceRoute.properties.replicas,
});
export type LinkRoute = Static<typeof LinkRoute>;

export const ServiceRoutes = Type.Object({
  services: Type.Array(ServiceRoute, {
    maxItems: limits.servicesMax + limits.publishedPortsMax,
  }),
  /**
   * A link that matches none of these uses the service's public route. This is a separate list so
   * that an older gateway ignores private ports instead of serving them.
   */
  links: Type.Optional(
    Type.Array(LinkRoute, { maxItems: limits.servicesMax * limits.portsPerTaskMax }),
  ),
});
export type ServiceRoutes = Static<typeof ServiceRoutes>;

/** What a gateway knows of a replica besides its route. */
export interface ReplicaUse {
  /** Requests and connections under way through this gateway. */
  readonly outstanding: number;
  /** Monotonic ms until which others are asked first: it could not be reached. */
  readonly avoidedUntilMs: number;
}

const unused: ReplicaUse = { outstanding: 0, avoidedUntilMs: 0 };

/**
 * The replica for the next request: one that could be reached, with the fewest requests under way; among
 * equals one on this node, which is nearest. Undefined: all have been tried.
 *
 * @param turn grows with every request, so that equals take turns
 */
export function chooseReplica(
  replicas: readonly ServiceReplica[],
  about: {
    readonly ownNodeId: string;
    readonly now: number;
    readonly turn: number;
    readonly tried: readonly string[];
    readonly uses: ReadonlyMap<string, ReplicaUse>;
  },
): ServiceReplica | undefined {
  let best: ServiceReplica | undefined;
  let bestRank = Number.POSITIVE_INFINITY;
  for (let step = 0; step < replicas.length; step++) {
    const replica = replicas[(about.turn + step) % replicas.length];
    if (replica === undefined || about.tried.includes(replica.id)) continue;
    const isOwn = replica.node_id === about.ownNodeId;
    if (!isOwn && replica.gateway === undefined) continue;
    const { outstanding, avoidedUntilMs } = about.uses.get(replica.id) ?? unused;
    const rank = outstanding * 2 + (isOwn ? 0 : 1) + (avoidedUntilMs > about.now ? 1e9 : 0);
    if (rank < bestRank) [best, bestRank] = [replica, rank];
  }
  return best;
}

/** A host as requests name it: no address, perhaps with a dot at the end and a port. */
const hostPattern =
  /^(?!\d+(?:\.\d+){3}\.?(?::|$))[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?(?:\.[a-z0-9_-]{1,63})*\.?(?::\d{1,5})?$/i;

/**
 * The service that a host name stands for: its first label, whatever domain the network has. Null: it is an
 * address, or no host name.
 */
export function serviceOfHost(host: string): string | null {
  if (!hostPattern.test(host)) return null;
  const end = host.search(/[.:]/);
  return (end < 0 ? host : host.slice(0, end)).toLowerCase();
}
