/** Handlers for the project endpoints. */

import { randomUUID } from 'node:crypto';
import { assertLossWasShown, lossIdFor } from '../../../domain/changes/loss-id.ts';
import { withoutControllerFields } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import {
  type ServiceRecord,
  type ServiceState,
  withNewVersion,
} from '../../services/model/service.ts';
import { volumeNamesOf } from '../../services/projects/controller.ts';
import { anonymousVolumeName } from '../../services/projects/model/names.ts';
import {
  allDependenciesOf,
  oneOffSpec,
  specForSchedule,
} from '../../services/projects/model/one-off.ts';
import type { ProjectRecord } from '../../services/projects/model/project.ts';
import type { projects as endpoints, ProjectView } from '../api.ts';
import { isBindVolume } from '../model/bind-volumes.ts';
import type { ProjectDeps } from './project-deps.ts';
import { checkSourceAccess, maskedFilesOf, sourceView } from './source.ts';

/** A project has the first of these states that any of its services has. */
const statesByUrgency: readonly ServiceState[] = [
  'failed',
  'failing',
  'unreachable',
  'updating',
  'starting',
  'degraded',
  'running',
  'sleeping',
  'stopped',
  'completed',
];

export class ProjectOperations {
  readonly #deps: ProjectDeps;

  constructor(deps: ProjectDeps) {
    this.#deps = deps;
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: (page, { caller }) => {
      const { items, total } = pageOf(
        this.#deps.services.projects.toSorted((a, b) => compareNames(a.name, b.name)),
        page,
      );
      return {
        total,
        items: items.map((project) => this.#view(caller, project)),
      };
    },
    show: ({ id, directory }, { caller }) => {
      const project = this.#find(id);
      if (directory !== undefined && directory !== (project.deployedFrom ?? directory)) {
        throw new MusterError('CONFLICT', `the project ${id} was deployed from another directory`, {
          suggestion: `if you mean that project, name it or one of its services; see: muster show project/${id}`,
        });
      }
      return this.#view(caller, project);
    },
    source: ({ id, show_values: showsValues = false, mask_secrets: masks }, { caller }) => {
      const project = this.#findAuthorised(caller, id);
      checkSourceAccess(this.#deps, caller, project);
      const view = sourceView(this.#deps, project, showsValues);
      if (!showsValues || !masks) return view;
      return { ...view, masked_files: maskedFilesOf(this.#deps, project) };
    },
    history: ({ id, show_values: wantsValues }, { caller }) => {
      const { services, operations } = this.#deps;
      const project = this.#findAuthorised(caller, id);
      return operations.views.history(
        services.historyOf({ name: id, project }),
        operations.views.showsValues(caller, [project, ...services.inProject(id)], wantsValues),
        id,
      );
    },
    // The YAML parser is loaded on first use, because most controllers never need it.
    plan: async (request, { caller }) => {
      const { Deployment } = await import('./deployment.ts');
      return await (await Deployment.of(this.#deps, request, caller)).plan();
    },
    deploy: async (request, { caller, commit }) => {
      const { Deployment } = await import('./deployment.ts');
      const deployment = await Deployment.of(this.#deps, request, caller);
      const pending = await deployment.planAfterSnapshot();
      const plan = pending ?? (await deployment.apply(commit));
      const { name, plan_id } = plan;
      const project = this.#view(caller, this.#find(name));
      if (pending === null) return { plan, project };
      const id = this.#deps.updates.start(
        'update',
        { kind: 'project', name },
        { caller, commit },
        async (later) =>
          (await Deployment.of(this.#deps, { ...request, plan_id }, caller)).apply(later),
      );
      return { plan, project, operation_id: id };
    },
    oneOff: ({ id, service: key, directory, scheduled }, { caller }) => {
      const { nodeId, directory: deployedFrom = directory } = this.#findAuthorised(caller, id);
      if (directory !== undefined && directory !== deployedFrom) {
        throw new MusterError('CONFLICT', `the project ${id} was deployed from ${deployedFrom}`, {
          suggestion: `if that is the project that you mean, pass --project ${id}`,
        });
      }
      const members = this.#deps.services.inProject(id);
      const service = members.find(({ member }) => member?.key === key);
      if (service === undefined) {
        throw new MusterError('NOT_FOUND', `the project ${id} has no service ${key}`, {
          details: `its services: ${members.map(({ member, name }) => member?.key ?? name).join(', ')}`,
          suggestion: 'deploy the service first; with `scale: 0`, it does not start',
        });
      }
      this.#deps.access.require(caller, 'service.readSpec', service);
      const node = (service.member?.isColocated ? nodeId : null) ?? service.dataNode?.nodeId;
      const spec = oneOffSpec(service, node, randomUUID().slice(0, 8));
      return {
        spec: scheduled ? specForSchedule(spec) : withoutControllerFields(spec),
        dependencies: allDependenciesOf(service, members),
      };
    },
    stop: ({ id }, call) =>
      this.#change(id, call, (service) => ({ ...service, isStopped: true, isAsleep: false })),
    start: ({ id }, call) =>
      this.#change(id, call, (service) => {
        this.#deps.operations.validation.checkStart(call.caller, service);
        this.#checkVolumesAreLocal(this.#find(id), service);
        return { ...service, isStopped: false, exits: [] };
      }),
    restart: ({ id }, call) =>
      this.#change(id, call, (service) => {
        const next = withNewVersion(service, service.spec, service.image ?? null);
        this.#deps.operations.validation.checkStart(call.caller, next);
        this.#checkVolumesAreLocal(this.#find(id), next);
        return { ...next, isAsleep: false };
      }),
    remove: (request, call) => {
      const { id, keep_secrets: keepsSecrets = false, volumes: withData = false } = request;
      const { caller } = call;
      const { volumes } = this.#view(caller, this.#findAuthorised(caller, id));
      if (withData) assertLossWasShown(request.loss_id, dataVolumesOf(volumes));
      const deleted = volumes.filter(({ is_copy }) => is_copy || withData);
      return this.#deps.removals.start(id, deleted, call, (commit) =>
        this.#remove(id, keepsSecrets, { caller, commit }),
      );
    },
  };

  async #remove(
    id: string,
    keepsSecrets: boolean,
    { caller, commit }: Pick<Call, 'caller' | 'commit'>,
  ): Promise<void> {
    const { services, secrets } = this.#deps;
    const project = this.#findAuthorised(caller, id);
    const removed = services.inProject(id);
    const names = new Set(removed.map(({ name }) => name));
    const unused = project.secrets.filter((name) => {
      const secret = secrets.find(name);
      return (
        secret !== undefined &&
        this.#deps.access.may(caller, 'secret.manage', secret) &&
        secrets.usersOf(name).every((user) => names.has(user))
      );
    });
    const related = keepsSecrets ? [] : unused.map((name) => secrets.deletion(name));
    await services.saveProject(id, null, { removed, related }, commit);
  }

  async #change(
    id: string,
    { caller, commit }: Call,
    change: (service: ServiceRecord) => ServiceRecord,
  ): Promise<ProjectView> {
    const { services, operations } = this.#deps;
    const project = this.#findAuthorised(caller, id);
    const saved = services.inProject(id).map(change);
    operations.retry(caller, saved);
    await services.saveProject(id, project, { saved }, commit);
    return this.#view(caller, project);
  }

  /** Throws CONFLICT if a volume has left the project's node, because the service would wait forever. */
  #checkVolumesAreLocal({ name, nodeId }: ProjectRecord, { member, spec }: ServiceRecord): void {
    if (!member?.isColocated) return;
    const { volumes, queue } = this.#deps;
    const moved = mountedVolumesOf(spec)
      .map((volume) => volumes.find(volume))
      .find((volume) => volume !== undefined && volume.nodeId !== nodeId);
    if (moved === undefined) return;
    const nameOf = (id: string | null) => queue.dispatcher.node(id)?.name ?? 'a removed node';
    throw new MusterError(
      'CONFLICT',
      `the project ${name} runs on ${nameOf(nodeId)}, but its volume ${moved.name} is on ${nameOf(moved.nodeId)}`,
      { suggestion: `run: muster volumes move ${name} NODE` },
    );
  }

  #find(name: string): ProjectRecord {
    const { services } = this.#deps;
    const project = services.findProject(name);
    if (project !== undefined) return project;
    throw noSuch(
      'project',
      name,
      services.projects.map((one) => one.name),
    );
  }

  /**
   * Returns a project if the caller may manage each of its services. An admin may have added
   * services with another owner.
   */
  #findAuthorised(caller: AuthenticatedCaller, name: string): ProjectRecord {
    const project = this.#find(name);
    const parts = [project, ...this.#deps.services.inProject(name)];
    for (const part of parts) this.#deps.access.require(caller, 'project.manage', part);
    return project;
  }

  #view(caller: AuthenticatedCaller, project: ProjectRecord): ProjectView {
    const records = this.#deps.services.inProject(project.name);
    const { operations, volumes, secrets, queue } = this.#deps;
    const { name, owner, nodeId, copies } = project;
    const views = records.map((service) => operations.views.visible(caller, service, {}));
    const ofImages = records.flatMap((service) =>
      volumeNamesOf(service).filter((volume) =>
        service.imageVolumes?.some((one) => volume.startsWith(one)),
      ),
    );
    const unnamed = records.flatMap(({ spec, member }) =>
      volumesOf(spec).map(({ target }) => anonymousVolumeName(name, member?.key ?? '', target)),
    );
    const movedPaths = volumes.all.flatMap(({ movedPath }) => movedPath?.name ?? []);
    const own = [...new Set([...project.volumes, ...ofImages, ...movedPaths])].filter(
      (volume) => volumes.find(volume)?.project?.name === name,
    );
    const specs = records.map(({ spec }) => spec);
    const binds = own.filter((volume) => !copies.includes(volume) && isBindVolume(volume, specs));
    const volumeViews = own
      .filter((volume) => !binds.includes(volume))
      .map((volume) => ({
        name: volume,
        is_anonymous: [...ofImages, ...unnamed].includes(volume),
        is_copy: copies.includes(volume),
      }));
    return {
      name,
      state:
        statesByUrgency.find((state) => views.some((view) => view.state === state)) ?? 'stopped',
      node: queue.dispatcher.node(nodeId)?.name ?? null,
      owner,
      services: views.map((service, at) => ({
        key: records[at]?.member?.key ?? service.name,
        service,
      })),
      volumes: volumeViews,
      bind_volumes: binds,
      loss_id: lossIdFor(dataVolumesOf(volumeViews)),
      secrets: project.secrets.filter((secret) => secrets.find(secret) !== undefined),
      access: [
        ...Object.values(project.hosts ?? {}).flatMap(({ paths, unlocked }) => [
          ...Object.entries(paths).map(([path, access]) => `${access}:${path}`),
          ...unlocked.map((path) => `no-locks:${path}`),
        ]),
        ...(project.approved ?? []),
      ],
      created_at: isoTime(project.createdAt),
      deployed_at: isoTime(project.deployedAt),
    };
  }
}

/** Omits the copies of local files, which each deployment uploads again. */
const dataVolumesOf = (volumes: ProjectView['volumes']): readonly string[] =>
  volumes.flatMap(({ name, is_copy }) => (is_copy ? [] : name));
