/** Derives the routes through which nodes wake sleeping services while they have no controller. */
import type { LinkRoute, ServiceReplica, ServiceRoutes } from './routes.ts';

/** A restart or failover of the controller takes less time than this, so its clients keep waiting. */
export const controllerAbsentMs = 10_000;

function mapRoutes(
  routes: ServiceRoutes,
  change: <Route extends LinkRoute>(route: Route) => Route,
): ServiceRoutes {
  const { services, links } = routes;
  return { ...routes, services: services.map(change), ...(links && { links: links.map(change) }) };
}

/** The sleeping replicas of every service that scales to zero. */
export function sleepersOf({ services, links = [], idle = [] }: ServiceRoutes) {
  const routes = Map.groupBy([...services, ...links], ({ name }) => name);
  return new Map(
    idle.map(({ name }) => [name, routes.get(name)?.flatMap((it) => it.sleeping ?? []) ?? []]),
  );
}

/** The table while the controller wakes services. */
export function withoutSleepers(routes: ServiceRoutes): ServiceRoutes {
  return mapRoutes(routes, (route) => (route.sleeping ? { ...route, sleeping: [] } : route));
}

/** Routes requests to the selected sleeping replicas. */
export function withWoken(
  routes: ServiceRoutes,
  isWoken: (replica: ServiceReplica) => boolean,
): ServiceRoutes {
  return mapRoutes(routes, (route) =>
    route.sleeping
      ? { ...route, replicas: [...route.replicas, ...route.sleeping.filter(isWoken)] }
      : route,
  );
}

/** The table without a controller. It holds no client for a service that no node can wake. */
export function withoutController(routes: ServiceRoutes, nodeId: string): ServiceRoutes {
  const sleepers = sleepersOf(routes);
  const idle = routes.idle?.filter(({ name }) => sleepers.get(name)?.length);
  return { ...withWoken(routes, (it) => it.node_id === nodeId), ...(idle && { idle }) };
}
