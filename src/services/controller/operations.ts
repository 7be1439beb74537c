import { isDeepStrictEqual } from 'node:util';
import type { Call } from '../../accounts/controller/audit.ts';
import { hasRole } from '../../accounts/model/roles.ts';
import type { Gateways } from '../../gateway/controller/reports.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime, isoTimeOrNull } from '../../lib/wall-time.ts';
import { type KnownCaller, requireRole } from '../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../platform/http/api/endpoint.ts';
import { noSuch, refuseTooMany, type Step } from '../../platform/store/controller/collection.ts';
import type { DispatcherView } from '../../tasks/controller/queue.ts';
import { servicesUse } from '../../tasks/controller/spec-references.ts';
import { specWithoutSecrets } from '../../tasks/controller/task-views.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import { publicPortNames } from '../../tasks/model/port-spec.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import type { services as endpoints, ServiceView } from '../api.ts';
import {
  checkSecretProject,
  checkServiceProject,
  checkVolumeProjects,
  isUntrackedCopy,
  volumeNamesOf,
} from '../compose/controller.ts';
import { inProject, isSameProject } from '../compose/model/project.ts';
import {
  changed,
  earlierVersions,
  type GroupMember,
  type ServiceRecord,
  type ServiceVersion,
  specOfNumbered,
  stateOf,
  takenBack,
} from '../model/service.ts';
import type { Volumes } from '../volumes/controller.ts';
import { membersOf, publishedBy, replicasOf, type Services } from './services.ts';

/**
 * The name of an image with the digest that it has now. Resolves with null when there is none, or when its
 * registry does not tell this machine in a few seconds.
 */
export type ImageByDigest = (name: string | undefined) => Promise<string | null>;

/** What the operations on services are made of. */
export interface ServiceOperationsDeps {
  readonly gateways: Gateways;
  readonly services: Services;
  readonly volumes: Pick<Volumes, 'find' | 'assign'>;
  readonly tasks: TaskOperations;
  readonly clock: Clock;
  imageByDigest: ImageByDigest;
  readonly queue: {
    readonly dispatcher: DispatcherView;
    nodes(): readonly { readonly id: string; readonly name: string }[];
    refuseImpossible(spec: TaskSpec): void;
  };
}

/** What people do with services. */
export class ServiceOperations {
  readonly #deps: ServiceOperationsDeps;

  constructor(deps: ServiceOperationsDeps) {
    this.#deps = deps;
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: async (page) => {
      const byName = this.#deps.services.all.toSorted((a, b) => compareNames(a.name, b.name));
      return pageOf(await this.#viewsWithPorts(byName), page);
    },
    visits: async ({ service, limit = 100 }, { caller }) => {
      if (service === undefined) requireRole(caller, 'operator');
      else this.#findToHandle(caller, service);
      return [...(await this.#deps.gateways.visits(limit, service))];
    },
    show: async ({ id }, { caller }) => {
      const service = this.#find(id);
      const [view] = await this.#viewsWithPorts([service]);
      const isOwner = this.#deps.tasks.isOwner(caller, service);
      const seesAll = isOwner || caller.principal.role === 'admin';
      const spec = seesAll ? service.spec : specWithoutSecrets(service.spec);
      const versions = earlierVersions(service).map((version) => ({
        version: version.generation,
        image: version.spec.image ?? null,
        command: version.spec.command,
        ready_at: isoTimeOrNull(version.provenAt ?? null),
      }));
      const more = { spec, tasks: this.#replicas(service), earlier_versions: versions };
      return { ...(view ?? this.#view(service)), ...more };
    },
    deploy: async (wish, { caller, commit }) => {
      const { name, replicas, each_node: isEach, spec: wanted, dry_run: isDryRun } = wish;
      const { project, adopt = false } = wish;
      const find = () => {
        const found = this.#deps.services.find(name) && this.#findToHandle(caller, name);
        const other = `take another name, or change what is there: muster services update ${name}`;
        if (found) this.#deps.tasks.refuseGift(caller, found, `the service ${name}`, other);
        if (!adopt) checkServiceProject(found, project);
        return found;
      };
      // The schema's own type, which only the wire makes read-only: a copy is ours.
      const own = structuredClone(wanted as TaskSpec);
      const spec = await this.#checked(caller, name, own, find());
      const image = await this.#imageFor(caller, spec, spec.image, find());
      const known = find();
      if (!known) this.#deps.tasks.checkLinksToNewService(caller, name);
      const next = known
        ? this.#with(known, spec, image)
        : this.#fresh(name, caller.principal.actor, { spec, image, isEach: isEach ?? false });
      const service = inProject(scaled(next, replicas, isEach), project);
      if (!adopt) checkVolumeProjects(this.#deps, service, project);
      refuseSharing(service);
      this.#refuseTaken(service);
      if (isDryRun) return this.#view(service);
      const { volumes } = this.#deps;
      const owned = volumeNamesOf(service).filter(
        (volume) => adopt || isSameProject(project, volumes.find(volume)?.project),
      );
      return await this.#store(service, { caller, commit }, volumes.assign(owned, project));
    },
    checkProject: ({ project, services: wanted, secrets = [], adopt = false }, { caller }) => {
      const { services, tasks } = this.#deps;
      const planned = wanted.map(({ name, spec: own, replicas }) => {
        const known = services.find(name) && this.#findToHandle(caller, name);
        // See `deploy`.
        const spec: TaskSpec = { ...(own as TaskSpec), name, lifetime: 'service' };
        // The file's secrets are set after this check, so they may not exist yet.
        this.#refuseForeign(caller, { ...spec, secrets: {} }, known);
        if (!known) tasks.checkLinksToNewService(caller, name);
        return { name, spec, known, replicas: replicas ?? known?.replicas ?? 1 };
      });
      if (adopt) return { adopt: planned.map(({ name }) => name) };
      // One equal service proves little, since many files have the same `redis` or `db`. All must match.
      const others = planned.filter(
        ({ known }) => !known || !isSameProject(project, known.project),
      );
      const isRedeploy = others.every(({ known, spec }) => isUntrackedCopy(known, spec));
      const adopted = isRedeploy ? others.map(({ name }) => name) : [];
      for (const service of planned) {
        if (!isRedeploy) checkServiceProject(service.known, project);
        checkVolumeProjects(this.#deps, service, project);
      }
      const users = services.all.map((it) => (adopted.includes(it.name) ? { ...it, project } : it));
      for (const name of secrets) checkSecretProject(users, name, project);
      return { adopt: adopted };
    },
    update: async ({ id, change }, { caller, commit }) => {
      const service = this.#findToHandle(caller, id);
      // See `deploy`.
      const merged = mergedSpec(service.spec, structuredClone(change as Partial<TaskSpec>));
      const spec = await this.#checked(caller, service.name, merged, service);
      // What is not named stays, also what the name of its image means today.
      const image = await this.#imageFor(caller, spec, change.image, service);
      return await this.#save(this.#with(this.#findToHandle(caller, id), spec, image), {
        caller,
        commit,
      });
    },
    scale: async ({ id, replicas, each_node: isEach }, { caller, commit }) =>
      await this.#save(scaled(this.#findToHandle(caller, id), replicas, isEach), {
        caller,
        commit,
      }),
    restart: async ({ id }, { caller, commit }) => {
      const service = this.#findToHandle(caller, id);
      return await this.#save(changed(service, service.spec, service.image ?? null), {
        caller,
        commit,
      });
    },
    rollback: async ({ id, version }, { caller, commit }) => {
      const known = this.#findToHandle(caller, id);
      const [last] = known.earlier;
      const isLast = version === undefined || version === last?.generation;
      if (!known.isProven && last !== undefined && isLast) {
        const asked = `taken back by ${caller.principal.actor}`;
        const next = takenBack(known, asked, this.#deps.clock.wallNow());
        return await this.#save(next, { caller, commit });
      }
      const { spec, image = null } = versionOf(known, version);
      // Its files and secrets may be gone by now.
      await this.#checked(caller, known.name, spec, known);
      const next = changed(this.#findToHandle(caller, id), spec, image);
      return await this.#save(next, { caller, commit });
    },
    stop: async ({ id }, { caller, commit }) =>
      await this.#save({ ...this.#findToHandle(caller, id), isStopped: true }, { caller, commit }),
    start: async ({ id }, { caller, commit }) => {
      const service = this.#findToHandle(caller, id);
      // It may have been stopped by saying that there should be none.
      const replicas = Math.max(1, service.replicas);
      return await this.#save({ ...service, replicas, isStopped: false }, { caller, commit });
    },
    remove: async ({ id }, { caller, commit }) => {
      const service = this.#findToHandle(caller, id);
      await this.#deps.services.remove(service, commit);
      return this.#view({ ...service, isStopped: true });
    },
  };

  /** @param known the service that it is for, if there is one */
  async #checked(
    caller: KnownCaller,
    name: string,
    wanted: TaskSpec,
    known: ServiceRecord | undefined,
  ): Promise<TaskSpec> {
    const spec: TaskSpec = { ...wanted, name, lifetime: 'service' };
    await this.#deps.tasks.check(spec);
    this.#refuseForeign(caller, spec, known);
    const had = known === undefined ? [] : publishedBy(known.spec).map(({ port }) => port);
    const ofSystem = publishedBy(spec).find(
      ({ port }) => port < systemPorts && !had.includes(port),
    );
    if (ofSystem !== undefined && !hasRole(caller.principal.role, 'operator')) {
      throw portOfSystem(ofSystem.port);
    }
    return spec;
  }

  /** Registries take their time, in which a secret of the caller may have become that of others. */
  async #imageFor(
    caller: KnownCaller,
    spec: TaskSpec,
    name: string | undefined,
    known: ServiceRecord | undefined,
  ) {
    const image = await this.#deps.imageByDigest(name);
    this.#refuseForeign(caller, spec, known);
    return image;
  }

  /** What a service has, it keeps when an operator changes it, also if its owner may use it no more. */
  #refuseForeign(caller: KnownCaller, spec: TaskSpec, service: ServiceRecord | undefined): void {
    const known = service && this.#deps.services.find(service.name);
    this.#deps.tasks.refuseForeign(caller, spec, service, (kind, name) => {
      return known !== undefined && servicesUse[kind](known, name);
    });
  }

  /** As it is when nothing is different. Throws UNSATISFIABLE. */
  #with(service: ServiceRecord, spec: TaskSpec, told: string | null): ServiceRecord {
    const known = (spec.image === service.spec.image && service.image) || null;
    const image = told ?? known;
    if (image === known && isDeepStrictEqual(service.spec, spec)) return service;
    this.#deps.queue.refuseImpossible(spec);
    return changed(service, spec, image);
  }

  #find(name: string): ServiceRecord {
    const { services } = this.#deps;
    const service = services.find(name);
    if (service !== undefined) return service;
    const names = services.all.map((each) => each.name);
    throw noSuch('service', name, names);
  }

  #findToHandle(caller: KnownCaller, name: string): ServiceRecord {
    const service = this.#find(name);
    if (!this.#deps.tasks.isOwner(caller, service)) requireRole(caller, 'operator');
    return service;
  }

  #fresh(
    name: string,
    owner: string,
    version: Pick<ServiceRecord, 'spec' | 'image' | 'isEach'>,
  ): ServiceRecord {
    const { services, queue, clock } = this.#deps;
    refuseTooMany('services', services.all, owner, limits.servicesMax);
    if (queue.nodes().some((node) => node.name === name)) throw namedLikeNode(name);
    const why = notForServices.get(name);
    if (why !== undefined) throw notFree(name, why);
    queue.refuseImpossible(version.spec);
    const about = { id: services.newId(), name, owner, createdAt: clock.wallNow(), replicas: 1 };
    const state = { isStopped: false, isProven: false, earlier: [], failure: null };
    return { ...about, ...state, generation: 1, lastGeneration: 1, ...version };
  }

  /** Stores a change that keeps the service in its project. */
  async #save(service: ServiceRecord, call: Pick<Call, 'caller' | 'commit'>): Promise<ServiceView> {
    checkVolumeProjects(this.#deps, service, service.project);
    return await this.#store(service, call);
  }

  async #store(
    service: ServiceRecord,
    { caller, commit }: Pick<Call, 'caller' | 'commit'>,
    related: readonly Step[] = [],
  ): Promise<ServiceView> {
    refuseSharing(service);
    if (!service.isStopped && service.replicas > 0)
      this.#deps.tasks.checkLinks(caller, service.spec);
    if (service.spec.volumes !== undefined && !service.isStopped) {
      for (let number = 2; number <= service.replicas; number++)
        this.#refuseForeign(caller, specOfNumbered(service.spec, number), service);
    }
    this.#refuseTaken(service);
    await this.#deps.services.save(service, commit, related);
    return this.#view(service);
  }

  /** A port of the gateways leads to one service. */
  #refuseTaken({ name, spec }: ServiceRecord): void {
    const own = publishedBy(spec).map(({ port }) => port);
    if (own.length === 0) return;
    const others = this.#deps.services.all.filter((other) => other.name !== name);
    const taken = others.flatMap((other) =>
      publishedBy(other.spec).map(({ port }) => ({ port, by: other.name })),
    );
    const double = own.find((port, at) => own.indexOf(port) !== at);
    const conflict = taken.find(({ port }) => own.includes(port));
    if (conflict !== undefined || double !== undefined) {
      throw new MusterError('CONFLICT', `port ${conflict?.port ?? double} is published already`, {
        details: `it leads to ${conflict?.by ?? 'another port of this service'}`,
        suggestion: 'publish another one',
      });
    }
    if (own.length + taken.length > limits.publishedPortsMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'there are too many published ports', {
        details: `at most ${limits.publishedPortsMax}`,
      });
    }
  }

  /** What runs well is of no use to those who come to a port that leads elsewhere. */
  async #viewsWithPorts(services: readonly ServiceRecord[]): Promise<ServiceView[]> {
    const isPublished = services.some(({ spec }) => publishedBy(spec).length > 0);
    const taken = isPublished ? await this.#deps.gateways.takenPorts() : new Map<number, string>();
    return services.map((service) => {
      const view = this.#view(service);
      const [problem = null] = publishedBy(service.spec).flatMap(
        ({ port }) => taken.get(port) ?? [],
      );
      return { ...view, reason: view.reason ?? problem };
    });
  }

  #view(service: ServiceRecord): ServiceView {
    const { dispatcher } = this.#deps.queue;
    const { failure, spec } = service;
    const replicas = replicasOf(service, dispatcher);
    return {
      name: service.name,
      ...stateOf({ ...service, replicas }, this.#members(service)),
      replicas,
      each_node: service.isEach ?? false,
      url: urlOf(service, dispatcher),
      private_ports: Object.entries(spec.ports ?? {}).flatMap(([name, port]) =>
        port.private ? String(port.number ?? name) : [],
      ),
      version: service.generation,
      owner: service.owner,
      project: service.project?.name ?? null,
      image: spec.image ?? null,
      command: spec.command,
      created_at: isoTime(service.createdAt),
      failure: failure && {
        version: failure.generation,
        reason: failure.reason,
        at: isoTime(failure.at),
      },
    };
  }

  #replicas(service: ServiceRecord): NonNullable<ServiceView['tasks']> {
    const { dispatcher } = this.#deps.queue;
    return this.#members(service).map((member) => ({
      id: member.taskId,
      version: member.generation,
      state: member.state,
      is_ready: member.isReady,
      node: dispatcher.node(dispatcher.task(member.taskId)?.nodeId ?? '')?.name ?? null,
      restarts: member.failures,
      reason: member.reason,
    }));
  }

  /** Of one that waits for a node, the reason says why it finds none. */
  #members({ id }: ServiceRecord): readonly GroupMember[] {
    const { queue, clock } = this.#deps;
    const { dispatcher } = queue;
    const moment = { nowMs: clock.now(), wallMs: clock.wallNow() };
    return membersOf(dispatcher, id, moment).map((member) => {
      const task = member.state === 'queued' ? dispatcher.task(member.taskId) : undefined;
      return task === undefined
        ? member
        : { ...member, reason: dispatcher.explain(moment.wallMs, task.spec, task).summary };
    });
  }
}

/** What is named takes the place of what was; in tables, each entry by itself. */
function mergedSpec(spec: TaskSpec, change: Partial<TaskSpec>): TaskSpec {
  const tables = [
    ...(['env', 'secrets', 'volumes', 'resources', 'requirements', 'limits', 'health'] as const),
  ];
  // One way to ask takes the place of the other.
  const isAskedAnew = change.health?.http !== undefined || change.health?.command !== undefined;
  const health = { ...spec.health };
  if (isAskedAnew) {
    delete health.http;
    delete health.command;
  }
  const known = { ...spec, health };
  const merged = tables.flatMap((name) => {
    const value = change[name];
    return value === undefined ? [] : [[name, { ...known[name], ...value }] as const];
  });
  return { ...spec, ...change, ...Object.fromEntries(merged) };
}

/** Where people open it: at any node that has a gateway, best at one with the port of HTTPS. */
function urlOf({ name, spec }: ServiceRecord, tasks: DispatcherView): string | null {
  if (publicPortNames(spec).length === 0) return null;
  const ports = [...tasks.nodes()].flatMap(({ registration }) => registration?.gateway_port ?? []);
  if (ports.length === 0) return null;
  const port = Math.min(...ports);
  return `https://${name}.local${port === 443 ? '' : `:${port}`}`;
}

/** So many replicas, or one on each machine. What is not said stays; a number ends `each`. */
function scaled(service: ServiceRecord, replicas?: number, eachNode?: boolean): ServiceRecord {
  const wasEach = service.isEach ?? false;
  const isEach = eachNode ?? (wasEach && replicas === undefined);
  // Those that were made for one machine cannot go to another.
  const { spec, image = null } = service;
  const next = isEach === wasEach ? service : changed(service, spec, image);
  const count = isEach ? Math.max(1, service.replicas) : (replicas ?? service.replicas);
  return { ...next, replicas: count, isEach, isStopped: false };
}

function refuseSharing({ spec, isEach }: ServiceRecord): void {
  const [name] = Object.keys(spec.volumes ?? {});
  if (name === undefined || !isEach) return;
  throw new MusterError('INVALID_ARGUMENT', 'a service on each machine has no volumes', {
    details: `${name} is on one machine`,
    suggestion: 'say how many replicas there should be: each has a volume of its own',
  });
}

/**
 * Ports below belong to programs of the machine, as on every Unix: whoever has one when these start, or are
 * restarted, keeps them out, and can ask their users for passwords.
 */
const systemPorts = 1024;

function portOfSystem(port: number): MusterError {
  return new MusterError('PERMISSION_DENIED', `port ${port} belongs to the machines`, {
    details: `those below ${systemPorts} are published by an operator or an admin`,
    suggestion: 'publish one above, such as 8080, or ask an admin',
  });
}

/** Machines look for these names by themselves, and pass what they find all of their traffic. */
const wayOut = 'machines on the network take who has this name for their way to the internet';
/** Names that no service may have, and why. */
const notForServices = new Map([
  ['wpad', wayOut],
  ['isatap', wayOut],
  // Its pages could sign people in there as somebody else.
  ['localhost', 'every machine calls itself so, and its console is there'],
]);

function notFree(name: string, why: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `no service can be called ${name}`, {
    details: why,
    suggestion: 'call the service something else',
  });
}

function namedLikeNode(name: string): MusterError {
  return new MusterError('CONFLICT', 'a node has this name already', {
    details: `${name}.local is that machine`,
    suggestion: 'call the service something else',
  });
}

/** What it is to go back to: the newest that is different, unless one is named. */
function versionOf(service: ServiceRecord, wanted: number | undefined): ServiceVersion {
  const { name, failure } = service;
  const versions = earlierVersions(service);
  const found = versions.find(({ generation }) => generation === (wanted ?? generation));
  if (found !== undefined) return found;
  if (versions.length > 0) {
    throw new MusterError('NOT_FOUND', `${name} has no earlier version ${wanted}`, {
      details: `there are ${versions.map(({ generation }) => generation).join(', ')}`,
      suggestion: `see: muster services show ${name}`,
    });
  }
  throw new MusterError('CONFLICT', 'there is nothing to go back to', {
    details:
      failure === null
        ? `${name} was never anything else that worked`
        : `${name} went back already: version ${failure.generation} did not work`,
    suggestion: `deploy what it should be: muster deploy ${name} -- COMMAND`,
  });
}
