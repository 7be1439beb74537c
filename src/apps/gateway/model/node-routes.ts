/** Derives the part of the cluster's routing table that one node serves. */
import { isLoopback } from '../../../lib/ip-address.ts';
import type { LinkRoute, ServiceReplica, ServiceRoute, ServiceRoutes } from './routes.ts';

/** A trusted node that receives a table. */
export interface ServingNode {
  readonly id: string;
  /** Whether a replica of the service is placed on the node. The replica need not be ready. */
  runs(service: string): boolean;
}

/** Whether the route is a port that is published on a loopback address. */
export function isLoopbackRoute({ address }: ServiceRoute): boolean {
  return address !== undefined && isLoopback(address);
}

/** The table for a node with the gateway role: everything but the loopback ports of other nodes. */
export function gatewayRoutes(routes: ServiceRoutes, node: ServingNode): ServiceRoutes {
  const services = routes.services.flatMap((route) =>
    isLoopbackRoute(route) ? localPart(route, node) : route,
  );
  return { ...routes, services };
}

/**
 * The table for a trusted node without the gateway role. The node may be on any network, so it serves only
 * its own replicas, and ports that are published on its address. Its workloads can link to every service.
 */
export function workerRoutes(routes: ServiceRoutes, node: ServingNode): ServiceRoutes {
  const services = routes.services.flatMap((route) => {
    if (requiresSignIn(route)) return [];
    return route.address === undefined || isLoopbackRoute(route) ? localPart(route, node) : route;
  });
  const gatewayOnly = routes.services.filter(requiresSignIn).map(({ name }) => name);
  return { ...routes, services, links: allLinkRoutes(routes), gateway_only: gatewayOnly };
}

/** The table for an untrusted node: no public routes, and only the replicas that run on that node. */
export function tunnelRoutes(
  { services, links = [], pending }: ServiceRoutes,
  nodeId: string,
): ServiceRoutes {
  const local = [...services, ...links].flatMap(({ name, replicas }) =>
    replicas.filter((replica) => replica.node_id === nodeId).map((replica) => ({ name, replica })),
  );
  const routes = [...Map.groupBy(local, ({ name }) => name)].flatMap(([name, entries]) =>
    // Create one route per port, so that no route exceeds the limit on replicas.
    [...Map.groupBy(entries, ({ replica }) => replica.port)].map(([port, same]) => ({
      name,
      port,
      replicas: [...new Map(same.map(({ replica }) => [replica.id, replica])).values()],
    })),
  );
  return { services: [], links: routes, ...(pending && { pending }), is_tunnel_only: true };
}

function requiresSignIn(route: ServiceRoute): boolean {
  return route.auth !== undefined || route.is_model_endpoint === true;
}

function localPart(route: ServiceRoute, node: ServingNode): ServiceRoute[] {
  if (!node.runs(route.name)) return [];
  const isLocal = (replica: ServiceReplica) => replica.node_id === node.id;
  const sleeping = route.sleeping?.filter(isLocal);
  return [{ ...route, replicas: route.replicas.filter(isLocal), ...(sleeping && { sleeping }) }];
}

/** The link routes, with one added for each service whose links would use its public route. */
function allLinkRoutes({ services, links = [] }: ServiceRoutes): LinkRoute[] {
  const covered = new Set(links.flatMap(({ name, port }) => (port === undefined ? name : [])));
  const added = services
    .filter((it) => it.port === undefined && !it.is_model_endpoint && !covered.has(it.name))
    .map(({ name, replicas, sleeping }) => ({ name, replicas, ...(sleeping && { sleeping }) }));
  return [...links, ...added];
}
