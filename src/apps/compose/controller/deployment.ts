/** Checks the permissions and services of a Compose deployment, and stores the project. */

import { Readable } from 'node:stream';
import { serviceLockWarning } from '../../../core/scheduler/placement/remote-mounts.ts';
import { allows, unapproved } from '../../../domain/changes/allow.ts';
import { stalePlan } from '../../../domain/changes/plan.ts';
import { overlaps } from '../../../domain/nodes/shares.ts';
import { userOfActor } from '../../../domain/roles.ts';
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  writesToShare,
} from '../../../domain/tasks/storage-spec.ts';
import { MusterError, reworded } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import {
  type AuditedCommit,
  checkOwnerQuota,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { DefinitionNeeds, PlannedDefinition } from '../../backups/controller/definitions.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import type { ProjectBatch } from '../../services/controller/validation.ts';
import { serviceLimits } from '../../services/limits.ts';
import { changedSettings, changesImage } from '../../services/model/changes.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import { checkProjectAddress } from '../../services/model/project-routes.ts';
import { type ServiceRecord, withNewVersion } from '../../services/model/service.ts';
import { storageChangeError } from '../../services/model/storage-changes.ts';
import {
  checkProjectDirectory,
  checkSecretProject,
  volumeNamesOf,
} from '../../services/projects/controller.ts';
import type { ProjectService } from '../../services/projects/model/project.ts';
import { isCopied } from '../../volumes/model/application.ts';
import type { ProjectPlanView } from '../api.ts';
import { approvalOf, confirmationOf } from '../model/access.ts';
import { bindVolumeChanges } from '../model/bind-volumes.ts';
import type { Value } from '../model/loader/value.ts';
import type { Permission, Placement } from '../model/placement.ts';
import { invalidProject, missingPermissions } from '../model/refusal.ts';
import { servicesToReconnect } from '../model/shared-networks.ts';
import {
  approvalsOf,
  bindfsPathsOf,
  forgetMounts,
  inspectHosts,
  newAccess,
  restoredPaths,
} from './deployment-access.ts';
import {
  changedSecrets,
  isSourceChanged,
  lossesOf,
  newVolumes,
  obsoleteServices,
  planId,
  plannedServices,
  sourceToStore,
} from './deployment-diff.ts';
import { chooseServiceImage, renewTag } from './deployment-images.ts';
import {
  hash,
  type PlacedDeployment,
  type Request,
  type Restored,
  translateDeployment,
} from './deployment-input.ts';
import { forRestore, importedVolumes, placeDeployment } from './deployment-placement.ts';
import type { ImageChoice } from './images.ts';
import type { ProjectDeps } from './project-deps.ts';
import { sealSource } from './source.ts';

type Placed = Placement['services'][number];

interface Renewal {
  readonly spec: TaskSpec;
  readonly source: NonNullable<ImageChoice['renewal']>;
}

/** The result of the first phase of validation. See `ServiceValidation.prepare`. */
interface Prepared {
  /** Checks the services against the present state, and returns them as they would be stored. */
  finish(this: void): {
    readonly service: ServiceRecord;
    readonly related: readonly Step[];
    readonly hasNewImage: boolean;
  }[];
  /** The tags that nodes must resolve again, by the name of the service. */
  readonly renewals: ReadonlyMap<string | undefined, Renewal>;
}

/** One request to plan or deploy a project. */
export class Deployment {
  readonly #input: PlacedDeployment;
  readonly #permissions: Permission[] = [];
  /** See `bindVolumeChanges`. */
  readonly #superseded: ReadonlyMap<string, boolean>;

  static async of(
    deps: ProjectDeps,
    received: Request,
    caller: AuthenticatedCaller,
    restored?: Restored,
  ): Promise<Deployment> {
    const translated = translateDeployment(deps, received, caller, restored);
    const hosts = await inspectHosts(translated);
    return new Deployment({ ...translated, hosts, placement: placeDeployment(translated, hosts) });
  }

  constructor(input: PlacedDeployment) {
    this.#input = input;
    this.#superseded = this.#checkBinds();
    this.#permissions.push(...input.placement.permissions);
    for (const { draft, node, spec } of input.placement.services) {
      if (spec.host_access && input.hosts === null)
        this.#needAdmin(`${draft.key} uses host paths, privileges or a build`);
      const written = hostMountsOf(spec).flatMap(({ source, writable }) =>
        writable ? source : [],
      );
      for (const path of bindfsPathsOf(input, node.id).filter((it) => written.includes(it)))
        draft.at.note(
          `unless Docker or Podman runs the project, its file locks in ${path} do not reach the host or other projects: while it runs, do not open a database there, such as SQLite, from outside`,
        );
      const { shares = {} } = input.deps.queue.dispatcher.node(node.id) ?? {};
      const lockWarning = serviceLockWarning(shares, hostMountsOf(spec));
      if (lockWarning !== null) draft.at.note(lockWarning);
    }
  }

  /** Returns the plan. Rejects only if the caller may not change the project. */
  async plan(): Promise<ProjectPlanView> {
    return (await this.#plan()).plan;
  }

  async #plan() {
    this.#checkOwner();
    // Skip the checks of the services if the project is invalid, because they would only report
    // follow-on errors.
    if (this.#input.scope.project.diagnostics.problems.length > 0)
      return { plan: this.#view([]), hasNewImage: false };
    const prepared = (await this.#prepare(true)).finish();
    const records = prepared.map(({ service }) => service);
    return {
      plan: this.#view([...records, ...this.#reconnected(records)]),
      hasNewImage: prepared.some((it) => it.hasNewImage),
    };
  }

  /** Returns the plan if a snapshot must precede it, or else null. Rejects if that plan cannot be applied. */
  async planAfterSnapshot(): Promise<ProjectPlanView | null> {
    const { deps, project, request } = this.#input;
    if (request.skip_backup || !deps.updates.isBackedUp({ kind: 'project', name: project.name }))
      return null;
    const { plan, hasNewImage } = await this.#plan();
    this.#throwIfRefused(plan);
    this.#checkUploads();
    if ((request.plan_id ?? plan.plan_id) !== plan.plan_id) throw stalePlan(project.name);
    if (!hasNewImage) return null;
    // An undo loses the writes after the snapshot, so the download comes first.
    await this.#requireImages(await this.#prepare(false));
    return plan;
  }

  get needs(): DefinitionNeeds {
    const services = this.#input.placement.services.map(({ spec, draft }) => ({
      spec,
      domains: draft.options.domains,
    }));
    return { services, access: newAccess(this.#input) };
  }

  /** Rejects unless the project could be deployed now. */
  async planRestore(): Promise<PlannedDefinition> {
    const { placement, project, request, restored } = this.#input;
    this.#throwIfRefused(await this.plan());
    const approved = restoredPaths(this.#input, restored?.nodeId ?? '');
    const elsewhere = placement.services.find(
      (it) => it.node.id !== restored?.nodeId && hostMountsOf(locatedSpec(it)).some(isCopied),
    );
    if (elsewhere)
      throw new MusterError(
        'CONFLICT',
        `${elsewhere.draft.name} would use the paths of ${elsewhere.node.name}`,
        { suggestion: `repeat the command with: --on ${elsewhere.node.name}` },
      );
    const specs = placement.services.map(locatedSpec);
    return {
      project,
      specs,
      settings: specs.flatMap((spec) => {
        const known = this.#input.deps.services.find(spec.name);
        return changedSettings(known, spec, changedSecrets(this.#input, known));
      }),
      mayWrite: (path) =>
        approved.some(({ source }) => source === path) ||
        request.allow?.includes(`write:${path}`) === true,
      requireImages: async () => await this.#requireImages(await this.#prepare(false)),
      apply: (commit) => this.apply(commit),
    };
  }

  /** Stores the project, and returns the plan that was applied. */
  async apply(commit: AuditedCommit): Promise<ProjectPlanView> {
    const { services, secrets, files, clock } = this.#input.deps;
    this.#throwIfRefused(await this.plan());
    this.#checkUploads();
    for (const { text } of [...this.#input.scope.drafts.values()].flatMap(
      (draft) => draft.inlineFiles,
    )) {
      await files.storeBlob(this.#input.caller, hash(text), Readable.from([Buffer.from(text)]));
    }
    const { finish, renewals } = await this.#prepare(false);
    if (!this.#input.restored) {
      await this.#requireImages({ finish, renewals });
      if (allows(this.#input.request, 'storage-change')) await forgetMounts(this.#input);
    }
    await Promise.all(
      renewals.values().map(({ spec, source }) => renewTag(this.#input, spec, source)),
    );
    // Nothing is awaited from here until the commit, so the checks still hold when it is applied.
    this.#checkOwner();
    const prepared = finish();
    const saved = prepared.map(({ service }) => service);
    const reconnected = this.#reconnected(saved);
    const plan = this.#view([...saved, ...reconnected]);
    this.#throwIfRefused(plan);
    const { name } = this.#input.project;
    if ((this.#input.request.plan_id ?? plan.plan_id) !== plan.plan_id) throw stalePlan(name);
    const known = services.findProject(name);
    const creator = ownedBy(this.#input.caller.principal);
    const { owner, ownerId } = known ?? creator;
    if (known === undefined)
      checkOwnerQuota('projects', services.projects, owner, gatewayLimits.servicesMax);
    const values = [...this.#input.scope.secrets].filter(
      ([secret, value]) => !secrets.holds(secret, value),
    );
    const secretSteps = values.map(
      ([secret, value]) => secrets.prepare(secret, creator, value).step,
    );
    const union = (earlier: readonly string[] = [], added: Iterable<string>) => [
      ...new Set([...earlier, ...added]),
    ];
    const existing = (names: readonly string[] = []) =>
      names.filter((one) => this.#input.deps.volumes.find(one));
    const own = saved
      .flatMap(volumeNamesOf)
      .filter((volume) => !this.#input.scope.externalVolumes.has(volume));
    const project = {
      ...this.#input.project,
      ...approvalsOf(this.#input),
      owner,
      ownerId,
      createdAt: known?.createdAt ?? clock.wallNow(),
      deployedAt: clock.wallNow(),
      deployedFrom: this.#input.deployedFrom,
      source: sealSource(this.#input.deps, name, sourceToStore(this.#input)),
      nodeId: this.#input.placement.node?.id ?? known?.nodeId ?? null,
      secrets: union(
        known?.secrets.filter((one) => secrets.find(one)),
        this.#input.scope.secrets.keys(),
      ),
      secretDigests: this.#input.secrets.digests,
      volumes: union(existing(known?.volumes), own),
      copies: union(
        existing(known?.copies),
        this.#input.placement.services.flatMap(({ copies }) => copies),
      ),
    };
    const related = [
      ...secretSteps,
      ...prepared.flatMap((one) => one.related),
      ...this.#input.deps.volumes.markSuperseded(this.#superseded, this.#input.project),
      ...this.#input.deps.volumes.stepsToSetHomes(
        saved.flatMap(({ location }) => location?.movedPaths ?? []),
      ),
    ];
    const changes = {
      saved: [...saved, ...reconnected],
      removed: obsoleteServices(this.#input),
      related,
    };
    this.#input.deps.operations.retry(this.#input.caller, saved);
    await services.saveProject(name, project, changes, commit.withAuditFields({ subject: name }));
    const copies = project.copies.filter(
      (it) => this.#input.deps.volumes.find(it)?.project?.name === name,
    );
    await this.#input.deps.removals.deleteUnusedCopies(this.#input.caller, copies);
    return plan;
  }

  /** See `ServiceImages.require`. */
  async #requireImages({ finish, renewals }: Prepared): Promise<void> {
    const { deps, placement, scope } = this.#input;
    await deps.operations.images.require(
      finish().map(({ service }) => ({
        service,
        nodeId: service.member?.isColocated ? placement.node?.id : undefined,
        renewal: renewals.get(service.name)?.source,
        secrets: scope.secrets,
      })),
    );
  }

  #throwIfRefused({ problems, permissions, access }: ProjectPlanView): void {
    if (problems.length > 0) throw invalidProject(problems);
    if (permissions.length > 0)
      throw missingPermissions(permissions, unapproved(access, this.#input.request.allow));
  }

  #checkOwner(): void {
    const { services, access } = this.#input.deps;
    const { name } = this.#input.project;
    const known = services.findProject(name);
    for (const owned of [...(known ? [known] : []), ...services.inProject(name)]) {
      access.require(this.#input.caller, 'project.manage', owned);
      access.requireEntrust(
        this.#input.caller,
        owned,
        `the project ${name}`,
        'choose another name with --project',
      );
    }
    if (allows(this.#input.request, 'adopt')) return;
    this.#attempt(this.#input.scope.project.root, () =>
      checkProjectDirectory(known, this.#input.project),
    );
  }

  #checkUploads(): void {
    const { source } = this.#input.scope;
    const missing = this.#input.placement.services
      .flatMap(({ uploads }) => uploads)
      .find((path) => !source.describe(path)?.files);
    if (missing === undefined) return;
    throw new MusterError('INVALID_ARGUMENT', `the content of ${missing} has not been uploaded`, {
      suggestion: 'upload the paths that the plan lists in `uploads`, and deploy again',
    });
  }

  /** Reports the bind mounts that would get other storage, or the same path on another node. */
  #checkBinds(): ReadonlyMap<string, boolean> {
    const { services, volumes, access } = this.#input.deps;
    const { node, services: placed } = this.#input.placement;
    const { name: project } = this.#input.project;
    const { conflicts, superseded } = bindVolumeChanges(this.#input.scope, placed, {
      spec: (name) => services.find(name)?.spec,
      volume: (name) => {
        const volume = volumes.findUsed(name);
        if (volume?.project?.name !== project) return undefined;
        return access.may(this.#input.caller, 'volume.manage', volume) ? volume : undefined;
      },
    });
    if (allows(this.#input.request, 'storage-change')) return superseded;
    for (const { at, error } of conflicts) this.#report(at, error);
    // A project or service that was removed while it was away has no spec left to compare with.
    const before = services.inProject(project).map(locatedSpec);
    const after = placed.map(locatedSpec);
    const usedPaths = before.flatMap(hostMountsOf).filter(({ writable }) => writable);
    const addedPaths = after
      .flatMap(hostMountsOf)
      .filter((it) => it.writable && !usedPaths.some(({ source }) => source === it.source));
    const mounted = mountedVolumesOf(...after);
    for (const volume of volumes.all) {
      const { name, movedPath } = volume;
      if (!movedPath?.isWritten || volume.project?.name !== project || mounted.includes(name))
        continue;
      if (!access.may(this.#input.caller, 'volume.manage', volume)) continue;
      const isAdded = addedPaths.some(({ source }) => overlaps(source, movedPath.source));
      if (services.findProject(project) && !isAdded) continue;
      const details = `the newest files of ${movedPath.source} are in the volume ${name}, which it would not use`;
      this.#report(this.#input.scope.project.root, storageChangeError(project, details, name));
    }
    const isMoved = node !== null && node.id !== services.findProject(project)?.nodeId;
    for (const { name, member, spec } of services.inProject(project)) {
      const leavesNode = isMoved || placed.some((it) => it.draft.name === name && !it.isColocated);
      if (!leavesNode || !member?.isColocated || !writesToShare(spec, 'local')) continue;
      const details = 'it writes to a directory of its node, and could start on another node';
      this.#report(this.#input.scope.project.root, storageChangeError(name, details));
    }
    return superseded;
  }

  /** Moves the projects whose private networks this one joins to the shared router. */
  #reconnected(own: readonly ServiceRecord[]): ServiceRecord[] {
    const { services, access, admission } = this.#input.deps;
    const caller = this.#input.caller;
    const moved: ServiceRecord[] = [];
    for (const { at, service, network } of servicesToReconnect(
      this.#input.scope,
      this.#input.owner,
      services.all,
    )) {
      this.#attempt(at, () => {
        access.require(caller, 'project.manage', service);
        const spec = derivedSpec(service.spec, { ...service.spec, project_network: network });
        admission.check(['access', 'restart'], spec, {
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

  #needAdmin(reason: string): undefined {
    const user = userOfActor(this.#input.caller.principal.actor);
    const command =
      user === null
        ? 'muster keys create --name deploy --role admin'
        : `muster users role ${user} admin`;
    if (this.#permissions.some((it) => it.command === command)) return;
    this.#permissions.push({
      reason: `${reason}. This needs the admin role, which an admin can grant`,
      node: null,
      command,
    });
  }

  /** Records the error of a check as a problem at the given value, or as a missing permission. */
  #report(at: Value, error: unknown): undefined {
    if (
      !(error instanceof MusterError) ||
      error.code === 'INTERNAL' ||
      error.code === 'UNAVAILABLE'
    )
      throw error;
    const { reason, message, details, suggestion } = error;
    if (reason?.code === 'admin_required' && this.#input.caller.principal.role !== 'admin')
      return this.#needAdmin(`${at.at.key}: ${message}`);
    return at.problem([message, details, suggestion].filter(Boolean).join('; '));
  }

  #attempt<Result>(at: Value, check: () => Result): Result | undefined {
    try {
      return check();
    } catch (error) {
      return this.#report(at, error);
    }
  }

  /** Validates the services. See `ServiceValidation.prepare` for the two phases. */
  async #prepare(isPlanOnly: boolean): Promise<Prepared> {
    const { operations, services, secrets } = this.#input.deps;
    const { drafts, externalVolumes } = this.#input.scope;
    const records: ServiceRecord[] = [];
    const renewals = new Map<string | undefined, Renewal>();
    // The name of an image can carry a variable to any registry, and a lookup sends the registry secret.
    const mayLeak = unapproved(newAccess(this.#input), this.#input.request.allow).some(({ name }) =>
      /^(env:|file:|secret:|adopt$)/.test(name),
    );
    const batch: ProjectBatch = {
      project: this.#input.project,
      isPlanOnly,
      imageOf: async (spec, fromRegistry) => {
        const recorded = this.#input.restored?.imageOf(spec);
        if (mayLeak && !recorded) return services.find(spec.name)?.image ?? null;
        const { image, renewal } =
          recorded ?? (await chooseServiceImage(this.#input, spec, isPlanOnly, fromRegistry));
        if (renewal) renewals.set(spec.name, { spec, source: renewal });
        return image;
      },
      externalVolumes: new Set(externalVolumes.keys()),
      asPlaced: (spec) => {
        const placed = this.#input.placement.services.find(({ draft }) => draft.name === spec.name);
        return forRestore(this.#input, locatedSpec({ spec, location: placed?.location }));
      },
      isNewSecret: (name) =>
        this.#input.scope.secrets.has(name) && secrets.find(name) === undefined,
      otherServices: () => {
        const replaced = new Set(
          [...drafts.values(), ...obsoleteServices(this.#input)].map(({ name }) => name),
        );
        return [...services.all.filter(({ name }) => !replaced.has(name)), ...records];
      },
    };
    const finishers = await Promise.all(
      this.#input.placement.services.map(({ draft, spec }) => {
        const { key, name, options } = draft;
        const replicas = this.#input.restored?.running.get(key)?.replicas ?? draft.replicas;
        const count = replicas === 'each' ? { each_node: true } : { replicas, each_node: false };
        const request = {
          ...options,
          ...count,
          name,
          spec,
          allow: this.#input.request.allow ?? [],
          per_replica_volumes: draft.hasPerReplicaVolumes ?? false,
        };
        return operations.validation
          .prepare(request, this.#input.caller, batch)
          .catch((error: unknown) => this.#report(draft.at, error));
      }),
    );
    const finish = () => {
      records.length = 0;
      this.#checkSecrets();
      const restarted = new Set<string>();
      return this.#input.placement.services.flatMap((placed, at) => {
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
        const { force_recreate: recreates = false } = this.#input.request;
        const mustRestart =
          recreates ||
          renewals.has(name) ||
          dependsOn.some((one) => one.followsUpdates && restarted.has(one.name)) ||
          changedSecrets(this.#input, known).length > 0;
        if (!isSame || mustRestart) restarted.add(key);
        const base = prepared.service;
        const member = this.#memberOf(placed);
        const next =
          isSame && mustRestart
            ? withNewVersion({ ...base, member }, base.spec, base.image ?? null, !recreates)
            : base;
        const { imageVolumes } = known ?? importedVolumes(this.#input, name) ?? {};
        const service = {
          ...(imageVolumes && { imageVolumes }),
          ...next,
          ...(this.#input.restored && { recoveredGeneration: next.generation }),
          member,
          location: placed.location,
          isStopped: this.#input.request.service_settings?.[key]?.stopped ?? false,
        };
        records.push(service);
        const hasNewImage = renewals.has(name) || changesImage(known, service);
        return { service, related: prepared.related, hasNewImage };
      });
    };
    return { finish, renewals };
  }

  #checkSecrets(): void {
    const { services, secrets, access } = this.#input.deps;
    const { root } = this.#input.scope.project;
    const stored: { readonly owner: string }[] = [...secrets.all];
    for (const [name, value] of this.#input.scope.secrets) {
      const known = secrets.find(name);
      this.#attempt(root.get('secrets') ?? root, () => {
        if (known === undefined) {
          const owner = this.#input.caller.principal.actor;
          checkOwnerQuota('secrets', stored, owner, serviceLimits.secretsMax);
          stored.push({ owner });
          return;
        }
        access.require(this.#input.caller, 'secret.manage', known);
        access.requireEntrust(
          this.#input.caller,
          known,
          `the secret ${name}`,
          'rename the secret in this file',
        );
        if (!allows(this.#input.request, 'adopt'))
          checkSecretProject(services.all, name, this.#input.project);
        const loss = secrets.lossOfReplacing(name, value);
        if (loss) throw reworded(loss, { suggestion: `first run: muster secrets set ${name}` });
      });
    }
  }

  #memberOf({ draft, isColocated }: Placed): ProjectService {
    const { drafts, skipped } = this.#input.scope;
    const dependants = [...drafts.values(), ...skipped.values()]
      .flatMap(({ dependsOn }) => dependsOn)
      .filter(({ name }) => name === draft.key);
    const containerName = draft.at.get('container_name')?.text();
    return {
      key: draft.key,
      ...(containerName && { containerName }),
      dependsOn: draft.dependsOn.map(({ name, condition, isRequired }) => ({
        name: (drafts.get(name) ?? skipped.get(name))?.name ?? name,
        condition,
        isRequired,
      })),
      isColocated,
      ...(draft.networks && { networks: draft.networks }),
      isStopFirst: !draft.isStartFirst && draft.replicas === 1,
      isOneOff: dependants.some(({ condition }) => condition === 'service_completed_successfully'),
    };
  }

  /** @param records The services as they would be stored. Those that failed a check are missing. */
  #view(records: readonly ServiceRecord[]): ProjectPlanView {
    const { problems, notes } = this.#input.scope.project.diagnostics;
    const access = newAccess(this.#input);
    const losses = problems.length > 0 ? [] : lossesOf(this.#input, records);
    const missing = [
      ...this.#permissions,
      ...confirmationOf(
        'drops',
        losses.filter((one) => !this.#input.request.confirmed_losses?.includes(one)),
      ),
      ...approvalOf(unapproved(access, this.#input.request.allow)),
    ];
    const permissions = [
      ...Map.groupBy(missing, ({ node, command }) => `${node} ${command}`).values(),
    ].flatMap((same) =>
      same[0]
        ? { ...same[0], reason: [...new Set(same.map(({ reason }) => reason))].join('; ') }
        : [],
    );
    return {
      name: this.#input.project.name,
      plan_id: planId(this.#input, records),
      losses,
      is_source_changed: isSourceChanged(this.#input),
      verdict:
        problems.length > 0
          ? 'invalid'
          : permissions.length > 0
            ? 'needs_permissions'
            : 'deployable',
      node: this.#input.placement.node?.name ?? null,
      services: plannedServices(this.#input, records),
      problems,
      notes,
      permissions,
      access,
      writes_to_origin: this.#input.placement.services.some(
        ({ node, draft }) =>
          node.id === this.#input.request.origin?.node_id &&
          draft.binds.some(({ isReadOnly }) => !isReadOnly),
      ),
      new_volumes: newVolumes(this.#input),
      uploads: [...new Set(this.#input.placement.services.flatMap(({ uploads }) => uploads))],
    };
  }
}
