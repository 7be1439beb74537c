/**
 * The service reconciler: stores services, passes their state to the planner (../model/plan.ts), applies
 * its plans, and publishes gateway routes.
 */

import { isDeepStrictEqual } from 'node:util';
import type { QueueSlotBudget } from '../../../core/scheduler/active-tasks.ts';
import type { Batch } from '../../../core/scheduler/outbox.ts';
import { trustNeedOf } from '../../../core/scheduler/placement/trust.ts';
import type { ServiceVacancies } from '../../../core/scheduler/vacancies.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type {
  ReconcileChanges,
  ReconcileResult,
  Reconciler,
} from '../../../core/tasks/controller/reconciler.ts';
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { KnownService } from '../../../domain/tasks/replica-files.ts';
import { blobsOf, hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { defaultTiming, type Moment } from '../../../domain/tasks/timing.ts';
import { toHex } from '../../../lib/bytes.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { freeDirectPort } from '../../gateway/model/direct-ports.ts';
import { activityIntervalMs, idleMsMin } from '../../gateway/model/idle.ts';
import type { ServiceRoutes } from '../../gateway/model/routes.ts';
import { serviceLimits } from '../limits.ts';
import {
  boundedHistory,
  type HistoryEntry,
  historyKeyOf,
  recordedChange,
} from '../model/changes.ts';
import { withCreatedPaths } from '../model/created-paths.ts';
import { type DataLocation, movedPathFor } from '../model/data-location.ts';
import { planEvictions } from '../model/gpu-eviction.ts';
import { type KeptImage, keptImagesOf } from '../model/kept-images.ts';
import { PlacedLinks } from '../model/placed-links.ts';
import {
  emptyMemory,
  type PlannerInput,
  planService,
  type ServiceMemory,
  type ServicePlan,
  shortageReasons,
  waitReasonOf,
} from '../model/plan.ts';
import { addressReservations } from '../model/project-routes.ts';
import { publishedPortsOf } from '../model/published-ports.ts';
import {
  areReplicasReported,
  desiredReplicaCount,
  homeNodeOf,
  type ObservedProject,
  observeService,
  serviceNodes,
} from '../model/replicas.ts';
import {
  buildRoutes,
  hasModels,
  type ReplicaNodes,
  replicaNodesOf,
  withSleepers,
} from '../model/routes.ts';
import {
  dataNodeOf,
  gatewaySettingsOf,
  keptContainersOf,
  type ServiceRecord,
} from '../model/service.ts';
import { planVacancies } from '../model/vacancies.ts';
import type { DependencyWait } from '../projects/model/coordination.ts';
import type { ProjectRecord } from '../projects/model/project.ts';
import { planRelocation } from '../projects/model/relocation.ts';
import { knownServiceOf } from './known-service.ts';
import { PulledImages } from './pulled-images.ts';

/** Delay before retrying replicas that did not fit in the task queue. */
const queueFullRetryMs = 10_000;
/** How often a replica that waits for a GPU looks for idle services to evict. */
const evictionRetryMs = 1000;

/** Number of earlier versions whose input files are retained, in addition to the current version. */
const versionsWithFiles = 2;

/** What a node must not delete, although no replica may be using it. */
interface KeptFiles {
  /** The ids of all services, because any node may have the files of their replicas. */
  readonly services: string[];
  readonly containers: string[];
  readonly images: KeptImage[];
}

export interface ServicesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Triggers a scheduling pass. */
  wake(): void;
  /** The address at which other nodes reach this node, or undefined if it is unknown. */
  addressOf(nodeId: string): string | undefined;
  /** Sends the routing table to these nodes, or to all. Called whenever the table changes. */
  publishRoutes(nodeIds?: readonly string[]): void;
  /** Called whenever the result of `keptOn` or `knownOn` changes. */
  publishKept?(): void;
  /** Whether the owner is below the quota of volumes. */
  mayCreateVolumes(owner: string): boolean;
  /** See `Volumes.replicaRule`. Call `replan` when a service is no longer held. */
  replicaRule?(
    service: ServiceRecord,
    all: readonly ServiceRecord[],
  ): 'held' | 'leased' | undefined;
}

/**
 * Holds the services and Compose projects. Replicas are ordinary tasks in a group that has the service's
 * id.
 */
export class Services implements Reconciler {
  readonly #deps: ServicesDeps;
  readonly #services = new Collection<ServiceRecord>('services');
  readonly #projects = new Collection<ProjectRecord>('projects');
  /** By the name of a removed project, the directories to which it was bound, by node id. */
  readonly #formerDirectories = new Collection<Readonly<Record<string, string>>>(
    'former_directories',
  );
  /** By `historyKeyOf`. */
  readonly #history = new Collection<readonly HistoryEntry[]>('service-history');
  /** When to plan each service even if its tasks have not changed: monotonic ms by service id. */
  readonly #due = new Map<string, number>();
  /** By service id. */
  readonly #memories = new Map<string, ServiceMemory>();
  /** By service id. See `planVacancies`. */
  readonly #footprints = new Map<string, readonly string[]>();
  /** Node ids by service id. See `reserveRoom`. */
  readonly #destinations = new Map<string, string>();
  #routes: ServiceRoutes | null = null;
  #replicaNodes: ReplicaNodes = new Map();
  /** For each service. Without a node, it may run on any. */
  #kept:
    | readonly (Omit<KeptFiles, 'services'> & {
        readonly id: string;
        readonly nodeId: string | null;
        readonly known: KnownService;
        readonly needsTrust: boolean;
      })[]
    | null = null;
  readonly pulls = new PulledImages();
  readonly placedLinks = new PlacedLinks();
  /** Until when nodes may still be reconnecting after this controller started, in monotonic ms. */
  #graceEndMs = 0;

  constructor(deps: ServicesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    this.#graceEndMs = this.#deps.clock.now() + defaultTiming.reconnectMs;
    await this.#services.load(this.#deps.store);
    await this.pulls.records.load(this.#deps.store);
    await this.#projects.load(this.#deps.store);
    await this.#formerDirectories.load(this.#deps.store);
    await this.#history.load(this.#deps.store);
    for (const service of this.all) this.#due.set(service.id, 0);
  }

  get all(): readonly ServiceRecord[] {
    return this.#services.all().map(([, service]) => service);
  }

  find(name: string | null | undefined): ServiceRecord | undefined {
    return this.#services.get(name);
  }

  /** The services that have a gateway route, with their gateway settings. */
  get routed() {
    return this.all
      .filter(({ spec }) => publicPortNames(spec).length > 0)
      .map((service) => ({ id: service.id, name: service.name, ...gatewaySettingsOf(service) }));
  }

  /** Whether gateways serve the model endpoint. */
  get hasModels(): boolean {
    return hasModels(this.all);
  }

  /** Restarts the idle timeout of a service, and wakes it if it sleeps. */
  markUsed(name: string): void {
    const service = this.find(name);
    if (service === undefined || gatewaySettingsOf(service).idle_ms === null) return;
    this.#setUsedAt(service.id, this.#deps.clock.now());
    this.#scheduleReconcile(service);
  }

  /** Marks the service with this id as used, until the result is disposed of. */
  keepAwake(id: string | undefined): Disposable | undefined {
    const service = this.all.find((one) => one.id === id);
    if (service === undefined) return undefined;
    let cancel: () => void;
    const mark = () => {
      this.markUsed(service.name);
      cancel = this.#deps.clock.after(activityIntervalMs(idleMsMin), mark);
    };
    mark();
    return { [Symbol.dispose]: () => cancel() };
  }

  get projects(): readonly ProjectRecord[] {
    return this.#projects.all().map(([, project]) => project);
  }

  findProject(name: string | null | undefined): ProjectRecord | undefined {
    return this.#projects.get(name);
  }

  /** The directory to which a project was bound on a node until its removal. Its data may still be there. */
  formerDirectory(name: string, nodeId: string): string | undefined {
    return this.#formerDirectories.get(name)?.[nodeId];
  }

  #formerDirectorySteps(name: string, isRemoved: boolean): readonly Step[] {
    const former = this.#formerDirectories;
    const bound = Object.entries(this.findProject(name)?.hosts ?? {}).flatMap(
      ([id, { directory }]) => (directory === undefined ? [] : [[id, directory] as const]),
    );
    if (!isRemoved || bound.length === 0) return former.get(name) ? [former.delete(name)] : [];
    const excess = former.all().slice(0, 1 - serviceLimits.removedProjectsMax);
    return [
      ...excess.map(([other]) => former.delete(other)),
      former.put(name, Object.fromEntries(bound)),
    ];
  }

  /** The services of a project, oldest first. */
  inProject(name: string): readonly ServiceRecord[] {
    return this.all.filter(({ project }) => project?.name === name);
  }

  /**
   * Stores a project and changes to its services in one transaction.
   * @param project Null removes the project.
   */
  async saveProject(
    name: string,
    project: ProjectRecord | null,
    changes: {
      readonly saved?: readonly ServiceRecord[];
      readonly removed?: readonly ServiceRecord[];
      readonly related?: readonly Step[];
    },
    commit: AuditedCommit,
  ): Promise<void> {
    const { saved = [], removed = [], related = [] } = changes;
    const steps = [
      project === null ? this.#projects.delete(name) : this.#projects.put(name, project),
      ...this.#formerDirectorySteps(name, project === null),
      ...removed.map((service) => this.#services.delete(service.name)),
      ...this.#putAll(saved, commit),
      ...related,
      ...(project === null
        ? [this.#history.delete(historyKeyOf({ name, project: { name } }))]
        : this.#historySteps(saved, removed, commit.actor)),
    ];
    await commit.commit(this.#deps.store, [], steps);
    for (const service of [...removed, ...saved]) this.#scheduleReconcile(service);
  }

  /** The routes to send to a node when it connects. Null until the first reconciliation. */
  get routes(): ServiceRoutes | null {
    return this.#routes;
  }

  /** The placement that belongs to `routes`. */
  get replicaNodes(): ReplicaNodes {
    return this.#replicaNodes;
  }

  /** Hashes of the input files that services need, which must not be deleted. */
  neededFiles(): readonly string[] {
    const versions = this.all.flatMap((service) => [
      service,
      // Keep only the latest versions' files. Keeping all would fill the disk and the owner's
      // quota.
      ...service.earlier.slice(0, versionsWithFiles),
    ]);
    return versions.flatMap(({ spec }) => blobsOf(spec).map(({ sha256 }) => sha256));
  }

  /**
   * Stores the service and schedules its reconciliation.
   * @param related Further changes to store in the same transaction.
   */
  async save(
    service: ServiceRecord,
    commit: AuditedCommit,
    related: readonly Step[] = [],
  ): Promise<void> {
    const history = this.#historySteps([service], [], commit.actor);
    await commit.commit(
      this.#deps.store,
      [],
      [...this.#putAll([service], commit), ...related, ...history],
    );
    this.#scheduleReconcile(service);
  }

  /** Records the pull of a service's image, but stores no service. */
  async savePull({ owner, spec, image }: ServiceRecord, commit: AuditedCommit): Promise<void> {
    const steps = spec.image && image ? [this.pulls.stepToAdd(owner, spec.image, image)] : [];
    await commit.commit(this.#deps.store, [], steps);
  }

  /** The changes to a service, or to all services of its project, newest first. */
  historyOf(service: Pick<ServiceRecord, 'name' | 'project'>): readonly HistoryEntry[] {
    return this.#history.get(historyKeyOf(service)) ?? [];
  }

  #historySteps(
    saved: readonly ServiceRecord[],
    removed: readonly ServiceRecord[],
    by: string | null = 'the controller',
  ): Step[] {
    const at = this.#deps.clock.wallNow();
    const histories = new Map<string, readonly HistoryEntry[]>();
    const deletions: Step[] = [];
    for (const service of [...removed, ...saved]) {
      const { name, project } = service;
      const key = historyKeyOf(service);
      const ownKey = historyKeyOf({ name });
      const isRemoved = removed.includes(service);
      if ((isRemoved || project) && this.#history.get(ownKey))
        deletions.push(this.#history.delete(ownKey));
      const change = isRemoved
        ? project && { service: name, action: 'remove' as const, changes: [] }
        : recordedChange(this.find(name), service);
      if (change)
        histories.set(key, [
          { at, by, ...change },
          ...(histories.get(key) ?? this.historyOf(service)),
        ]);
    }
    const puts = [...histories].map(([key, all]) => this.#history.put(key, boundedHistory(all)));
    return [...deletions, ...puts];
  }

  #putAll(services: readonly ServiceRecord[], { requestId }: AuditedCommit): readonly Step[] {
    const taken = new Set(
      [...this.all, ...services].flatMap(({ directPort, spec }) => [
        directPort,
        ...publishedPortsOf(spec).map(({ port }) => port),
      ]),
    );
    const steps = services.map((service) => {
      const directPort = this.find(service.name)?.directPort ?? freeDirectPort(service.name, taken);
      taken.add(directPort);
      return this.#services.put(service.name, {
        ...service,
        directPort,
        ...(requestId !== undefined && { requestId }),
      });
    });
    return [...steps, ...this.pulls.stepsToSettle(services, (name) => this.find(name))];
  }

  /** @param related Further changes to store in the same transaction. */
  async remove(
    service: ServiceRecord,
    commit: AuditedCommit,
    related: readonly Step[] = [],
  ): Promise<void> {
    const history = this.#historySteps([], [service], commit.actor);
    await commit.commit(
      this.#deps.store,
      [],
      [this.#services.delete(service.name), ...related, ...history],
    );
    this.#scheduleReconcile(service);
  }

  /** Returns the steps that put the services and their projects on another node. No spec changes. */
  stepsToMove(
    services: readonly ServiceRecord[],
    { nodeId, movedPaths }: DataLocation,
  ): readonly Step[] {
    const projects = this.projects.filter(({ name }) =>
      services.some(({ project, member }) => project?.name === name && member?.isColocated),
    );
    const moved = services.map((stored): ServiceRecord => {
      // A sleeping origin of the data volume would wake without its files.
      const { sleepers: _sleepers, ...awake } = stored;
      const service = stored.dataVolume ? awake : stored;
      const mounts = [service, ...service.earlier].flatMap(({ spec }) => hostMountsOf(spec));
      const own = movedPaths.filter((it) =>
        mounts.some(({ source }) => movedPathFor(source, [it])),
      );
      const dataNode = service.member?.isColocated ? undefined : dataNodeOf(service, nodeId);
      return {
        ...service,
        ...(mounts.length > 0 && { location: { nodeId, movedPaths: own } }),
        ...(dataNode && { dataNode: { ...dataNode, nodeId } }),
      };
    });
    return [
      ...projects.map((project) => this.#projects.put(project.name, { ...project, nodeId })),
      ...moved.map((service) => this.#services.put(service.name, service)),
    ];
  }

  replan(): void {
    for (const service of this.all) this.#scheduleReconcile(service);
  }

  /** Keeps the resources that jobs release on a node for the replicas of these services. */
  reserveRoom(services: readonly ServiceRecord[], nodeId: string): Disposable {
    for (const { id } of services) this.#destinations.set(id, nodeId);
    this.replan();
    return {
      [Symbol.dispose]: () => {
        for (const { id } of services) this.#destinations.delete(id);
        this.replan();
      },
    };
  }

  #scheduleReconcile({ id }: ServiceRecord): void {
    this.#due.set(id, 0);
    this.#deps.wake();
  }

  /** The next time a service is due for reconciliation, on the monotonic clock, or Infinity. */
  wakeAt(): number {
    return Math.min(Number.POSITIVE_INFINITY, ...this.#due.values());
  }

  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult {
    const vacancies: ServiceVacancies[] = [];
    const result: ReconcileResult = { start: [], stop: [], steps: [], vacancies };
    const ids = this.#takeDue(at, changed);
    if (ids.size === 0 && !changed.haveNodesChanged) return result;
    const byId = new Map(this.all.map((service) => [service.id, service]));
    const due = [...ids].flatMap((id) => byId.get(id) ?? []);
    const names = new Set(due.flatMap(({ project }) => project?.name ?? []));
    const projects = new Map(
      [...names].map((name) => [name, this.#observeProject(name, tasks, at)]),
    );
    // Only a replica with a restart policy can end without being cancelled.
    const mayExit = due.some(({ spec }) => (spec.restart ?? 'always') !== 'always');
    const ended = Map.groupBy(mayExit ? tasks.justEnded() : [], ({ group }) => group?.id);
    for (const name of names) this.#relocate(name, tasks, at, result);
    for (const id of ids.difference(byId)) this.#stopRemoved(id, tasks, result);
    for (const service of due) {
      const { id, owner } = service;
      const project = projects.get(service.project?.name) ?? null;
      const state: PlannerInput = {
        ...observeService(service, project?.nodeId ?? null, tasks, at),
        at,
        project,
        ended: ended.get(id) ?? [],
        memory: this.#memoryOf(id),
        awaitsReportsUntilMs: this.#awaitsReports(id, tasks, at) ? this.#graceEndMs : null,
        nodes: serviceNodes(service, tasks),
        mayCreateVolumes: () => this.#deps.mayCreateVolumes(owner),
        randomHex: () => this.newId(),
      };
      const plan = planService(state);
      vacancies.push(this.#vacanciesOf({ ...state, service: plan.service }, tasks));
      const fallsAsleep = plan.service.isAsleep && !service.isAsleep;
      const next = fallsAsleep ? withSleepers(plan.service, tasks) : plan.service;
      this.#apply(
        state,
        { ...plan, service: withCreatedPaths(next, state.replicas) },
        changed.slotBudget,
        result,
      );
    }
    const reserveAddress = addressReservations(this.all, tasks);
    for (const [index, task] of result.start.entries()) {
      const { project } = task.spec.project_network ?? {};
      if (project)
        result.start[index] = { ...task, acceptsId: (id) => reserveAddress(project, id) };
    }
    this.#evictForGpus(tasks, at);
    this.#publishRoutes(tasks, at);
    this.#publishKept(tasks);
    return result;
  }

  /** Runs before the assignments are sent, so that a private port is open when a linked task starts. */
  stepsForBatch(_at: Moment, { inserts, updates }: Batch): readonly Step[] {
    const names = this.placedLinks.update([...inserts, ...updates]);
    if (names.size === 0 || this.#routes === null) return [];
    const { services, links = [] } = this.#routes;
    const replicas = [...services, ...links].flatMap((route) =>
      names.has(route.name) ? route.replicas : [],
    );
    this.#deps.publishRoutes([...new Set(replicas.map(({ node_id: id }) => id))]);
    return [];
  }

  /** Returns the ids of the services to plan, including removed ones, and clears their timers. */
  #takeDue({ nowMs }: Moment, { haveNodesChanged, changedGroups }: ReconcileChanges): Set<string> {
    const due = [...this.#due].flatMap(([id, atMs]) => (atMs <= nowMs ? [id] : []));
    const all = haveNodesChanged ? this.all.map(({ id }) => id) : [];
    const ids = new Set([...all, ...due, ...changedGroups.service]);
    if (ids.size === 0) return ids;
    // The services of a project wait for each other, so a change to one concerns them all.
    const projects = new Set(
      this.all.flatMap(({ id, project }) => (ids.has(id) && project ? project.name : [])),
    );
    for (const { id, project } of this.all) if (project && projects.has(project.name)) ids.add(id);
    for (const id of ids) this.#due.delete(id);
    return ids;
  }

  #planBefore(serviceId: string, atMs: number): void {
    if (atMs < (this.#due.get(serviceId) ?? Infinity)) this.#due.set(serviceId, atMs);
  }

  #memoryOf(serviceId: string): ServiceMemory {
    return this.#memories.get(serviceId) ?? emptyMemory;
  }

  #setUsedAt(serviceId: string, usedAtMs: number): void {
    this.#memories.set(serviceId, { ...this.#memoryOf(serviceId), usedAtMs });
  }

  #awaitsReports(serviceId: string, tasks: DispatcherView, { nowMs }: Moment): boolean {
    return nowMs < this.#graceEndMs && !areReplicasReported(tasks, serviceId);
  }

  #observeProject(name: string, tasks: DispatcherView, at: Moment): ObservedProject {
    const nodeId = this.findProject(name)?.nodeId ?? null;
    const services = this.inProject(name).map((one) => observeService(one, nodeId, tasks, at));
    return { nodeId, services };
  }

  /** Why the service may not start a replica yet, or null if it may. */
  waitReason(service: ServiceRecord, tasks: DispatcherView, at: Moment): DependencyWait | null {
    const { shortage } = this.#memoryOf(service.id);
    if (shortage) return { reason: shortageReasons[shortage], isBlocked: false };
    if (service.project === undefined) return null;
    return waitReasonOf(service, this.#observeProject(service.project.name, tasks, at).services);
  }

  #apply(
    state: PlannerInput,
    plan: ServicePlan,
    slots: QueueSlotBudget,
    out: ReconcileResult,
  ): void {
    const { service, start } = plan;
    const { id, name, owner, generation, requestId } = service;
    this.#memories.set(id, plan.memory);
    this.#planBefore(id, plan.dueAtMs);
    if (service !== state.service) out.steps.push(this.#services.put(name, service));
    // The step applies after this round, so only another round releases the containers of the other version.
    if (service.member && service.isProven && !state.service.isProven)
      this.#planBefore(id, state.at.nowMs);
    if (generation < state.service.generation)
      out.steps.push(...this.#historySteps([service], [], null));
    out.stop.push(...plan.stop);
    if (start[0] === undefined) return;
    const rule = this.#deps.replicaRule?.(service, this.all);
    if (rule === 'held') return;
    // Replicas may fill the task queue to twice its normal limits, so that a queue full of
    // submitted tasks does not block them. A service's first replica is always admitted.
    const admitted = slots.take(owner, start[0], start.length, 2);
    const count = state.replicas.length === 0 ? Math.max(1, admitted) : admitted;
    if (count < start.length) this.#planBefore(id, state.at.nowMs + queueFullRetryMs);
    const group = { kind: 'service', id, generation } as const;
    const request = requestId === undefined ? undefined : { id: requestId };
    for (const planned of start.slice(0, count)) {
      const spec = rule
        ? derivedSpec(planned, { ...planned, on_disconnect: 'exclusive' })
        : planned;
      out.start.push({ owner, spec, group, request });
    }
  }

  #vacanciesOf({ service, replicas, project }: PlannerInput, tasks: DispatcherView) {
    const { vacancies, footprint } = planVacancies({
      service,
      replicas,
      wanted: desiredReplicaCount(service, tasks),
      footprint: this.#footprints.get(service.id),
      destinationId: this.#destinations.get(service.id),
      homeId:
        homeNodeOf(service, project?.nodeId ?? null) ??
        service.dataNode?.nodeId ??
        tasks.nodeOfVolume(service.dataVolume?.name ?? mountedVolumesOf(service.spec)[0] ?? ''),
    });
    this.#footprints.set(service.id, footprint);
    return vacancies;
  }

  #stopRemoved(
    serviceId: string,
    tasks: DispatcherView,
    { stop, vacancies }: ReconcileResult,
  ): void {
    vacancies?.push({ serviceId, name: '', owner: '', specs: [], nodeIds: [], changingIds: [] });
    this.#footprints.delete(serviceId);
    this.#memories.delete(serviceId);
    for (const { record } of tasks.tasksInGroup(serviceId)) {
      if (record.cancelReason !== null) continue;
      stop.push({ taskId: record.id, reason: 'the service was removed' });
    }
  }

  #relocate(name: string, tasks: DispatcherView, { nowMs }: Moment, out: ReconcileResult): void {
    const project = this.findProject(name);
    if (!project?.nodeId) return;
    const services = this.inProject(name);
    const relocation = planRelocation(project.nodeId, services, tasks, nowMs < this.#graceEndMs);
    if (relocation.type === 'stay') return;
    const isMove = relocation.type === 'move';
    if (isMove) out.steps.push(this.#projects.put(name, { ...project, nodeId: relocation.nodeId }));
    for (const { id } of services) this.#planBefore(id, isMove ? nowMs : this.#graceEndMs);
  }

  /** Expires the idle timeouts of services whose GPUs other services are waiting for. */
  #evictForGpus(tasks: DispatcherView, { nowMs }: Moment): void {
    const usedAtMsOf = (id: string) => this.#memoryOf(id).usedAtMs;
    const { waiting, evicted } = planEvictions(this.all, tasks, usedAtMsOf, nowMs);
    for (const id of waiting) this.#planBefore(id, nowMs + evictionRetryMs);
    for (const id of evicted) {
      this.#setUsedAt(id, -Infinity);
      this.#planBefore(id, nowMs);
    }
  }

  /** Rebuilds the routing table, and publishes it if it has changed. */
  #publishRoutes(tasks: DispatcherView, at: Moment): void {
    const routes = buildRoutes({
      services: this.all,
      tasks,
      addressOf: (nodeId) => this.#deps.addressOf(nodeId),
      isFenced: (service) => this.#deps.replicaRule?.(service, this.all) !== undefined,
      awaitsReports: (id) => this.#awaitsReports(id, tasks, at),
    });
    const nodes = replicaNodesOf({ services: this.all, tasks }, this.#replicaNodes);
    if (isDeepStrictEqual([routes, nodes], [this.#routes, this.#replicaNodes])) return;
    this.#replicaNodes = nodes;
    if (this.#routes === null) this.placedLinks.update(tasks.activeTasks());
    this.#routes = routes;
    this.#deps.publishRoutes();
  }

  /** Undefined until the first reconciliation. */
  keptOn(node: string): KeptFiles | undefined {
    const kept = this.#kept?.filter(({ nodeId }) => (nodeId ?? node) === node);
    return (
      kept && {
        services: this.#kept?.map(({ id }) => id) ?? [],
        containers: kept.flatMap(({ containers }) => containers),
        images: kept.flatMap(({ images }) => images),
      }
    );
  }

  /** The services that may run on a node. Undefined until the first reconciliation. */
  knownOn({ isUntrusted }: { readonly isUntrusted?: boolean }): KnownService[] | undefined {
    return this.#kept?.flatMap(({ known, needsTrust }) => (isUntrusted && needsTrust ? [] : known));
  }

  #publishKept(tasks: DispatcherView): void {
    const kept = this.all.map((service) => ({
      id: service.id,
      nodeId: homeNodeOf(service, this.findProject(service.project?.name)?.nodeId ?? null),
      known: knownServiceOf(service),
      needsTrust: trustNeedOf(service.spec) !== null,
      containers: keptContainersOf(service),
      images: keptImagesOf(service, tasks.accountOf(service.owner)),
    }));
    if (isDeepStrictEqual(kept, this.#kept)) return;
    this.#kept = kept;
    this.#deps.publishKept?.();
  }

  newId(): string {
    return toHex(this.#deps.random.bytes(8));
  }
}
