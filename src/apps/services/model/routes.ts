/** Builds the routing table that the controller sends to the gateways. */

import type { ActiveTask } from '../../../core/scheduler/active-task.ts';
import { isTrustedFor } from '../../../core/scheduler/placement/trust.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { canRestartLocally } from '../../../core/worker/model/local-restart.ts';
import { type Readiness } from '../../../domain/tasks/outcome.ts';
import { isPrivatePort, linkedPortName, publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { addressText } from '../../../lib/ip-address.ts';
import type { SignIn } from '../../gateway/model/access.ts';
import { modelEndpointName } from '../../gateway/model/model-routing.ts';
import { relayedGateway } from '../../gateway/model/relay.ts';
import {
  type LinkRoute,
  replicaId,
  type ServiceReplica,
  type ServiceRoute,
  type ServiceRoutes,
} from '../../gateway/model/routes.ts';
import { serviceLimits } from '../limits.ts';
import { projectRoutesOf, replicaEquivalents } from './project-routes.ts';
import { isRoutedPort, routedPortsOf, servedDirectPort } from './published-ports.ts';
import { gatewaySettingsOf, lacksIsolation, type ServiceRecord } from './service.ts';

/** Everything on which the routing table depends. */
export interface RoutingState {
  readonly services: readonly ServiceRecord[];
  readonly tasks: Pick<DispatcherView, 'tasksInGroup' | 'node'>;
  /** The address at which other nodes reach this node, or undefined if it is unknown. */
  addressOf(nodeId: string): string | undefined;
  /** Whether nodes have yet to report the service's replicas. Gateways then keep its previous routes. */
  awaitsReports(serviceId: string): boolean;
  /** Whether only the controller may start a replica, because another node could take over its data. */
  isFenced?(service: ServiceRecord): boolean;
}

/** What a route needs to know about a replica. */
interface RoutedTask {
  readonly record: Pick<
    ActiveTask['record'],
    'id' | 'attempt' | 'nodeId' | 'cancelReason' | 'spec'
  >;
  readonly readiness: Pick<Readiness, 'ports' | 'serves_while_starting'> | null;
}

const sleepVersionOf = (service: ServiceRecord) =>
  `${service.generation} ${lacksIsolation(service, service.spec)}`;

/** Records the replicas of a service that goes to sleep, if their nodes could restart them. */
export function withSleepers(service: ServiceRecord, tasks: RoutingState['tasks']): ServiceRecord {
  const replicas = tasks.tasksInGroup(service.id).flatMap(({ record, readiness }) => {
    const { id, attempt, nodeId, spec, cancelReason } = record;
    const isKept = readiness && cancelReason === null && canRestartLocally(spec);
    return isKept ? { id, attempt, nodeId, ports: readiness.ports } : [];
  });
  return { ...service, sleepers: { version: sleepVersionOf(service), replicas } };
}

/** The replicas that their nodes may start again without the controller. */
function sleepersOf(state: RoutingState, service: ServiceRecord): readonly RoutedTask[] {
  const { isAsleep, sleepers, spec } = service;
  if (!isAsleep || sleepers?.version !== sleepVersionOf(service) || state.isFenced?.(service))
    return [];
  return sleepers.replicas
    .filter(({ nodeId }) => state.tasks.node(nodeId)?.isUntrusted === false)
    .map(({ ports, ...task }) => ({
      record: { ...task, spec, cancelReason: null },
      readiness: { ports },
    }));
}

/** The number of replicas that still fit in the table, which must fit in one message. */
interface Budget {
  left: number;
}

/** Lists at most `serviceLimits.routedReplicasMax` replicas. The oldest services are served first. */
export function buildRoutes(state: RoutingState): ServiceRoutes {
  const { services: all, tasks } = state;
  const services = all.filter(({ spec }) => spec.ports !== undefined);
  const pending = all
    .filter(
      ({ id, spec }) =>
        (spec.ports ?? spec.project_network) !== undefined && state.awaitsReports(id),
    )
    .map(({ name }) => name);
  const projects = projectRoutesOf(all, tasks, (nodeId) => gatewayOf(state, nodeId));
  const settings = services.flatMap(({ gateway }) => gateway ?? []);
  const budget = {
    left: serviceLimits.routedReplicasMax - replicaEquivalents([...projects, ...settings]),
  };
  const entries = services.map((service) => {
    const sleepers = sleepersOf(state, service);
    if (sleepers.length === 0)
      return entriesOf(state, service, routableReplicas(state, service), budget);
    const asleep = entriesOf(state, service, sleepers, budget);
    return { routes: asleep.routes.map(asSleeping), links: asleep.links.map(asSleeping) };
  });
  const routes = entries.flatMap((one) => one.routes);
  if (hasModels(all))
    routes.push({ name: modelEndpointName, replicas: [], is_model_endpoint: true });
  const links = entries.flatMap((one) => one.links);
  const idle = services.flatMap((service) => {
    const { idle_ms: idleMs } = gatewaySettingsOf(service);
    return idleMs === null || isSwitchedOff(service)
      ? []
      : { name: service.name, timeout_ms: idleMs };
  });
  return {
    services: routes,
    ...(links.length > 0 && { links }),
    ...(projects.length > 0 && { projects }),
    ...(pending.length > 0 && { pending }),
    ...(idle.length > 0 && { idle }),
  };
}

/** Node ids by service name. */
export type ReplicaNodes = ReadonlyMap<string, ReadonlySet<string>>;

/**
 * The nodes on which each service with a port is placed. A service without replicas keeps its last nodes,
 * so that they hold its ports and its waiting clients while it restarts or sleeps.
 */
export function replicaNodesOf(
  { services, tasks }: Pick<RoutingState, 'services' | 'tasks'>,
  previous: ReplicaNodes,
): ReplicaNodes {
  const nodesOf = ({ id, name, sleepers }: ServiceRecord) => {
    const placed = tasks.tasksInGroup(id).flatMap(({ record }) => record.nodeId ?? []);
    if (placed.length > 0) return new Set(placed);
    return previous.get(name) ?? new Set(sleepers?.replicas.flatMap(({ nodeId }) => nodeId ?? []));
  };
  const routed = services.filter(({ spec }) => spec.ports !== undefined);
  return new Map(routed.map((service) => [service.name, nodesOf(service)]));
}

/** Whether gateways serve the model endpoint. */
export function hasModels(services: readonly ServiceRecord[]): boolean {
  return services.some((service) => gatewaySettingsOf(service).models.length > 0);
}

function isSwitchedOff({ isStopped, replicas }: ServiceRecord): boolean {
  return isStopped || replicas === 0;
}

function protectionOf(id: string, { exempt_paths: paths, ...rule }: SignIn) {
  return { service_id: id, rule, ...(paths && { exempt_paths: paths }) };
}

function asSleeping<Route extends LinkRoute>(route: Route): Route {
  return { ...route, replicas: [], sleeping: route.replicas };
}

function entriesOf(
  state: RoutingState,
  service: ServiceRecord,
  serving: readonly RoutedTask[],
  budget: Budget,
) {
  const { id, name, spec } = service;
  const routes: ServiceRoute[] = [];
  const links: LinkRoute[] = [];
  const { sticky, auth, domains, models } = gatewaySettingsOf(service);
  // Look up the port name in each replica's own spec. During a rolling update, that spec can
  // differ from the current spec of the service.
  const replicasAt = (portOf: (replica: TaskSpec) => string | undefined) => {
    const replicas = serving
      .slice(0, budget.left)
      .flatMap((task) => replicaRoute(state, task, portOf(task.record.spec)));
    budget.left -= replicas.length;
    return replicas;
  };
  const stopped = isSwitchedOff(service) && { is_stopped: true };
  if (publicPortNames(spec).length > 0) {
    const replicas = replicasAt((replica) => gatewayPortName(spec, replica));
    const directPort = servedDirectPort(service, Boolean(auth));
    routes.push({
      name,
      replicas,
      ...(directPort && { direct_port: directPort }),
      ...stopped,
      ...(sticky && { is_sticky: true }),
      ...(auth && { auth: protectionOf(id, auth) }),
      ...(domains.length > 0 && { domains }),
      ...(models.length > 0 && { models }),
    });
  }
  for (const { name: portName, ...published } of routedPortsOf(service, state.services)) {
    // Do not publish a port that would bypass the sign-in. An automatic rollback can restore such a
    // port.
    if (auth && isRoutedPort(spec, portName)) continue;
    const replicas = replicasAt((it) =>
      isPrivatePort(it, portName) ||
      (it.ports?.[portName]?.protocol ?? 'tcp') !== (published.protocol ?? 'tcp')
        ? undefined
        : portName,
    );
    routes.push({ name, ...published, replicas, ...stopped });
  }
  const specs = [spec, ...serving.map(({ record }) => record.spec)];
  if (
    specs.some(({ ports = {} }) =>
      Object.values(ports).some((port) => port.private || port.publish_address),
    )
  ) {
    links.push({ name, replicas: replicasAt(linkedPortName) });
  }
  for (const { number: port, protocol } of Object.values(spec.ports ?? {}).slice(1)) {
    if (port === undefined || protocol === 'udp' || serving.length === 0 || budget.left === 0)
      continue;
    // This extra route takes space too, so count it as one replica.
    budget.left -= 1;
    links.push({ name, port, replicas: replicasAt((it) => linkedPortName(it, port)) });
  }
  return { routes, links };
}

/**
 * Returns the replicas that should receive requests. Unreachable replicas are the last resort,
 * because gateways may reach a node that the controller cannot. Without any ready replica, starting
 * containers get requests, unless the service scales to zero: its clients are held until a replica is ready.
 */
function routableReplicas(
  { tasks }: RoutingState,
  service: ServiceRecord,
): readonly Readonly<ActiveTask>[] {
  const running = tasks.tasksInGroup(service.id).filter(({ record }) => record.state === 'running');
  const ready = running.filter(({ isServing }) => isServing);
  const starting = running.filter(({ readiness }) => readiness?.serves_while_starting);
  const hasReady = ready.some(({ record }) => record.cancelReason === null);
  const serving =
    hasReady || gatewaySettingsOf(service).idle_ms !== null ? ready : [...ready, ...starting];
  const reachable = serving.filter(({ isUnreachable }) => !isUnreachable);
  return reachable.length > 0 ? reachable : serving;
}

/**
 * Returns the replica's port to which the gateway sends requests. This is its first port that is
 * private neither in the replica's own spec nor in the service's current spec.
 */
function gatewayPortName(service: TaskSpec, replica: TaskSpec): string | undefined {
  const hidden = Object.values(service.ports ?? {}).flatMap((port) =>
    port.private ? (port.number ?? []) : [],
  );
  return publicPortNames(replica).find(
    (name) => !isPrivatePort(service, name) && !hidden.includes(replica.ports?.[name]?.number ?? 0),
  );
}

/**
 * Returns the replica's routing table entry as a list of one, or an empty list if the replica has
 * no such port or is stopping.
 */
function replicaRoute(
  state: RoutingState,
  task: RoutedTask,
  portName: string | undefined,
): ServiceReplica[] {
  const { id, attempt, nodeId, cancelReason } = task.record;
  const port = portName === undefined ? undefined : task.readiness?.ports[portName];
  if (port === undefined || nodeId === null || cancelReason !== null) return [];
  if (!isTrustedFor(state.tasks.node(nodeId) ?? {}, task.record.spec)) return [];
  const gateway = gatewayOf(state, nodeId);
  const starting = task.readiness?.serves_while_starting && { is_starting: true };
  return [{ id: replicaId(id, attempt, port), node_id: nodeId, port, ...gateway, ...starting }];
}

export function gatewayOf(
  state: Pick<RoutingState, 'addressOf' | 'tasks'>,
  nodeId: string,
): { readonly gateway?: string } {
  const host = state.addressOf(nodeId);
  const gatewayPort = state.tasks.node(nodeId)?.registration?.gateway_port;
  if (gatewayPort !== undefined && state.tasks.node(nodeId)?.isOutbound)
    return { gateway: relayedGateway };
  const isReached = host !== undefined && gatewayPort !== undefined;
  return isReached ? { gateway: addressText({ host, port: gatewayPort }) } : {};
}
