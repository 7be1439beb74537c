/** The gateway's routing table and load balancing. */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { GatewayHosts } from '../../../domain/runtimes/gateway-hosts.ts';
import { ProjectRoutes } from '../../../domain/runtimes/project-network.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { gatewayLimits } from '../limits.ts';
import { AccessRule, ExemptPaths } from './access.ts';
import { hostLengthMax } from './custom-certificates.ts';
import { ModelNames } from './model-routing.ts';

/**
 * A replica in the routing table. Only those that may get requests are listed. A service without any
 * keeps its route, so that the gateway can return a specific error.
 */
export const ServiceReplica = Type.Object({
  /** Task ID and attempt number, which distinguish a replica from its replacement. */
  id: Type.String({ minLength: 1, maxLength: 64 }),
  node_id: Type.String({ minLength: 1, maxLength: 64 }),
  /** `host:port` of the gateway on the replica's node, or `relay`. If absent, no other node reaches it. */
  gateway: Type.Optional(Type.String({ maxLength: 262 })),
  /** The port on the loopback addresses of the replica's node. */
  port: Type.Integer({ minimum: 1, maximum: 65_535 }),
  /** Listed although it is not ready yet, because no other replica is. */
  is_starting: Type.Optional(Type.Boolean()),
});
export type ServiceReplica = Static<typeof ServiceReplica>;

export const ServiceRoute = Type.Object({
  /** The first DNS label of the service's host names. */
  name: Type.String({ minLength: 1, maxLength: platformLimits.serviceNameLengthMax }),
  /**
   * A published port, for any protocol. If absent, routing is by host name.
   */
  port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
  /** The protocol of the published port. Absent: TCP. */
  protocol: Type.Optional(Type.Enum(['udp'])),
  /** The only address on which the port is published. Absent: the gateway's address. */
  address: Type.Optional(Type.String({ maxLength: 45 })),
  replicas: Type.Array(ServiceReplica, { maxItems: gatewayLimits.serviceReplicasMax }),
  /** The last replicas of a sleeping service, which their nodes start again if they have no controller. */
  sleeping: Type.Optional(
    Type.Array(ServiceReplica, { maxItems: gatewayLimits.serviceReplicasMax }),
  ),
  /**
   * True if a user stopped the service. The gateway then does not suggest that clients retry soon.
   */
  is_stopped: Type.Optional(Type.Boolean()),
  /** See direct-ports.ts. */
  direct_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
  /** Whether a cookie keeps each client on one replica. */
  is_sticky: Type.Optional(Type.Boolean()),
  /**
   * Present if clients must sign in. Cookies are bound to the id, so a new service of this name gets none.
   */
  auth: Type.Optional(
    Type.Object({
      service_id: Type.String({ maxLength: 64 }),
      rule: AccessRule,
      exempt_paths: Type.Optional(ExemptPaths),
    }),
  ),
  /** Host names that select the service regardless of their first label. */
  domains: Type.Optional(
    Type.Array(Type.String({ maxLength: hostLengthMax }), { maxItems: gatewayLimits.domainsMax }),
  ),
  models: Type.Optional(ModelNames),
  /** True for the route of the model endpoint, which has no replicas of its own. */
  is_model_endpoint: Type.Optional(Type.Boolean()),
});
export type ServiceRoute = Static<typeof ServiceRoute>;

/**
 * A route for workloads that connect to a service with `--link`. External clients of the gateway
 * can never select it.
 */
const LinkRoute = Type.Object({
  name: ServiceRoute.properties.name,
  /**
   * The port number that `--link` specifies. If absent, the route applies to all ports without
   * their own route.
   */
  port: ServiceRoute.properties.port,
  replicas: ServiceRoute.properties.replicas,
  sleeping: ServiceRoute.properties.sleeping,
});
export type LinkRoute = Static<typeof LinkRoute>;

const NodeIds = Type.Array(ServiceReplica.properties.node_id, { maxItems: clusterLimits.nodesMax });

/** The nodes that may open tunnels to the replicas of the node that receives the table. */
const TunnelAccess = Type.Object({
  /** These nodes may reach every replica. */
  gateways: NodeIds,
  replicas: Type.Array(
    Type.Object({
      name: ServiceRoute.properties.name,
      id: ServiceReplica.properties.id,
      /** The nodes whose workloads link to this port. Absent if the port is open to all clients. */
      node_ids: Type.Optional(NodeIds),
    }),
  ),
});
export type TunnelAccess = Static<typeof TunnelAccess>;

export const ServiceRoutes = Type.Object({
  services: Type.Array(ServiceRoute, {
    maxItems: gatewayLimits.servicesMax + gatewayLimits.publishedPortsMax + 1,
  }),
  /**
   * The routes for `--link` connections. A connection that matches none of them uses the service's
   * public route.
   */
  links: Type.Optional(
    Type.Array(LinkRoute, { maxItems: gatewayLimits.servicesMax * taskLimits.portsPerTaskMax }),
  ),
  /** The services that are members of project networks. */
  projects: Type.Optional(ProjectRoutes),
  /**
   * Names of the services whose replicas have not all been reported since the controller started. Their
   * entries may be incomplete; see `mergeRoutes`.
   */
  pending: Type.Optional(Type.Array(Type.String(), { maxItems: gatewayLimits.servicesMax })),
  /** The services that scale to zero. Gateways report their use, and hold clients while they start. */
  idle: Type.Optional(
    Type.Array(Type.Object({ name: ServiceRoute.properties.name, timeout_ms: Type.Integer() }), {
      maxItems: gatewayLimits.servicesMax,
    }),
  ),
  /** The node is untrusted or ephemeral, so its gateway serves only tunnels from trusted nodes. */
  is_tunnel_only: Type.Optional(Type.Boolean()),
  /** Present if the node lacks the gateway role: the services that require sign-in. */
  gateway_only: Type.Optional(
    Type.Array(ServiceRoute.properties.name, { maxItems: gatewayLimits.servicesMax + 1 }),
  ),
  /** If a service publishes a web port: the public names that gateways keep. See `isGatewayHost`. */
  reserved_hosts: Type.Optional(Type.Array(Type.String())),
  /** For the workloads of the node that receives the table. Absent if the node is untrusted. */
  hosts: Type.Optional(GatewayHosts),
  /** The cluster's names in DNS, which those workloads reach without an HTTP proxy. */
  direct_hosts: Type.Optional(Type.Array(Type.String())),
  /** Added for each node that receives the table. Without it, the gateway accepts no tunnel. */
  tunnel_access: Type.Optional(TunnelAccess),
});
export type ServiceRoutes = Static<typeof ServiceRoutes>;

/**
 * Returns the table that a node uses after it has received `next`. Pending services keep their previous
 * replicas, so a restart of the controller interrupts no traffic.
 */
export function mergeRoutes(previous: ServiceRoutes | null, next: ServiceRoutes): ServiceRoutes {
  const pending = new Set(next.pending);
  if (pending.size === 0 || !previous || previous.is_tunnel_only !== next.is_tunnel_only)
    return next;
  const keyOf = ({ name, port = 0, ...more }: { readonly name: string } & Partial<PublishedPort>) =>
    name + publishedPortKey({ port, ...more });
  const keptOf = <Route extends { readonly name: string }>(routes: readonly Route[] = []) =>
    new Map(routes.filter(({ name }) => pending.has(name)).map((route) => [keyOf(route), route]));
  const services = keptOf(previous.services);
  const links = keptOf(previous.links);
  const projects = keptOf(previous.projects);
  const granted = new Set(next.tunnel_access?.replicas.map(({ id }) => id));
  return {
    ...next,
    // Keep only replicas from the previous table. Which routes are public, and their access rules, come
    // from the new one.
    services: next.services.map((route) => ({
      ...route,
      replicas: (services.get(keyOf(route)) ?? route).replicas,
    })),
    links: [...(next.links ?? []).filter((route) => !links.has(keyOf(route))), ...links.values()],
    ...(next.tunnel_access && {
      tunnel_access: {
        ...next.tunnel_access,
        replicas: [
          ...next.tunnel_access.replicas,
          ...(previous.tunnel_access?.replicas ?? []).filter(
            ({ name, id }) => pending.has(name) && !granted.has(id),
          ),
        ],
      },
    }),
    ...(next.projects && {
      projects: next.projects.map((route) => projects.get(keyOf(route)) ?? route),
    }),
  };
}

/** Where gateways listen for a service. */
export type PublishedPort = Pick<ServiceRoute, 'protocol' | 'address'> & { readonly port: number };

/** The routing key of a published port. It cannot collide with a host name. */
export function publishedPortKey({ port, protocol, address }: PublishedPort): string {
  return `:${port}${protocol ? `/${protocol}` : ''}${address ? `@${address}` : ''}`;
}

/** Names a published port in messages, such as `8080` or `53/udp`. */
export function portText({ port, protocol }: PublishedPort): string {
  return protocol ? `${port}/${protocol}` : String(port);
}

/** Returns the id of a replica's port in the routing table. */
export function replicaId(taskId: string, attempt: number, port: number): string {
  return [taskId, attempt, port].join('/');
}

/** Returns the part of a `replicaId` that all ports of one attempt share. */
export function attemptOfReplica(id: string): string {
  return id.split('/', 2).join('/');
}

/** Returns the current port for a route to a local attempt, or undefined if the attempt is not ready. */
export type ServingPort = (
  key: { readonly taskId: string; readonly attempt: number },
  port: number,
  mayBeStarting: boolean,
) => number | undefined;

/**
 * Corrects the entries of a node's own replicas, which the controller cannot update while it is
 * unreachable. The ids stay the same, because other gateways use them to open tunnels.
 */
export function withLocalReplicas(
  routes: ServiceRoutes,
  nodeId: string,
  servingPort: ServingPort,
): ServiceRoutes {
  const serving = ({ replicas }: LinkRoute, lacksReady: boolean) =>
    replicas.flatMap((replica) => {
      if (replica.node_id !== nodeId) return [replica];
      const [taskId = '', attempt] = replica.id.split('/');
      const key = { taskId, attempt: Number(attempt) };
      const port = servingPort(key, replica.port, lacksReady || replica.is_starting === true);
      return port === undefined ? [] : [{ ...replica, port }];
    });
  const correct = <Route extends LinkRoute>(route: Route): Route => {
    const replicas = serving(route, false);
    return { ...route, replicas: replicas.length > 0 ? replicas : serving(route, true) };
  };
  const { services, links } = routes;
  return {
    ...routes,
    services: services.map(correct),
    ...(links && { links: links.map(correct) }),
  };
}

/** A gateway's load-balancing state for one replica. */
export interface ReplicaLoad {
  /** The number of requests and connections in progress through this gateway. */
  readonly outstanding: number;
  /** After a failed connection, other replicas are preferred until this monotonic time. */
  readonly avoidedUntilMs: number;
}

const unused: ReplicaLoad = { outstanding: 0, avoidedUntilMs: 0 };

/**
 * Selects the replica for the next request by least outstanding requests. Replicas that recently
 * failed rank last, and ties go to the local node. Returns undefined if no untried replica is
 * reachable.
 *
 * `turn` increases with every request, so that remaining ties are broken round-robin.
 */
export function chooseReplica(
  replicas: readonly ServiceReplica[],
  context: {
    readonly ownNodeId: string;
    readonly now: number;
    readonly roundRobinIndex: number;
    readonly tried: readonly string[];
    /** The replica of the client's sticky session. It ranks first unless it recently failed. */
    readonly preferredId?: string | undefined;
    readonly replicaLoads: ReadonlyMap<string, ReplicaLoad>;
  },
): ServiceReplica | undefined {
  let best: ServiceReplica | undefined;
  let bestRank = Number.POSITIVE_INFINITY;
  for (let step = 0; step < replicas.length; step++) {
    const replica = replicas[(context.roundRobinIndex + step) % replicas.length];
    if (replica === undefined || context.tried.includes(replica.id)) continue;
    const isLocal = replica.node_id === context.ownNodeId;
    if (!isLocal && replica.gateway === undefined) continue;
    const { outstanding, avoidedUntilMs } = context.replicaLoads.get(replica.id) ?? unused;
    const load = replica.id === context.preferredId ? -1 : outstanding * 2 + (isLocal ? 0 : 1);
    const rank = load + (avoidedUntilMs > context.now ? 1e9 : 0);
    if (rank < bestRank) [best, bestRank] = [replica, rank];
  }
  return best;
}

/** Matches a Host header that is not an IP address, with an optional trailing dot and port. */
const hostPattern =
  /^(?!\d+(?:\.\d+){3}\.?(?::|$))[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?(?:\.[a-z0-9_-]{1,63})*\.?(?::\d{1,5})?$/i;

/**
 * Returns the service name in a host name, which is its first label regardless of the domain.
 * Returns null for an IP address or an invalid host name.
 */
export function serviceOfHost(host: string): string | null {
  if (!hostPattern.test(host)) return null;
  const end = host.search(/[.:]/);
  return (end < 0 ? host : host.slice(0, end)).toLowerCase();
}
