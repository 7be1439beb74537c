/** The API views of services. */

import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { allows } from '../../../domain/changes/allow.ts';
import { withoutValues } from '../../../domain/changes/field-diff.ts';
import { type ChangePlan, planChange } from '../../../domain/changes/plan.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { NamedService } from '../../gateway/controller/hosts.ts';
import { modelEndpointName } from '../../gateway/model/model-routing.ts';
import { portText } from '../../gateway/model/routes.ts';
import type { HistoryView, ServiceView } from '../api.ts';
import { comparedServices, type HistoryEntry, serviceLosses } from '../model/changes.ts';
import { publishedPortTexts } from '../model/publish-option.ts';
import { firewallWarnings, publishedPortsOf, servedDirectPort } from '../model/published-ports.ts';
import { desiredReplicaCount, isExposed, type Replica, replicasOf } from '../model/replicas.ts';
import { gatewaySettingsOf, type ServiceRecord, stateOf } from '../model/service.ts';
import type { ServiceOperationsDeps } from './operations-deps.ts';
import { serviceSummary } from './summary.ts';
import type { DeployRequest } from './validation.ts';

/** Combines stored services with the state of their replicas and gateways. */
export class ServiceViews {
  readonly #deps: ServiceOperationsDeps;

  constructor(deps: ServiceOperationsDeps) {
    this.#deps = deps;
  }

  view(service: ServiceRecord): ServiceView {
    const { dispatcher } = this.#deps.queue;
    const { failure, spec } = service;
    const replicas = desiredReplicaCount(service, dispatcher);
    const { hosts, acme } = this.#deps;
    const settings = gatewaySettingsOf(service);
    const named = publicPortNames(spec).length > 0 ? { name: service.name, ...settings } : null;
    const problems = named
      ? hosts.publicNames(named).flatMap((it) => acme.problemOf(it) ?? [])
      : [];
    const states = this.#replicaStates(service);
    const isIsolating = states.some((one) => !one.isUnreachable && isExposed(service, one));
    const status = stateOf({ ...service, replicas }, states, isIsolating);
    const isPending = status.state === 'starting' || status.state === 'updating';
    const wait = isPending
      ? this.#deps.services.waitReason(service, dispatcher, this.#now())
      : null;
    return {
      name: service.name,
      ...status,
      reason:
        this.#deps.holdOn(service.name) ?? wait?.reason ?? status.reason ?? problems[0] ?? null,
      ...(service.isStopped &&
        service.outdatedGeneration === service.generation && {
          reason:
            'it changed after the restored backup; check where its volumes are, and deploy it again',
        }),
      ...(wait?.isBlocked && { reason_code: 'dependency_blocked' as const }),
      replicas,
      each_node: service.isEach ?? false,
      ...settings,
      url: named && hosts.urlOf(named),
      ...this.#addressesOf(service, named, settings.auth !== null),
      ...(settings.models.length > 0 && {
        models_url: `${hosts.expectedUrlOf({ name: modelEndpointName, domains: [] })}/v1`,
      }),
      published_ports: publishedPortTexts(spec.ports),
      private_ports: Object.entries(spec.ports ?? {}).flatMap(([name, port]) =>
        port.private ? String(port.number ?? name) : [],
      ),
      ...usageOf(dispatcher, service),
      version: service.generation,
      owner: service.owner,
      project: service.project?.name ?? null,
      ...(service.member?.containerName && { container_name: service.member.containerName }),
      image: spec.image ?? null,
      command: spec.command,
      created_at: isoTime(service.createdAt),
      failure: failure && {
        version: failure.generation,
        reason: failure.reason,
        at: isoTime(failure.at),
        task_id: failure.taskId ?? null,
      },
    };
  }

  #addressesOf(
    service: ServiceRecord,
    named: NamedService | null,
    hasSignIn: boolean,
  ): Pick<ServiceView, 'address' | 'hosts_entry'> {
    const { hosts, services } = this.#deps;
    // The record of a new service gets its port only in the store.
    const direct = servedDirectPort({ ...services.find(service.name), ...service }, hasSignIn);
    const published = publishedPortsOf(service.spec).find(({ protocol }) => protocol !== 'udp');
    const authority = direct
      ? hosts.authorityAt(direct)
      : published && hosts.authorityAt(published.port, published.address);
    const entry = hasSignIn && named && hosts.hostsEntryOf(named);
    return {
      ...(authority && { address: direct ? `http://${authority}` : authority }),
      ...(entry && { hosts_entry: entry }),
    };
  }

  /**
   * Builds service views. If a gateway could not bind a published port, that becomes the view's
   * `reason`, because clients cannot reach the service there even if it is healthy.
   */
  async viewsWithPorts(services: readonly ServiceRecord[]): Promise<ServiceView[]> {
    const isPublished = services.some(({ spec }) => publishedPortsOf(spec).length > 0);
    const taken = isPublished ? await this.#deps.gateways.takenPorts() : new Map<string, string>();
    return services.map((service) => {
      const view = this.view(service);
      const [problem = null] = publishedPortsOf(service.spec).flatMap(
        (port) => taken.get(portText(port)) ?? [],
      );
      // For a running service, a port conflict takes precedence over other reasons, such as a pending
      // certificate.
      const isFirst = problem !== null && view.state === 'running';
      return { ...view, reason: isFirst ? problem : (view.reason ?? problem) };
    });
  }

  /** Builds the views of services, each with its replicas. */
  async detailedViews(
    caller: AuthenticatedCaller,
    services: readonly ServiceRecord[],
  ): Promise<ServiceView[]> {
    const views = await this.viewsWithPorts(services);
    return services.map((service, at) =>
      this.visible(caller, service, {
        ...(views[at] ?? this.view(service)),
        tasks: this.replicas(service),
      }),
    );
  }

  /** Reduces a view to its summary unless the caller may read the service. */
  visible(caller: AuthenticatedCaller, service: ServiceRecord, view: ServiceView): ServiceView {
    const { access, granted } = this.#deps;
    const isGranted = granted.coversService(caller, service.name);
    return access.mayRead(caller, service, isGranted) ? view : serviceSummary(view);
  }

  planOf(
    caller: AuthenticatedCaller,
    next: ServiceRecord,
    request: Pick<DeployRequest, 'allow' | 'show_values'>,
  ): ChangePlan {
    const stored = this.#deps.services.find(next.name);
    return planChange(...comparedServices(stored, next), {
      losses: serviceLosses(stored, next, allows(request, 'storage-change')),
      showsValues: this.showsValues(caller, [next], request.show_values),
      digestOf: this.#deps.digestOf,
    });
  }

  /** Whether a plan or history of these objects includes the values of environment variables. */
  showsValues(caller: AuthenticatedCaller, objects: readonly Owned[], isWanted = false): boolean {
    return isWanted && objects.every((it) => this.#deps.access.may(caller, 'service.readSpec', it));
  }

  /** The URL that a planned service will have, or null if it has no public port. */
  expectedUrlOf({
    name,
    spec,
    gateway,
  }: Pick<ServiceRecord, 'name' | 'gateway'> & { readonly spec: TaskSpec }): string | null {
    if (publicPortNames(spec).length === 0) return null;
    return this.#deps.hosts.expectedUrlOf({ name, domains: gateway?.domains ?? [] });
  }

  firewallWarnings(spec: TaskSpec): Pick<ServiceView, 'firewall_warnings'> {
    const warnings = firewallWarnings(spec, [...this.#deps.queue.dispatcher.nodes()]);
    return warnings.length > 0 ? { firewall_warnings: warnings } : {};
  }

  replicas(service: ServiceRecord): NonNullable<ServiceView['tasks']> {
    const { dispatcher } = this.#deps.queue;
    const exited = (service.exits ?? []).map(({ taskId, nodeId, problem }) => ({
      id: taskId,
      version: service.generation,
      state: problem === null ? ('completed' as const) : ('failed' as const),
      is_ready: false,
      node: dispatcher.node(nodeId ?? '')?.name ?? null,
      restarts: 0,
      reason: problem,
    }));
    const active = this.#replicaStates(service).map((replica) => ({
      id: replica.taskId,
      version: replica.generation,
      state: replica.state,
      is_ready: replica.isReady,
      node: dispatcher.node(dispatcher.task(replica.taskId)?.nodeId ?? '')?.name ?? null,
      restarts: replica.failures,
      reason: replica.reason,
    }));
    return [...active, ...exited];
  }

  #now() {
    const { clock } = this.#deps;
    return { nowMs: clock.now(), wallMs: clock.wallNow() };
  }

  /**
   * The service's replicas. For a queued replica, `reason` explains why it has not been scheduled.
   */
  #replicaStates({ id }: ServiceRecord): readonly Replica[] {
    const { dispatcher } = this.#deps.queue;
    const moment = this.#now();
    return replicasOf(dispatcher, id, moment).map((replica) => {
      const task = replica.state === 'queued' ? dispatcher.task(replica.taskId) : undefined;
      return task === undefined
        ? replica
        : { ...replica, reason: dispatcher.explain(moment.wallMs, task.spec, task).summary };
    });
  }
}

export function historyView(entries: readonly HistoryEntry[], showsValues: boolean): HistoryView {
  return entries.map((entry) => ({
    ...entry,
    at: isoTime(entry.at),
    changes: showsValues ? entry.changes : withoutValues(entry.changes),
  }));
}

/** Sums the latest measurements of a service's replicas, each from the node that runs it. */
function usageOf(dispatcher: DispatcherView, { id }: ServiceRecord): Pick<ServiceView, 'usage'> {
  const loads = dispatcher.tasksInGroup(id).flatMap(({ record, isUnreachable }) => {
    if (record.state !== 'running' || isUnreachable) return [];
    const reported = dispatcher.node(record.nodeId ?? '')?.loads;
    return reported?.find((it) => it.task_id === record.id && it.attempt === record.attempt) ?? [];
  });
  if (loads.length === 0) return {};
  const sum = (field: 'cpu_percent' | 'memory_bytes') =>
    loads.reduce((total, load) => total + (load[field] ?? 0), 0);
  return { usage: { cpu_percent: sum('cpu_percent'), memory_bytes: sum('memory_bytes') } };
}
