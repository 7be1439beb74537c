/** Plans the deployment of a Compose project against the current state of the cluster. */

import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { parseNodeSelector } from '../../../core/scheduler/placement/selector.ts';
import { PolicyRejection } from '../../../core/scheduler/placement/task-policy.ts';
import { ownerOf } from '../../../core/tasks/admission/admission.ts';
import { diffFields, hiddenValue, withoutValues } from '../../../domain/changes/field-diff.ts';
import { stalePlan } from '../../../domain/changes/plan.ts';
import { droppedVolumes, volumeLoss } from '../../../domain/changes/spec-changes.ts';
import { type ApiRole, userOfActor } from '../../../domain/roles.ts';
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { withoutTime } from '../../../domain/tasks/file-tree.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf, writesToShare } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  checkOwnerQuota,
} from '../../../platform/store/controller/collection.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import { defaultGatewaySettings } from '../../gateway/model/settings.ts';
import { isWebPort } from '../../gateway/model/web-ports.ts';
import type { ProjectBatch } from '../../services/controller/validation.ts';
import { serviceLimits } from '../../services/limits.ts';
import { comparedServices, serviceLosses, signInLoss } from '../../services/model/changes.ts';
import { inheritImageVolumes } from '../../services/model/image-volumes.ts';
import { checkProjectAddress } from '../../services/model/project-routes.ts';
import {
  gatewaySettingsOf,
  type ServiceRecord,
  usesSecret,
  withNewVersion,
} from '../../services/model/service.ts';
import { storageChangeError } from '../../services/model/storage-changes.ts';
import { checkSecretChange } from '../../services/projects/admission.ts';
import {
  checkProjectDirectory,
  checkSecretProject,
  volumeNamesOf,
} from '../../services/projects/controller.ts';
import { anonymousVolumeName } from '../../services/projects/model/names.ts';
import {
  allowPrivilegedCommand,
  type ComposeProject,
  isSameProject,
  type ProjectService,
} from '../../services/projects/model/project.ts';
import { movedMount } from '../../volumes/model/replication.ts';
import type { projects as endpoints, ProjectPlanView } from '../api.ts';
import {
  type AccessContext,
  confirmationOf,
  lossConfirmationOf,
  outsideAccessOf,
} from '../model/access.ts';
import { bindVolumeChanges } from '../model/bind-volumes.ts';
import {
  grantFor,
  missingConfirmation,
  missingNoLocks,
  type ProjectVersion,
  withConfirmation,
} from '../model/confirmation.ts';
import { nodePathOf } from '../model/host-paths.ts';
import { resolvePath } from '../model/loader/paths.ts';
import type { Value } from '../model/loader/value.ts';
import { type Permission, type Placement, placeProject } from '../model/placement.ts';
import { invalidProject, missingPermissions } from '../model/refusal.ts';
import { servicesToReconnect, shareNetworks } from '../model/shared-networks.ts';
import type { Scope, ServiceOptions } from '../model/translate/draft.ts';
import { applyGatewayOptions, reportGatewayGaps } from '../model/translate/gateway.ts';
import { labelledDomainsOf } from '../model/translate/traefik.ts';
import { translateProject } from '../model/translate/translate.ts';
import { chooseImage, type ImageChoice } from './images.ts';
import type { ProjectDeps } from './project-deps.ts';
import {
  mergedSource,
  openSource,
  type StoredSource,
  sealSource,
  serviceSettingsOf,
  sourceOf,
  withStoredValues,
} from './source.ts';

type Request = Input<typeof endpoints.deploy>;
type Placed = Placement['services'][number];

/** The project directory of a pasted file. No project name can be derived from it. */
const unnamedDirectory = '/_';

const hash = (text: string) => createHash('sha256').update(text).digest('hex');

/** The text of everything in a request that determines what the project runs. */
function contentOf(request: Request): string {
  const {
    confirmed_access: _access,
    allow_privileged: _privileged,
    allow_storage_change: _storage,
    adopt: _adopt,
    force_recreate: _recreate,
    ignore_edits: _edits,
    node: _node,
    plan_id: _plan,
    confirmed_losses: _losses,
    show_values: _values,
    ...content
  } = request;
  const paths = Object.entries(content.paths ?? {}).map(
    ([path, { files, ...rest }]) =>
      [path, { ...rest, ...(files && { files: files.map(withoutTime) }) }] as const,
  );
  return canonicalJson({ ...content, ...(content.paths && { paths: Object.fromEntries(paths) }) });
}

/** One request to plan or deploy a project. */
export class Deployment {
  readonly #deps: ProjectDeps;
  readonly #request: Request;
  readonly #caller: AuthenticatedCaller;
  readonly #scope: Scope;
  readonly #project: ComposeProject;
  readonly #owner: string;
  readonly #version: ProjectVersion;
  readonly #placement: Placement;
  /** See `shareNetworks`. */
  readonly #joinedNetworks: readonly string[];
  readonly #permissions: Permission[] = [];
  /** See `bindVolumeChanges`. */
  readonly #superseded: ReadonlyMap<string, boolean>;
  readonly #declared: StoredSource['declared'];

  constructor(deps: ProjectDeps, received: Request, caller: AuthenticatedCaller) {
    const request = withStoredValues(deps, received, caller);
    this.#deps = deps;
    this.#request = request;
    this.#caller = caller;
    const directory = resolvePath('/', request.directory ?? unnamedDirectory);
    const byPath = <Entry>(entries: Readonly<Record<string, Entry>> = {}) =>
      new Map(
        Object.entries(entries).map(([path, entry]) => [resolvePath(directory, path), entry]),
      );
    const [files, paths] = [byPath(request.files), byPath(request.paths)];
    const variables = new Map(Object.entries(request.environment ?? {}));
    const source = {
      directory,
      read: (path: string) => files.get(path),
      describe: (path: string) => paths.get(path),
      variable: (name: string) => variables.get(name),
      withheldSecrets: request.withheld?.secrets,
    };
    const {
      name,
      compose_files = ['compose.yaml'],
      env_files: envFiles,
      profiles,
      services,
    } = request;
    this.#scope = translateProject(source, {
      files: compose_files,
      name,
      envFiles,
      profiles,
      services,
    });
    const { project } = this.#scope;
    // After an edit of the stored source, the project can still be deployed from its directory.
    const isEdit =
      request.withheld !== undefined &&
      deps.services.findProject(project.name)?.directory === directory;
    this.#project = { name: project.name, ...((project.isNameDerived || isEdit) && { directory }) };
    const drafts = [...this.#scope.drafts.values()];
    this.#declared = Object.fromEntries(drafts.map(({ key, options }) => [key, { ...options }]));
    for (const { key, options } of drafts) {
      const { stopped: _, ...settings } = request.service_settings?.[key] ?? {};
      Object.assign(options, structuredClone(settings));
    }
    // The request type is read-only, so a deep copy is safe to treat as mutable.
    applyGatewayOptions(this.#scope, structuredClone(request.gateway ?? {}) as ServiceOptions);
    reportGatewayGaps(this.#scope, (service) => deps.services.find(service)?.gateway);
    this.#owner = deps.services.findProject(project.name)?.owner ?? caller.principal.actor;
    this.#joinedNetworks = shareNetworks(this.#scope, this.#owner, deps.services.all);
    // Without the caller, anyone who knows the files could repeat the request and use its confirmation.
    const digest = deps.secrets.digestOf(`${caller.principal.id}\n${contentOf(request)}`);
    this.#version = { project: project.name, digest };
    this.#placement = this.#place();
    this.#superseded = this.#checkBinds();
    this.#permissions.push(
      ...this.#privileges(),
      ...this.#placement.permissions,
      ...this.#confirmations(),
    );
  }

  /** Returns the plan. Rejects only if the caller may not change the project. */
  async plan(): Promise<ProjectPlanView> {
    this.#checkOwner();
    // Skip the checks of the services if the project is invalid, because they would only report
    // follow-on errors.
    if (this.#scope.project.diagnostics.problems.length > 0) return this.#view([]);
    const records = (await this.#prepare(true))().map(({ service }) => service);
    return this.#view([...records, ...this.#reconnected(records)]);
  }

  /** Stores the project, and returns the plan that was applied. */
  async apply(commit: AuditedCommit): Promise<ProjectPlanView> {
    const { services, secrets, files, clock } = this.#deps;
    this.#throwIfRefused(await this.plan());
    this.#checkUploads();
    for (const { text } of [...this.#scope.drafts.values()].flatMap((draft) => draft.inlineFiles)) {
      await files.storeBlob(this.#caller, hash(text), Readable.from([Buffer.from(text)]));
    }
    const finish = await this.#prepare(false);
    // Nothing is awaited from here until the commit, so the checks still hold when it is applied.
    this.#checkOwner();
    const prepared = finish();
    const saved = prepared.map(({ service }) => service);
    const reconnected = this.#reconnected(saved);
    const plan = this.#view([...saved, ...reconnected]);
    this.#throwIfRefused(plan);
    const { name } = this.#project;
    if ((this.#request.plan_id ?? plan.plan_id) !== plan.plan_id) throw stalePlan(name);
    const known = services.findProject(name);
    const creator = ownedBy(this.#caller.principal);
    const { owner, ownerId } = known ?? creator;
    if (known === undefined)
      checkOwnerQuota('projects', services.projects, owner, gatewayLimits.servicesMax);
    const values = [...this.#scope.secrets].filter(
      ([secret, value]) => !secrets.holds(secret, value),
    );
    const secretSteps = values.map(
      ([secret, value]) => secrets.prepare(secret, creator, value).step,
    );
    const union = (earlier: readonly string[] = [], added: Iterable<string>) => [
      ...new Set([...earlier, ...added]),
    ];
    const existing = (names: readonly string[] = []) =>
      names.filter((one) => this.#deps.volumes.find(one));
    const own = saved
      .flatMap(volumeNamesOf)
      .filter((volume) => !this.#scope.externalVolumes.has(volume));
    const project = {
      ...this.#project,
      owner,
      ownerId,
      createdAt: known?.createdAt ?? clock.wallNow(),
      deployedAt: clock.wallNow(),
      deployedFrom: this.#scope.source.directory,
      source: sealSource(this.#deps, name, this.#source()),
      nodeId: this.#placement.node?.id ?? known?.nodeId ?? null,
      secrets: union(
        known?.secrets.filter((one) => secrets.find(one)),
        this.#scope.secrets.keys(),
      ),
      volumes: union(existing(known?.volumes), own),
      copies: union(
        existing(known?.copies),
        this.#placement.services.flatMap(({ copies }) => copies),
      ),
    };
    const related = [
      ...secretSteps,
      ...prepared.flatMap((one) => one.related),
      ...this.#deps.volumes.markSuperseded(this.#superseded, this.#project),
    ];
    const changes = { saved: [...saved, ...reconnected], removed: this.#obsolete(), related };
    await services.saveProject(name, project, changes, commit.withAuditFields({ subject: name }));
    return plan;
  }

  #throwIfRefused({ problems, permissions }: ProjectPlanView): void {
    if (problems.length > 0) throw invalidProject(problems);
    if (permissions.length > 0) throw missingPermissions(permissions);
  }

  #checkOwner(): void {
    const { services, access } = this.#deps;
    const { name } = this.#project;
    const known = services.findProject(name);
    for (const owned of [...(known ? [known] : []), ...services.inProject(name)]) {
      access.require(this.#caller, 'project.manage', owned);
      access.requireEntrust(
        this.#caller,
        owned,
        `the project ${name}`,
        'choose another name with --project',
      );
    }
    if (this.#request.adopt) return;
    this.#attempt(this.#scope.project.root, () => checkProjectDirectory(known, this.#project));
  }

  #checkUploads(): void {
    const { source } = this.#scope;
    const missing = this.#placement.services
      .flatMap(({ uploads }) => uploads)
      .find((path) => !source.describe(path)?.files);
    if (missing === undefined) return;
    throw new MusterError('INVALID_ARGUMENT', `the content of ${missing} has not been uploaded`, {
      suggestion: 'upload the paths that the plan lists in `uploads`, and deploy again',
    });
  }

  /** An existing service keeps its owner, whose role decides the runtime. */
  #demandFor(service: string, spec: TaskSpec) {
    const { services, queue, admission } = this.#deps;
    const request = { caller: this.#caller, work: services.find(service) };
    return queue.dispatcher.demandFor(admission.withDefaults(spec, request), ownerOf(request));
  }

  #place(): Placement {
    const { services, volumes, queue } = this.#deps;
    const { project, drafts, externalVolumes } = this.#scope;
    const { node: selector, build_contexts: contexts = {}, allow_untrusted } = this.#request;
    const selectorProblem = selector === undefined ? null : parseNodeSelector(selector).problem;
    if (selectorProblem !== null)
      throw new MusterError('INVALID_ARGUMENT', 'the node selector is not valid', {
        details: selectorProblem,
      });
    if (drafts.size === 0) return { node: null, services: [], permissions: [] };
    for (const [name, at] of externalVolumes) {
      if (volumes.find(name) === undefined)
        at.note(
          `the external volume ${name} does not exist yet, so it starts empty unless it is imported`,
        );
    }
    const nodes = [...queue.dispatcher.nodes()].filter(({ removed }) => !removed);
    const current = services.inProject(project.name).flatMap(({ spec }) => volumesOf(spec));
    const known = services.findProject(project.name);
    const { origin, node_directory: nodeDirectory, copy: copies } = this.#request;
    const moved = volumes.all.flatMap((volume) => {
      const isOwn = isSameProject(this.#project, volume.project);
      return isOwn && this.#deps.access.may(this.#caller, 'volume.manage', volume)
        ? (volume.movedFrom ?? [])
        : [];
    });
    return placeProject(this.#scope, {
      version: this.#version,
      nodes: nodes.filter(({ online }) => online),
      demandFor: (service, spec) => this.#demandFor(service, spec),
      // The load of the nodes must not move a project between its plan and its deployment.
      currentNodeId: known?.nodeId ?? this.#request.plan_id?.split('.')[1] ?? null,
      isTied:
        selector === undefined &&
        nodes.some(({ id }) => id === known?.nodeId) &&
        // Keep a project that writes to a local shared directory on its node. The scheduler tracks
        // where volumes are, but not where such data is.
        services
          .inProject(project.name)
          .some(({ member, spec }) => member?.isColocated && writesToShare(spec, 'local')),
      selector,
      keptNetworks: services.inProject(project.name).flatMap(({ name, member, spec }) => {
        const key = member?.key ?? name;
        const isOmitted = !drafts.has(key) && project.root.get('services')?.get(key) !== undefined;
        return isOmitted ? (spec.project_network ?? []) : [];
      }),
      binds: { origin, nodeDirectory, copies },
      adjust: (spec, node) =>
        inheritImageVolumes(
          withConfirmation(
            allow_untrusted ? { ...spec, allow_untrusted } : spec,
            node,
            nodes,
            this.#version,
          ),
          services.find(spec.name ?? '') ?? this.#importedVolumes(spec.name),
        ),
      surroundings: {
        hash,
        gatewayPorts: new Set(
          nodes
            .flatMap(({ registration }) => registration?.gateway_port ?? [])
            .filter((port) => !isWebPort({ port })),
        ),
        buildContext: (key) => (Object.hasOwn(contexts, key) ? contexts[key] : undefined),
        storedOptions: (name) => services.find(name)?.gateway,
        ignoresEdits: this.#request.ignore_edits,
        mountedVolume: (name, target) =>
          volumesOf(services.find(name)?.spec).find((mount) => mount.target === target)?.name,
        movedMount: (bind) => {
          if (bind.access === 'copied') return undefined;
          const path = nodePathOf(bind, this.#scope.source.directory, nodeDirectory);
          const source = origin?.real_paths[path] ?? path;
          return movedMount({ source, target: bind.target, writable: !bind.isReadOnly }, moved);
        },
        existingSeed(name) {
          if (volumes.findUsed(name) === undefined) return undefined;
          return current.find((mount) => mount.name === name)?.seed ?? [];
        },
      },
    });
  }

  /** Reports the bind mounts that would get other storage, or the same path on another node. */
  #checkBinds(): ReadonlyMap<string, boolean> {
    const { services, volumes, access } = this.#deps;
    const { node, services: placed } = this.#placement;
    const { name: project } = this.#project;
    const { conflicts, superseded } = bindVolumeChanges(this.#scope, placed, {
      spec: (name) => services.find(name)?.spec,
      volume: (name) => {
        const volume = volumes.findUsed(name);
        if (volume?.project?.name !== project) return undefined;
        return access.may(this.#caller, 'volume.manage', volume) ? volume : undefined;
      },
    });
    if (this.#request.allow_storage_change) return superseded;
    for (const { at, error } of conflicts) this.#report(at, error);
    const isMoved = node !== null && node.id !== services.findProject(project)?.nodeId;
    for (const { name, member, spec } of services.inProject(project)) {
      const leavesNode = isMoved || placed.some((it) => it.draft.name === name && !it.isColocated);
      if (!leavesNode || !member?.isColocated || !writesToShare(spec, 'local')) continue;
      const details = 'it writes to a directory of its node, and could start on another node';
      this.#report(this.#scope.project.root, storageChangeError(name, details));
    }
    return superseded;
  }

  /** Omits the access that the project's stored services have already. */
  #outsideAccess(): readonly string[] {
    const { services, secrets, volumes, access } = this.#deps;
    const stores = { secret: secrets, volume: volumes, service: services };
    const context: AccessContext = {
      // The file of an exported source can claim any directory, so no mount counts as inside it.
      directory: this.#request.withheld ? '/dev/null' : this.#scope.source.directory,
      otherOwnerOf: (kind, name) => {
        const found = stores[kind].find(name);
        return found && !access.owns(this.#caller, found) ? found.owner : undefined;
      },
    };
    const accessOf = (all: readonly { readonly spec: TaskSpec }[]) =>
      new Set(all.flatMap(({ spec }) => outsideAccessOf(spec, context)));
    const current = accessOf(services.inProject(this.#project.name));
    const domains = [...this.#scope.drafts.values()].flatMap((draft) =>
      labelledDomainsOf(draft, services.find(draft.name)?.gateway?.domains),
    );
    return [
      ...accessOf(this.#placement.services),
      ...domains,
      ...this.#joinedNetworks,
      ...this.#inheritedAccess(),
    ].filter((one) => !current.has(one));
  }

  /** A file in any directory can set `name`, and would then get what was confirmed for that project. */
  #inheritedAccess(): readonly string[] {
    const { services } = this.#deps;
    const { name } = this.#project;
    const known = services.findProject(name);
    const from = known?.deployedFrom ?? known?.directory;
    const isIntended = this.#request.name !== undefined || this.#request.adopt;
    if (isIntended || from === undefined || from === this.#scope.source.directory) return [];
    return services.inProject(name).some(({ spec }) => spec.confirmation)
      ? [`the paths and privileges of the project ${name} in ${from}, which it replaces`]
      : [];
  }

  /** One permission for each node whose owner has yet to confirm this version. */
  #confirmations(): Permission[] {
    const { services, queue } = this.#deps;
    // A privileged service trusts the rest of its project, so every change needs confirmation again.
    const privilegedOn = services
      .inProject(this.#project.name)
      .filter(({ spec }) => privilegedReasons(spec).length > 0)
      .flatMap(({ spec }) => spec.confirmation?.nodes ?? []);
    return [...queue.dispatcher.nodes()].flatMap((node) => {
      const specs = this.#placement.services.flatMap((one) => (one.node === node ? one.spec : []));
      const grant = grantFor(node, specs);
      const wasPrivileged =
        privilegedOn.includes(node.id) && !node.removed && !node.allowsPrivileged;
      const privileged = grant.privileged || wasPrivileged;
      return (
        missingConfirmation(node, this.#version, { ...grant, privileged }) ??
        this.#missingNoLocks(node) ??
        []
      );
    });
  }

  #missingNoLocks(node: Placed['node']): Permission | undefined {
    const deployed = this.#placement.services
      .filter((one) => one.node === node)
      .map(({ draft: { name, replicas, isStartFirst }, spec }) => {
        const count = replicas === 'each' ? 1 : replicas;
        const { isolationLevels } = this.#demandFor(name, spec);
        return { name, spec, isolationLevels, containers: isStartFirst ? 2 * count : count };
      });
    const replaced = [...this.#scope.drafts.values(), ...this.#obsolete()].map(({ name }) => name);
    const others = this.#deps.services.all
      .filter(
        ({ name, spec }) => spec.confirmation?.nodes.includes(node.id) && !replaced.includes(name),
      )
      .map(({ name, spec, owner, replicas }) => {
        const { isolationLevels } = this.#deps.queue.dispatcher.demandFor(spec, owner);
        return { name, spec, isolationLevels, containers: replicas };
      });
    return missingNoLocks(node, this.#version, deployed, others);
  }

  /** @param spec The admitted spec of a service. */
  async #chooseImage(
    spec: TaskSpec,
    isPlanOnly: boolean,
    fromRegistry: () => Promise<string | null>,
  ): Promise<ImageChoice> {
    const { services, queue, links, access } = this.#deps;
    const placed = this.#placement.services.find(({ draft }) => draft.name === spec.name);
    if (placed === undefined || spec.image === undefined) return { image: null };
    const { name: service, pullPolicy } = placed.draft;
    const { id, name, isUntrusted } = placed.node;
    const usesMachine =
      !isUntrusted &&
      access.may(this.#caller, 'workload.usePrivileges') &&
      this.#demandFor(service, spec).role === 'admin';
    const mayPin =
      [this.#deps.ownNodeId(), this.#request.origin?.node_id].includes(id) ||
      queue.dispatcher.hasStartedNode(this.#caller.principal.actor, id);
    const stored = services.find(service);
    const owner = stored?.owner ?? this.#caller.principal.actor;
    return await chooseImage(links, {
      ...{ service, isPlanOnly, fromRegistry, name: spec.image },
      policy: pullPolicy ?? (this.#request.pull ? 'always' : 'missing'),
      known: [stored, ...services.inProject(this.#project.name)].find(
        (it) => it?.owner === owner && it.spec.image === spec.image,
      ),
      node: usesMachine ? { id, name, mayPin } : null,
    });
  }

  /** See `ImageChoice.renewal`. Only the services of admins keep a tag's image on their nodes. */
  async #renewTag(spec: TaskSpec, source: NonNullable<ImageChoice['renewal']>): Promise<void> {
    const { links, queue } = this.#deps;
    const { name: service = '', image: name = '' } = spec;
    const placed = this.#placement.services.find(({ draft }) => draft.name === service);
    if (this.#demandFor(service, spec).role !== 'admin') return;
    const nodes = placed?.isColocated ? [placed.node] : [...queue.dispatcher.nodes()];
    await Promise.all(
      nodes
        .filter(
          (it) =>
            it.online && it.features.has('image') && (!it.isUntrusted || spec.allow_untrusted),
        )
        .map(({ id }) => links.request(id, 'image_tag_renew', { service, name, source })),
    );
  }

  /** The named and anonymous volumes that the deployment would create. */
  #newVolumes(): ProjectPlanView['new_volumes'] {
    const { volumeKeys, externalVolumes } = this.#scope;
    const mounted = this.#placement.services.flatMap(({ draft, spec, node }) =>
      volumesOf(spec)
        .filter(
          ({ name, target }) =>
            volumeKeys.has(name) ||
            externalVolumes.has(name) ||
            name === anonymousVolumeName(this.#project.name, draft.key, target),
        )
        .map(({ name }) => ({ name, node: node.name })),
    );
    return mounted.filter(
      ({ name }, at) =>
        !this.#deps.volumes.find(name) && mounted.findIndex((it) => it.name === name) === at,
    );
  }

  /** The volumes of its image with which a new service starts, in the form of a stored service. */
  #importedVolumes(service: string | undefined) {
    const { key = '' } = this.#scope.drafts.values().find(({ name }) => name === service) ?? {};
    const paths = new Map(Object.entries(this.#request.image_volumes ?? {})).get(key);
    const volumes = paths?.map((target) => ({
      name: anonymousVolumeName(this.#project.name, key, target),
      target,
    }));
    return volumes && { spec: { volumes }, imageVolumes: volumes.map(({ name }) => name) };
  }

  /** Moves the projects whose private networks this one joins to the shared router. */
  #reconnected(own: readonly ServiceRecord[]): ServiceRecord[] {
    const { services, access, admission } = this.#deps;
    const caller = this.#caller;
    const moved: ServiceRecord[] = [];
    for (const { at, service, network } of servicesToReconnect(
      this.#scope,
      this.#owner,
      services.all,
    )) {
      this.#attempt(at, () => {
        access.require(caller, 'project.manage', service);
        const spec = derivedSpec(service.spec, { ...service.spec, project_network: network });
        admission.check(['command', 'access', 'restart'], spec, {
          caller,
          work: service,
          alreadyUses: () => true,
        });
        const { isStopped, exits = [], image = null } = service;
        const next = { ...withNewVersion(service, spec, image, true), isStopped, exits };
        checkProjectAddress(next, [...services.all, ...own, ...moved]);
        moved.push(next);
      });
    }
    return moved;
  }

  #privileges(): Permission[] {
    const uses = this.#placement.services.flatMap(({ draft, spec }) => {
      const reasons = privilegedReasons(spec);
      return reasons.length === 0 ? [] : `${draft.key} (${reasons.join(', ')})`;
    });
    if (uses.length === 0) return [];
    const reason = `privileged access to the node is needed by ${uses.join(', ')}`;
    const flag = { reason, node: null, command: allowPrivilegedCommand };
    const isAllowed = this.#deps.access.may(this.#caller, 'workload.usePrivileges');
    return [
      ...(this.#request.allow_privileged ? [] : [flag]),
      ...(isAllowed
        ? []
        : [this.#roleGrant('privileged services require the admin role', 'admin')]),
    ];
  }

  #roleGrant(reason: string, role: ApiRole): Permission {
    const user = userOfActor(this.#caller.principal.actor);
    const command =
      user === null
        ? `muster keys create --name deploy --role ${role}`
        : `muster users role ${user} ${role}`;
    return { reason: `${reason}, which an admin can grant`, node: null, command };
  }

  /** Records the error of a check as a problem at the given value, or as a missing permission. */
  #report(at: Value, error: unknown): undefined {
    if (
      !(error instanceof MusterError) ||
      error.code === 'INTERNAL' ||
      error.code === 'UNAVAILABLE'
    )
      throw error;
    const { code, message, details, suggestion } = error;
    if (code !== 'PERMISSION_DENIED' || error instanceof PolicyRejection)
      return at.problem([message, details, suggestion].filter(Boolean).join('; '));
    const role = /admin role|role admin/.test(`${message} ${details}`) ? 'admin' : 'operator';
    const permission = this.#roleGrant(
      `${at.at.key}: ${message}. This needs the ${role} role`,
      role,
    );
    if (!this.#permissions.some(({ command }) => command === permission.command))
      this.#permissions.push(permission);
    return undefined;
  }

  #attempt<Result>(at: Value, check: () => Result): Result | undefined {
    try {
      return check();
    } catch (error) {
      return this.#report(at, error);
    }
  }

  /** The project's services that the file no longer defines, or that it now gives another name. */
  #obsolete(): readonly ServiceRecord[] {
    const { project, drafts } = this.#scope;
    const defined = project.root.get('services')?.entries();
    const names = new Set([...drafts.values()].map(({ name }) => name));
    return this.#deps.services
      .inProject(project.name)
      .filter(({ name, member, project: owner }) => {
        const key = member?.key ?? name;
        const isOwn = this.#request.adopt === true || isSameProject(this.#project, owner);
        return isOwn && !names.has(name) && (drafts.has(key) || !defined?.has(key));
      });
  }

  /** Validates the services. See `ServiceValidation.prepare` for the two phases. */
  async #prepare(isPlanOnly: boolean) {
    const { operations, services, secrets } = this.#deps;
    const { drafts, externalVolumes } = this.#scope;
    const records: ServiceRecord[] = [];
    const renewed = new Set<string | undefined>();
    const batch: ProjectBatch = {
      project: this.#project,
      isPlanOnly,
      imageOf: async (spec, fromRegistry) => {
        const { image, renewal } = await this.#chooseImage(spec, isPlanOnly, fromRegistry);
        if (renewal) renewed.add(spec.name);
        if (renewal && !isPlanOnly) await this.#renewTag(spec, renewal);
        return image;
      },
      externalVolumes: new Set(externalVolumes.keys()),
      isNewSecret: (name) => this.#scope.secrets.has(name) && secrets.find(name) === undefined,
      otherServices: () => {
        const replaced = new Set([...drafts.values(), ...this.#obsolete()].map(({ name }) => name));
        return [...services.all.filter(({ name }) => !replaced.has(name)), ...records];
      },
    };
    const finishers = await Promise.all(
      this.#placement.services.map(({ draft, spec }) => {
        const { name, replicas, options } = draft;
        const count = replicas === 'each' ? { each_node: true } : { replicas, each_node: false };
        const request = {
          ...options,
          ...count,
          name,
          spec,
          adopt: this.#request.adopt ?? false,
          allow_storage_change: this.#request.allow_storage_change ?? false,
          per_replica_volumes: draft.hasPerReplicaVolumes ?? false,
        };
        return operations.validation
          .prepare(request, this.#caller, batch)
          .catch((error: unknown) => this.#report(draft.at, error));
      }),
    );
    return () => {
      this.#checkSecrets();
      const restarted = new Set<string>();
      return this.#placement.services.flatMap((placed, at) => {
        const { key, name, dependsOn } = placed.draft;
        const prepared = this.#attempt(placed.draft.at, () => finishers[at]?.());
        if (prepared === undefined) return [];
        const known = services.find(name);
        if (known === undefined) {
          const { owner } = prepared.service;
          this.#attempt(placed.draft.at, () =>
            checkOwnerQuota('services', batch.otherServices(), owner, gatewayLimits.servicesMax),
          );
        }
        const isSame = known?.generation === prepared.service.generation;
        const { force_recreate: recreates = false } = this.#request;
        const mustRestart =
          recreates ||
          renewed.has(name) ||
          dependsOn.some((one) => one.followsUpdates && restarted.has(one.name)) ||
          this.#changedSecrets(known).length > 0;
        if (!isSame || mustRestart) restarted.add(key);
        const base = prepared.service;
        const member = this.#memberOf(placed);
        const next =
          isSame && mustRestart
            ? withNewVersion({ ...base, member }, base.spec, base.image ?? null, !recreates)
            : base;
        const { imageVolumes } = known ?? this.#importedVolumes(name) ?? {};
        const service = {
          ...(imageVolumes && { imageVolumes }),
          ...next,
          member,
          isStopped: this.#request.service_settings?.[key]?.stopped ?? false,
        };
        records.push(service);
        return { service, related: prepared.related };
      });
    };
  }

  #checkSecrets(): void {
    const { services, secrets, access } = this.#deps;
    const { root } = this.#scope.project;
    const stored: { readonly owner: string }[] = [...secrets.all];
    for (const name of this.#scope.secrets.keys()) {
      const known = secrets.find(name);
      this.#attempt(root.get('secrets') ?? root, () => {
        if (known === undefined) {
          const owner = this.#caller.principal.actor;
          checkOwnerQuota('secrets', stored, owner, serviceLimits.secretsMax);
          stored.push({ owner });
          return;
        }
        access.require(this.#caller, 'secret.manage', known);
        checkSecretChange({ services, tasks: this.#deps.queue.dispatcher }, name, {
          caller: this.#caller,
          project: this.#project.name,
        });
        access.requireEntrust(
          this.#caller,
          known,
          `the secret ${name}`,
          'rename the secret in this file',
        );
        if (!this.#request.adopt) checkSecretProject(services.all, name, this.#project);
      });
    }
  }

  #memberOf({ draft, isColocated }: Placed): ProjectService {
    const { drafts } = this.#scope;
    const dependants = [...drafts.values()]
      .flatMap(({ dependsOn }) => dependsOn)
      .filter(({ name }) => name === draft.key);
    return {
      key: draft.key,
      dependsOn: draft.dependsOn.map(({ name, condition, isRequired }) => ({
        name: drafts.get(name)?.name ?? name,
        condition,
        isRequired,
      })),
      isColocated,
      ...(draft.networks && { networks: draft.networks }),
      isStopFirst: !draft.isStartFirst && draft.replicas === 1,
      isOneOff: dependants.some(({ condition }) => condition === 'service_completed_successfully'),
    };
  }

  /** The secrets of a stored service that get another value. */
  #changedSecrets(known: ServiceRecord | undefined): string[] {
    return [...this.#scope.secrets].flatMap(([secret, value]) =>
      known && usesSecret(known, secret) && !this.#deps.secrets.holds(secret, value) ? secret : [],
    );
  }

  #changesOf(known: ServiceRecord | undefined, next: ServiceRecord, isMoved: boolean) {
    const { services, operations, queue } = this.#deps;
    const [before, after] = comparedServices(known, next);
    const from = queue.dispatcher.node(services.findProject(this.#project.name)?.nodeId ?? '');
    const changes = [
      ...diffFields(before, after),
      ...(isMoved ? diffFields({ node: from?.name }, { node: this.#placement.node?.name }) : []),
      ...this.#changedSecrets(known).map((name) => ({
        field: `secrets.${name}.value`,
        before: hiddenValue,
        after: hiddenValue,
      })),
    ];
    const showsValues = operations.views.showsValues(
      this.#caller,
      [next],
      this.#request.show_values,
    );
    return showsValues ? changes : withoutValues(changes);
  }

  #losses(records: readonly ServiceRecord[]): string[] {
    const { services } = this.#deps;
    const { allow_storage_change: isAllowed } = this.#request;
    const mounted = mountedVolumesOf(...this.#placement.services.map(({ spec }) => spec));
    // A renamed service does not inherit the sign-in.
    const addsOpenService = records.some(
      ({ name, spec, gateway }) =>
        !services.find(name) && !gateway?.auth && publicPortNames(spec).length > 0,
    );
    return [
      ...records.flatMap((next) => serviceLosses(services.find(next.name), next, isAllowed)),
      ...this.#obsolete().flatMap((service) => [
        ...droppedVolumes(service.spec, undefined)
          .filter((volume) => !isAllowed && !mounted.includes(volume))
          .map((volume) => volumeLoss(volume, service.name)),
        ...(addsOpenService && service.gateway?.auth ? [signInLoss(service)] : []),
      ]),
    ];
  }

  /** The id ends with that of the project's node, for `#place`. */
  #planId(records: readonly ServiceRecord[]): string {
    const { services, secrets } = this.#deps;
    const state = [
      records.map((next) => [next.name, comparedServices(services.find(next.name), next)]),
      this.#obsolete().map(({ id, generation }) => [id, generation]),
      [...this.#scope.secrets].map(([name, value]) => [name, value, secrets.find(name)?.changedAt]),
    ];
    return [secrets.digestOf(canonicalJson(state)), this.#placement.node?.id ?? []]
      .flat()
      .join('.');
  }

  #source(): StoredSource {
    const { services } = this.#deps;
    const { name } = this.#project;
    const { origin, ...withoutOrigin } = this.#request;
    const usesOrigin = this.#placement.services.some(({ node }) => node.id === origin?.node_id);
    const own = sourceOf(usesOrigin ? this.#request : withoutOrigin, this.#scope, this.#declared);
    const earlier = openSource(this.#deps, services.findProject(name));
    const covered = [...this.#scope.drafts.values(), ...this.#obsolete()].map((it) => it.name);
    const isPartial = services.inProject(name).some((it) => !covered.includes(it.name));
    const merged = earlier && isPartial ? mergedSource(earlier, own) : own;
    // Repeated partial deployments must not grow the record without a limit.
    return JSON.stringify(merged).length > 4 * serviceLimits.composeFileBytesMax ? own : merged;
  }

  #isSourceChanged(): boolean {
    const { services } = this.#deps;
    const members = services.inProject(this.#project.name);
    const earlier = openSource(this.#deps, services.findProject(this.#project.name));
    if (!earlier || members.some((it) => this.#changedSecrets(it).length > 0)) return true;
    const settings = serviceSettingsOf(earlier, members);
    const textOf = ({ options, files, variables }: StoredSource, more: object) =>
      canonicalJson([options, files, variables, more]);
    return (
      textOf(earlier, settings) !==
      textOf(this.#source(), this.#request.service_settings ?? settings)
    );
  }

  /** @param records The services as they would be stored. Those that failed a check are missing. */
  #view(records: readonly ServiceRecord[]): ProjectPlanView {
    const { services, operations } = this.#deps;
    const { problems, notes } = this.#scope.project.diagnostics;
    const outside = this.#outsideAccess();
    const unconfirmed = outside.filter((one) => !this.#request.confirmed_access?.includes(one));
    const losses = problems.length > 0 ? [] : this.#losses(records);
    const missing = [
      ...this.#permissions,
      ...lossConfirmationOf(losses.filter((one) => !this.#request.confirmed_losses?.includes(one))),
      ...(unconfirmed.length > 0 ? [confirmationOf(unconfirmed)] : []),
    ];
    const permissions = [
      ...Map.groupBy(missing, ({ node, command }) => `${node} ${command}`).values(),
    ].flatMap((same) =>
      same[0]
        ? { ...same[0], reason: [...new Set(same.map(({ reason }) => reason))].join('; ') }
        : [],
    );
    const currentNodeId = services.findProject(this.#project.name)?.nodeId;
    const planned = this.#placement.services.map(({ draft, spec, isColocated }) => {
      const { key, name, replicas } = draft;
      const [known, next] = [services.find(name), records.find((record) => record.name === name)];
      const before = known ? gatewaySettingsOf(known) : defaultGatewaySettings;
      const gateway = next ? gatewaySettingsOf(next) : { ...before, ...draft.options };
      const isMoved = isColocated && this.#placement.node?.id !== currentNodeId;
      const changes = next ? this.#changesOf(known, next, isMoved) : [];
      const isKept = next !== undefined && changes.length === 0;
      const action =
        known === undefined
          ? ('create' as const)
          : isKept
            ? ('keep' as const)
            : ('update' as const);
      return {
        key,
        name,
        action,
        changes,
        is_colocated: isColocated,
        replicas: replicas === 'each' ? null : replicas,
        ...summaryOf(spec),
        url: operations.views.expectedUrlOf({ name, spec, gateway }),
        ...gateway,
      };
    });
    const removed = (problems.length > 0 ? [] : this.#obsolete()).map(({ name, member, spec }) => ({
      key: member?.key ?? name,
      name,
      action: 'remove' as const,
      changes: [],
      is_colocated: member?.isColocated ?? false,
      replicas: 0,
      ...summaryOf(spec),
      url: null,
      ...defaultGatewaySettings,
    }));
    return {
      name: this.#project.name,
      plan_id: this.#planId(records),
      losses,
      is_source_changed: this.#isSourceChanged(),
      verdict:
        problems.length > 0
          ? 'invalid'
          : permissions.length > 0
            ? 'needs_permissions'
            : 'deployable',
      node: this.#placement.node?.name ?? null,
      services: [...planned, ...removed],
      problems,
      notes,
      permissions,
      outside_access: outside,
      digest: this.#version.digest,
      new_volumes: this.#newVolumes(),
      uploads: [...new Set(this.#placement.services.flatMap(({ uploads }) => uploads))],
    };
  }
}

function summaryOf(spec: TaskSpec) {
  const ports = Object.values(spec.ports ?? {}).flatMap(
    ({ publish, publish_address, number, protocol }) =>
      publish === undefined
        ? []
        : `${publish_address ? `${publish_address}:` : ''}${publish}:${number}${protocol === 'udp' ? '/udp' : ''}`,
  );
  return {
    image: spec.build ? null : (spec.image ?? null),
    is_built: spec.build !== undefined,
    restart: spec.restart ?? 'always',
    ports,
    volumes: mountedVolumesOf(spec),
  };
}
