/**
 * Decides which nodes may open a tunnel to a replica. A tunnel carries raw bytes, so its initiator can
 * assert any user to a service with `--auth`.
 */
import { isLoopbackRoute } from './node-routes.ts';
import type { ServiceRoutes, TunnelAccess } from './routes.ts';
import { withWoken } from './sleeping.ts';

/** A `--link` of a workload that is placed on a node. */
export interface PlacedLink {
  readonly nodeId: string;
  readonly service: string;
  readonly port: number;
}

/** Lists the nodes that may reach each replica on `nodeId`, apart from the gateways. */
export function replicaAccessOn(
  nodeId: string,
  table: ServiceRoutes,
  placedLinks: readonly PlacedLink[],
): TunnelAccess['replicas'] {
  const routes = table.idle ? withWoken(table, () => true) : table;
  const local = [...routes.services, ...(routes.links ?? [])].flatMap(({ name, replicas }) =>
    replicas.flatMap(({ id, node_id: host }) => (host === nodeId ? [[id, name] as const] : [])),
  );
  if (local.length === 0) return [];
  const open = new Set(
    routes.services
      .filter((route) => !route.auth && !isLoopbackRoute(route))
      .flatMap(({ replicas }) => replicas.map(({ id }) => id)),
  );
  return [...new Map(local)].map(([id, name]) => {
    if (open.has(id)) return { name, id };
    const links = placedLinks.filter(
      (link) => link.service === name && linkedReplicas(routes, link).some((one) => one.id === id),
    );
    return { name, id, node_ids: [...new Set(links.map((link) => link.nodeId))] };
  });
}

/** The replicas among which the linking node's load balancer chooses. */
function linkedReplicas({ services, links = [] }: ServiceRoutes, { service, port }: PlacedLink) {
  const route =
    links.find((one) => one.name === service && one.port === port) ??
    [...links, ...services].find((one) => one.name === service && one.port === undefined);
  return route?.replicas ?? [];
}

/**
 * Whether a trusted node may open a tunnel. Returns undefined if the table does not list the target.
 * @param target The id of a local replica, or the name of a project.
 */
export function mayReach(
  { tunnel_access: access, projects = [] }: ServiceRoutes,
  peerId: string,
  target: string,
): boolean | undefined {
  if (access === undefined) return false;
  if (access.gateways.includes(peerId)) return true;
  const replica = access.replicas.find(({ id }) => id === target);
  if (replica !== undefined) return replica.node_ids?.includes(peerId) ?? true;
  const services = projects.filter(({ project }) => project === target);
  if (services.length === 0) return undefined;
  return services.some(({ members }) => members.some(({ node_id: id }) => id === peerId));
}
