/** Authorises and validates changes to services. */

import { isDeepStrictEqual } from 'node:util';
import {
  type AdmissionRequest,
  type OptionalStage,
  placementStages,
} from '../../../core/tasks/admission/admission.ts';
import { allows } from '../../../domain/changes/allow.ts';
import { droppedVolumes, volumeLoss } from '../../../domain/changes/spec-changes.ts';
import { overlaps } from '../../../domain/nodes/shares.ts';
import { type AdmittedSpec, derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { withoutTimes } from '../../../domain/tasks/file-tree.ts';
import { registrySecretOf } from '../../../domain/tasks/registry-secret.ts';
import type { HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  volumesOf,
  writtenVolumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { displayName, ownedBy } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import {
  checkOwnerQuota,
  noSuch,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import { modelEndpointName } from '../../gateway/model/model-routing.ts';
import { publishedPortKey } from '../../gateway/model/routes.ts';
import type { services as endpoints } from '../api.ts';
import { withoutRevokedVersions } from '../grants/controller.ts';
import {
  type DataLocation,
  locatedSpec,
  type MovedPath,
  movedPathFor,
} from '../model/data-location.ts';
import { withStatelessness } from '../model/data-volume.ts';
import { inheritImageVolumes } from '../model/image-volumes.ts';
import { checkProjectAddress } from '../model/project-routes.ts';
import {
  checkPublishAddresses,
  checkPublishedPorts,
  maySharePorts,
  publishedPortsOf,
} from '../model/published-ports.ts';
import {
  earlierVersions,
  replicaSpec,
  replicaSpecs,
  rolledBack,
  type ServiceRecord,
  type ServiceVersion,
  usesVolume,
  withNewVersion,
} from '../model/service.ts';
import {
  checkDataNotSplit,
  checkRunsAtData,
  checkSingleWriter,
  checkStorageKept,
  storageChangeError,
  swappedVolumes,
} from '../model/storage-changes.ts';
import { withoutFields } from '../model/unset-fields.ts';
import { withUpdatedInputs } from '../model/updated-inputs.ts';
import { checkServiceProject, checkVolumeProjects, volumeNamesOf } from '../projects/controller.ts';
import { type ComposeProject, inProject, isSameProject } from '../projects/model/project.ts';
import {
  checkAdmittedUsers,
  checkGatewaySettings,
  checkModels,
  checkSignInHolds,
  withGatewaySettings,
} from './gateway-settings.ts';
import type { ServiceOperationsDeps } from './operations-deps.ts';
import { servicesUse, specUsers } from './spec-references.ts';

interface Planned {
  /** The request is for the plan of a single service, which lists a dropped volume instead of refusing. */
  readonly isPlan?: boolean;
}

export type DeployRequest = Input<typeof endpoints.deploy> &
  Planned & {
    /** The image with the digest that a backup has recorded. */
    readonly restoredImage?: string | undefined;
  };

/** The deployment of a Compose project, whose services and secrets are stored in one transaction. */
export interface ProjectBatch {
  readonly project: ComposeProject;
  /** Nothing will be stored, so files need not be uploaded. */
  readonly isPlanOnly: boolean;
  /** Resolves with the value for `ServiceRecord.image`. */
  imageOf(spec: TaskSpec, fromRegistry: () => Promise<string | null>): Promise<string | null>;
  readonly externalVolumes: ReadonlySet<string>;
  /** The spec with the storage that it will have on its node. */
  asPlaced(spec: TaskSpec): TaskSpec;
  /** Whether the transaction creates the secret. */
  isNewSecret(name: string): boolean;
  /** The services that stay as they are, and those of the batch that are already validated. */
  otherServices(): readonly ServiceRecord[];
}

/** Turns requests into the records to store. It stores nothing itself. */
export class ServiceValidation {
  readonly #deps: ServiceOperationsDeps;

  constructor(deps: ServiceOperationsDeps) {
    this.#deps = deps;
  }

  /**
   * Does the asynchronous part of a deploy. The returned function completes the validation and returns the
   * record to store, so the caller must commit its result without awaiting anything first.
   */
  async prepare(request: DeployRequest, caller: AuthenticatedCaller, batch?: ProjectBatch) {
    const { name, replicas, each_node: isEach, spec: requested } = request;
    const adopt = allows(request, 'adopt');
    const project = batch?.project;
    const find = () => {
      const found = this.#deps.services.find(name) && this.findAuthorised(caller, name);
      const other = `choose another name, or change the existing service with \`muster services update ${name}\``;
      if (found) this.#deps.access.requireEntrust(caller, found, `the service ${name}`, other);
      if (!adopt) checkServiceProject(found, project);
      return found;
    };
    // The request type is a read-only TaskSpec, so a deep copy is safe to treat as mutable.
    const own = structuredClone(requested as TaskSpec);
    const owner = find()?.owner ?? caller.principal.actor;
    const spec = await this.#admit(caller, name, own, find(), batch);
    const isLookedUp = spec.image === find()?.spec.image ? (request.pull ?? true) : !request.isPlan;
    const fromRegistry = () =>
      this.#deps.imageByDigest(spec.image, this.#loginFor(caller, spec, find()));
    const image = await (batch?.imageOf(spec, fromRegistry) ??
      request.restoredImage ??
      (isLookedUp ? fromRegistry() : null));
    const emptyVolumes = allows(request, 'storage-change')
      ? []
      : await this.#emptySwappedVolumes(find(), spec);
    return (): { readonly service: ServiceRecord; readonly related: readonly Step[] } => {
      const known = find();
      checkSameOwner(name, owner, known?.owner ?? caller.principal.actor);
      if (request.pull) checkPulled(known, spec.image, image);
      // Check the references again, because a secret may have changed owner during the registry
      // request.
      this.#checkReferences(caller, spec, known, batch);
      if (!known) this.#checkLinksToName(caller, name);
      const location = known || batch ? undefined : this.#formerLocation(caller, request, spec);
      const next = known
        ? this.#relaunched(this.#withSpec(caller, known, spec, image, batch))
        : this.#newRecord(
            caller,
            name,
            { spec, image, isEach: isEach ?? false, ...(location && { location }) },
            batch,
          );
      const routed = {
        ...withGatewaySettings(withoutRevokedVersions(this.#deps.granted, next), request),
        isAsleep: false,
      };
      const {
        member: _,
        createdPaths: _created,
        ...service
      } = this.withStorageChecked(
        inProject(scaled(routed, replicas, isEach), project),
        request,
        emptyVolumes,
      );
      if (!adopt) checkVolumeProjects(this.#deps, service, project, batch?.externalVolumes);
      this.checkRecord(caller, service, batch);
      const { volumes } = this.#deps;
      const owned = volumeNamesOf(service).filter(
        (volume) =>
          !batch?.externalVolumes.has(volume) &&
          this.#mayManageVolume(caller, volume) &&
          (adopt || isSameProject(project, volumes.find(volume)?.project)),
      );
      return {
        service: { ...service, isStopped: request.stopped ?? false },
        related: volumes.assign(owned, project),
      };
    };
  }

  /**
   * Finds the moved paths of a service that was removed while it was away from their node. Throws CONFLICT
   * if the new service cannot use one, and would write to the outdated directory instead.
   */
  #formerLocation(
    caller: AuthenticatedCaller,
    request: DeployRequest,
    spec: TaskSpec,
  ): DataLocation | undefined {
    const { volumes, services, access, nodeDirectory } = this.#deps;
    const mounts = hostMountsOf(spec);
    // An unrelated service may mean the same path on another node.
    const unrelated = services.all.filter(
      (it) => !mountedVolumesOf(spec).some((name) => usesVolume(it, name)),
    );
    const isSingle = !request.each_node && (request.replicas ?? 1) <= 1;
    let location: DataLocation | undefined;
    for (const volume of volumes.all.toSorted((a, b) => b.createdAt - a.createdAt)) {
      const { name, nodeId, movedPath, project } = volume;
      const movedPaths: readonly MovedPath[] = location?.movedPaths ?? [];
      if (!movedPath || project || movedPathFor(movedPath.source, movedPaths)) continue;
      if (!nodeDirectory.list().some(({ id, state }) => id === nodeId && state !== 'removed'))
        continue;
      if (
        !access.may(caller, 'volume.manage', volume) ||
        unrelated.some((it) => usesVolume(it, name))
      )
        continue;
      const written = mounts.filter((it) => it.writable && overlaps(it.source, movedPath.source));
      const isCovered = ({ source }: HostMount) => movedPathFor(source, [movedPath]) !== undefined;
      if (
        isSingle &&
        access.owns(caller, volume) &&
        mounts.some(isCovered) &&
        written.every(isCovered)
      )
        location = { nodeId, movedPaths: [...movedPaths, movedPath] };
      else if (written.length > 0 && !allows(request, 'storage-change'))
        throw storageChangeError(
          request.name,
          `the newest files of ${movedPath.source} are in the volume ${name}, which it would not use`,
          name,
        );
    }
    return location;
  }

  /** A deployment creates missing directories, so a replica that failed to launch skips its backoff. */
  #relaunched(service: ServiceRecord): ServiceRecord {
    const { id, generation, spec, image = null, createdPaths } = service;
    const isUnlaunched = this.#deps.queue.dispatcher
      .tasksInGroup(id)
      .some(
        ({ record: { group, state, retries, outcome } }) =>
          group?.generation === generation &&
          state !== 'running' &&
          retries > 0 &&
          outcome?.isolation_level === undefined,
      );
    return createdPaths && isUnlaunched ? withNewVersion(service, spec, image) : service;
  }

  /** Like `prepare`, for a partial update. */
  async prepareUpdate(
    request: Input<typeof endpoints.update> & Planned,
    caller: AuthenticatedCaller,
  ) {
    const { id, change = {}, unset = [], pull = change.image !== undefined } = request;
    const service = this.findAuthorised(caller, id);
    // The request type is read-only, so a deep copy is safe to treat as mutable.
    const own = structuredClone(change as Partial<TaskSpec>);
    const { inputs: _inputs, input_directories: _directories, ...others } = own;
    const changed = mergedSpec(withoutFields(service.spec, unset), others);
    const merged = withUpdatedInputs(changed, service.spec, own);
    const spec = await this.#admit(caller, service.name, merged, service);
    const isLookedUp = spec.image === service.spec.image ? pull : !request.isPlan;
    const image = isLookedUp
      ? await this.#deps.imageByDigest(spec.image, this.#loginFor(caller, spec, service))
      : null;
    return (): ServiceRecord => {
      const known = this.findAuthorised(caller, id);
      checkSameOwner(id, service.owner, known.owner);
      if (request.pull) checkPulled(known, spec.image, image);
      // A secret can change owner during the registry request.
      this.#checkReferences(caller, spec, known);
      const routed = withGatewaySettings(this.#withSpec(caller, known, spec, image), request);
      const next = this.withStorageChecked(routed, request);
      checkVolumeProjects(this.#deps, next, next.project);
      this.checkRecord(caller, next);
      return next;
    };
  }

  /** Like `prepare`, for a rollback. */
  async prepareRollback(
    request: Input<typeof endpoints.rollback> & Planned,
    caller: AuthenticatedCaller,
  ): Promise<() => ServiceRecord> {
    const { id, version } = request;
    const { volumes, clock } = this.#deps;
    const known = this.findAuthorised(caller, id);
    const [last] = known.earlier;
    const isLast = version === undefined || version === last?.generation;
    if (!known.isProven && last !== undefined && isLast) {
      return () =>
        rolledBack(
          this.findAuthorised(caller, id),
          `rolled back by ${displayName(caller.principal.actor)}`,
          clock.wallNow(),
        );
    }
    const { spec, image = null } = versionOf(known, version);
    // Validate the old version again, because its input files or secrets may have been deleted.
    await this.#admit(caller, known.name, spec, known);
    return () => {
      const removed = writtenVolumesOf(spec).find((name) => !volumes.find(name));
      if (removed !== undefined && !allows(request, 'storage-change'))
        throw new MusterError(
          'CONFLICT',
          `that version uses the volume ${removed}, which has been removed`,
          {
            suggestion:
              'restore the volume, or pass --allow storage-change to start with an empty one',
          },
        );
      const current = this.findAuthorised(caller, id);
      checkSameOwner(id, known.owner, current.owner);
      const next = withNewVersion(
        current,
        derivedSpec(spec, inheritImageVolumes(spec, known)),
        image,
      );
      return this.withStorageChecked(next, request);
    };
  }

  /** Throws unless the caller may start the service, whose checks were skipped while it was stopped. */
  checkStart(caller: AuthenticatedCaller, service: ServiceRecord): void {
    this.checkRecord(caller, { ...service, isStopped: false, exits: [] });
  }

  /**
   * Admits a spec as the spec of a service. `#withSpec` and `#newRecord` run the placement stages, once
   * it is known whether the spec makes a new version.
   * @param known The existing service, if any.
   */
  async #admit(
    caller: AuthenticatedCaller,
    name: string,
    requested: TaskSpec,
    known: ServiceRecord | undefined,
    batch?: ProjectBatch,
  ): Promise<AdmittedSpec> {
    const named = inheritImageVolumes({ ...requested, name, lifetime: 'service' }, known);
    const skipped: OptionalStage[] = [...placementStages];
    // An unchanged spec must not become a new version, whichever key or node sends it.
    if (known && isDeepStrictEqual(withoutTimes(named), withoutTimes(known.spec)))
      skipped.push('defaults');
    if (batch?.isPlanOnly) skipped.push('validation');
    const stored = known ? [known, ...known.earlier].map((version) => version.spec) : [];
    const fileSizes = await this.#deps.blobAccess.sizesOf(
      caller,
      batch?.isPlanOnly ? [] : [named],
      { stored },
    );
    const request = { ...this.#requestFor(caller, known, batch), fileSizes };
    const spec = this.#deps.admission.admit(named, request, skipped);
    const alreadyPublished =
      known === undefined ? [] : publishedPortsOf(known.spec).map(publishedPortKey);
    const privileged = publishedPortsOf(spec).find(
      (one) =>
        one.port < firstUnprivilegedPort && !alreadyPublished.includes(publishedPortKey(one)),
    );
    if (
      privileged !== undefined &&
      !this.#deps.access.may(caller.approver ?? caller, 'service.publishPrivilegedPort')
    ) {
      throw privilegedPort(privileged.port);
    }
    return spec;
  }

  /** The value goes to a registry of the caller's choice, so access is checked at the moment it is read. */
  #loginFor(caller: AuthenticatedCaller, spec: TaskSpec, known: ServiceRecord | undefined) {
    const name = registrySecretOf(spec);
    if (name === undefined) return undefined;
    this.#checkReferences(caller, { command: [], secrets: { [name]: 'login' } }, known);
    return this.#deps.openSecret(name);
  }

  /**
   * Throws if the spec refers to secrets, volumes or links that the caller or the service's owner
   * may not use. `checkOwnerRights` covers those that the service already uses.
   */
  #checkReferences(
    caller: AuthenticatedCaller,
    spec: TaskSpec,
    service: ServiceRecord | undefined,
    batch?: ProjectBatch,
  ): void {
    this.#deps.admission.check(['access'], spec, this.#requestFor(caller, service, batch));
  }

  #requestFor(
    caller: AuthenticatedCaller,
    service: ServiceRecord | undefined,
    batch: ProjectBatch | undefined,
  ): AdmissionRequest {
    const stored = service && this.#deps.services.find(service.name);
    return {
      caller,
      project: batch?.project.name,
      work: service,
      alreadyUses: (field, name) => stored !== undefined && servicesUse[field](stored, name),
      creates: (field, name) => field === 'secrets' && batch?.isNewSecret(name) === true,
    };
  }

  /** Links are resolved by name, so a new service would receive the connections of all links to its name. */
  #checkLinksToName(caller: AuthenticatedCaller, name: string): void {
    const { access, queue } = this.#deps;
    for (const user of specUsers({ ...this.#deps, tasks: queue.dispatcher }, 'links', name)) {
      if (access.may(caller, 'service.claimName', user)) continue;
      throw new MusterError('CONFLICT', `the service name ${name} is reserved by a link`, {
        details: `${user.id}, which belongs to ${user.owner}, links to ${name}`,
        suggestion: `choose another name, or have ${user.id} or its link removed first`,
      });
    }
  }

  /**
   * Returns the service with a new version, or unchanged if the spec and image are the same. Throws
   * UNSATISFIABLE if no node can run the spec.
   */
  #withSpec(
    caller: AuthenticatedCaller,
    service: ServiceRecord,
    spec: AdmittedSpec,
    resolvedImage: string | null,
    batch?: ProjectBatch,
  ): ServiceRecord {
    const known = (spec.image === service.spec.image && service.image) || null;
    const image = batch ? resolvedImage : (resolvedImage ?? known);
    if (image === known && isDeepStrictEqual(withoutTimes(service.spec), withoutTimes(spec)))
      return service;
    this.#deps.admission.check(placementStages, forPlacement(spec, batch, service.location), {
      caller,
      work: service,
    });
    return withNewVersion(service, spec, image);
  }

  find(name: string): ServiceRecord {
    const { services } = this.#deps;
    const service = services.find(name);
    if (service !== undefined) return service;
    const names = services.all.map((each) => each.name);
    throw noSuch('service', name, names);
  }

  findAuthorised(caller: AuthenticatedCaller, name: string): ServiceRecord {
    const service = this.find(name);
    this.#deps.access.require(caller, 'service.manage', service);
    return service;
  }

  /**
   * Like `findAuthorised`, but also admits a grantee with write access. Use it only for changes that leave
   * the spec as it is: a new spec would run the grantee's code as the owner.
   */
  findOperable(caller: AuthenticatedCaller, name: string): ServiceRecord {
    const isGranted = this.#deps.granted.isGranted(
      { kind: 'service', name, access: 'write' },
      { caller },
    );
    const service = this.find(name);
    const { access } = this.#deps;
    if (!access.may(caller, 'service.operate', { ...service, isGranted })) {
      throw new MusterError(
        'PERMISSION_DENIED',
        'operating the service of another account requires the admin role or a write grant',
        {
          details: `${service.name} belongs to ${service.owner}`,
          suggestion: 'its owner can run: muster services grant',
        },
      );
    }
    return service;
  }

  #mayManageVolume(caller: AuthenticatedCaller, name: string): boolean {
    const volume = this.#deps.volumes.find(name);
    return volume === undefined || this.#deps.access.may(caller, 'volume.manage', volume);
  }

  /** Whether a replica writes only to existing volumes that the service's owner created after the service. */
  #hasOwnVolumes({ owner, createdAt }: ServiceRecord, replica: TaskSpec): boolean {
    return writtenVolumesOf(replica).every((name) => {
      const volume = this.#deps.volumes.find(name);
      return volume?.owner === owner && volume.createdAt >= createdAt;
    });
  }

  #newRecord(
    caller: AuthenticatedCaller,
    name: string,
    version: Pick<ServiceRecord, 'spec' | 'image' | 'isEach' | 'location'>,
    batch: ProjectBatch | undefined,
  ): ServiceRecord {
    const { admission, services, nodeDirectory, clock } = this.#deps;
    const owner = caller.principal.actor;
    checkOwnerQuota('services', services.all, owner, gatewayLimits.servicesMax);
    if (nodeDirectory.list().some((node) => node.name === name)) throw namedLikeNode(name);
    const why =
      name === this.#deps.stableName()
        ? `${name}.local resolves to the cluster's leader`
        : reservedNames.get(name);
    if (why !== undefined) throw reservedName(name, why);
    const { hosts } = this.#deps;
    if (hosts.isConsoleName(name))
      throw reservedName(name, `the console has the host name ${hosts.consoleHost} (console.url)`);
    admission.check(placementStages, forPlacement(version.spec, batch, version.location), {
      caller,
    });
    const about = {
      id: services.newId(),
      name,
      ...ownedBy(caller.principal),
      createdAt: clock.wallNow(),
      replicas: 1,
    };
    const state = { isStopped: false, isProven: false, earlier: [], failure: null };
    return { ...about, ...state, generation: 1, lastGeneration: 1, ...version };
  }

  /** Replacing an empty volume needs no migration. Only the first replica's volumes can be checked. */
  async #emptySwappedVolumes(stored: ServiceRecord | undefined, spec: TaskSpec): Promise<string[]> {
    if (!stored || stored.replicas > 1 || stored.hasPerReplicaVolumes) return [];
    const empty: string[] = [];
    for (const name of swappedVolumes(stored.spec, spec)) {
      const volume = this.#deps.volumes.findUsed(name);
      if (volume && (await this.#deps.isVolumeEmpty(volume))) empty.push(name);
    }
    return empty;
  }

  /** Applies the storage options of a request. Throws if the service would lose storage without consent. */
  withStorageChecked(
    service: ServiceRecord,
    request: Pick<
      DeployRequest,
      'allow' | 'per_replica_volumes' | 'stateless' | 'confirmed_losses' | 'isPlan'
    >,
    emptyVolumes: readonly string[] = [],
  ): ServiceRecord {
    const { services, volumes, queue } = this.#deps;
    const stored = services.find(service.name);
    const confirmed = (stored ? droppedVolumes(stored.spec, service.spec) : []).filter(
      (name) =>
        request.isPlan ?? request.confirmed_losses?.includes(volumeLoss(name, service.name)),
    );
    if (stored && !allows(request, 'storage-change'))
      checkStorageKept(
        stored,
        service.spec,
        (name) =>
          volumes.findUsed(name) !== undefined && ![...emptyVolumes, ...confirmed].includes(name),
      );
    const { per_replica_volumes: hasPerReplicaVolumes } = request;
    const next = withStatelessness(service, request.stateless);
    if (stored && stored.spec !== next.spec && !allows(request, 'storage-change'))
      checkRunsAtData(next, queue.dispatcher);
    return hasPerReplicaVolumes === undefined ? next : { ...next, hasPerReplicaVolumes };
  }

  /** The checks that every change to a service must pass. */
  checkRecord(caller: AuthenticatedCaller, service: ServiceRecord, batch?: ProjectBatch): void {
    rejectEachNodeVolumes(service);
    checkDataNotSplit(service, this.#deps.services.find(service.name));
    checkSingleWriter(service, this.#deps.queue.dispatcher);
    if (!service.isStopped && service.replicas > 0) {
      for (const spec of replicaSpecs(service))
        this.#deps.admission.check(['restart'], spec, {
          caller,
          work: service,
          project: batch?.project.name,
        });
    }
    if (service.spec.volumes !== undefined && !service.isStopped) {
      const isGrantee = !this.#deps.access.may(caller, 'service.manage', service);
      for (const spec of replicaSpecs(service).slice(1)) {
        if (isGrantee && this.#hasOwnVolumes(service, spec)) continue;
        this.#checkReferences(caller, spec, service, batch);
      }
    }
    const others = batch?.otherServices() ?? this.#deps.services.all;
    this.#checkPublishedPorts(service, others);
    const stored = this.#deps.services.find(service.name);
    checkAdmittedUsers(service, stored, (name) => this.#deps.identities.hasUser(name));
    const isModelHostTaken =
      this.#deps.hosts.isConsoleName(modelEndpointName) ||
      this.#deps.stableName() === modelEndpointName ||
      this.#deps.nodeDirectory.list().some(({ name }) => name === modelEndpointName);
    checkModels(service, others, isModelHostTaken);
    checkGatewaySettings(
      this.#deps.access.may(caller.approver ?? caller, 'service.claimDomain'),
      service,
      batch && stored ? [stored, ...others] : others,
      this.#deps.hosts.consoleHost,
    );
    checkSignInHolds(service, stored, (spec) =>
      this.#deps.admission.check(placementStages, forPlacement(spec, batch, service.location), {
        caller,
        work: service,
      }),
    );
    // Check the policies now. Otherwise a restart could stop a replica whose replacement they do not
    // allow to start.
    if (startsReplicas(service, stored))
      this.#deps.queue.placement.checkPolicies(
        forPlacement(replicaSpec(service), batch),
        service.owner,
      );
  }

  /** Throws if the service's published ports or project address conflict with those of another service. */
  #checkPublishedPorts(service: ServiceRecord, all: readonly ServiceRecord[]): void {
    const { services, queue } = this.#deps;
    const others = all.filter((other) => other.name !== service.name);
    checkPublishedPorts(
      service.spec,
      others.filter((other) => !maySharePorts(service, other)),
    );
    checkProjectAddress(service, others);
    const known = services.find(service.name);
    if (known?.spec === service.spec) return;
    const interfaces = [...queue.dispatcher.nodes()].flatMap(
      ({ registration }) => registration?.hardware_specs.network_interfaces ?? [],
    );
    checkPublishAddresses(
      service.spec,
      interfaces.map(({ address }) => address),
    );
  }
}

/** The plan of a project skips the scheduler's rejection, because it explains better why no node fits. */
function forPlacement(
  spec: TaskSpec,
  batch: ProjectBatch | undefined,
  location?: DataLocation,
): TaskSpec {
  const placed = batch?.asPlaced(spec) ?? locatedSpec({ spec, location });
  return batch?.isPlanOnly ? { ...placed, queue_if_unsatisfiable: true } : placed;
}

/** A spec that was admitted for one owner must not run with the role of another. */
function checkSameOwner(name: string, admitted: string, current: string): void {
  if (admitted === current) return;
  throw new MusterError('CONFLICT', `the owner of the service ${name} changed during the request`, {
    suggestion: 'run the command again',
  });
}

/** Throws if a requested pull would leave the service with its current digest, because the lookup failed. */
export function checkPulled(
  known: ServiceRecord | undefined,
  name: string | undefined,
  image: string | null,
): void {
  if (image !== null || !known?.image || known.spec.image !== name) return;
  throw new MusterError('UNAVAILABLE', `cannot look up ${name} in its registry`, {
    suggestion: 'try again, or deploy without --pull and pull_policy to keep the current image',
  });
}

/**
 * Applies a partial spec. Fields are replaced, except maps such as `env`, which are merged by key.
 */
function mergedSpec(spec: TaskSpec, change: Partial<TaskSpec>): TaskSpec {
  const tables = [
    ...(['env', 'secrets', 'resources', 'requirements', 'limits', 'health', 'container'] as const),
  ];
  // HTTP and command health checks are mutually exclusive, so setting either one clears the other.
  const replacesProbe = change.health?.http !== undefined || change.health?.command !== undefined;
  const health = { ...spec.health };
  if (replacesProbe) {
    delete health.http;
    delete health.command;
    delete health.disable;
    delete health.from_image;
  }
  const known = { ...spec, health };
  const merged = tables.flatMap((name) => {
    const value = change[name];
    return value === undefined ? [] : [[name, { ...known[name], ...value }] as const];
  });
  const kept = volumesOf(spec).filter(
    ({ name, target }) => !volumesOf(change).some((it) => it.name === name || it.target === target),
  );
  const volumes = change.volumes && { volumes: [...kept, ...volumesOf(change)] };
  return { ...spec, ...change, ...Object.fromEntries(merged), ...volumes };
}

/**
 * Sets how many replicas run, either a fixed count or one on each node (`eachNode`), and starts the
 * service. Omitted values are kept, except that setting a count turns `eachNode` off.
 */
export function scaled(
  service: ServiceRecord,
  replicas?: number,
  eachNode?: boolean,
): ServiceRecord {
  const wasEach = service.isEach ?? false;
  const isEach = eachNode ?? (wasEach && replicas === undefined);
  // Switching between a fixed count and one replica per node creates a new version. Per-node
  // replicas are pinned to their nodes, so the existing replicas must be replaced.
  const { spec, image = null } = service;
  const next = isEach === wasEach ? service : withNewVersion(service, spec, image);
  const count = isEach ? Math.max(1, service.replicas) : (replicas ?? service.replicas);
  return { ...next, replicas: count, isEach, isStopped: false, exits: [] };
}

function rejectEachNodeVolumes({ spec, isEach }: ServiceRecord): void {
  const [name] = mountedVolumesOf(spec);
  if (name === undefined || !isEach) return;
  throw new MusterError('INVALID_ARGUMENT', 'a service that runs on each node cannot use volumes', {
    details: `the volume ${name} is stored on a single node`,
    suggestion: 'set a replica count instead, with --per-replica-volumes',
  });
}

/**
 * Ports below this number are privileged, as on Unix. A user who published one while a system
 * daemon starts or restarts could take over the daemon's port and collect its users' passwords.
 */
export const firstUnprivilegedPort = 1024;

function privilegedPort(port: number): MusterError {
  return new MusterError('PERMISSION_DENIED', `port ${port} is a privileged port`, {
    details: `only admins can publish ports below ${firstUnprivilegedPort}`,
    suggestion: 'publish a higher port, such as 8080, or ask an admin',
  });
}

/**
 * Why `wpad` and `isatap` are reserved: hosts look up these names automatically and route their
 * traffic through whichever host responds.
 */
const autoDiscoveryReason =
  'hosts on the network use this name to discover their proxy or IPv6 router';
/** Reserved service names, each with the reason. */
const reservedNames = new Map([
  [modelEndpointName, 'this is the host name of the OpenAI-compatible model endpoint'],
  ['wpad', autoDiscoveryReason],
  ['isatap', autoDiscoveryReason],
  // A service with this name could sign users in to the local console as someone else.
  ['localhost', 'this name refers to the local machine, where the console is served'],
]);

function reservedName(name: string, why: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    `the name ${name} is reserved and cannot be used for a service`,
    {
      details: why,
      suggestion: 'choose another name for the service',
    },
  );
}

function namedLikeNode(name: string): MusterError {
  return new MusterError('CONFLICT', 'a node already has this name', {
    details: `${name}.local resolves to that node`,
    suggestion: 'choose another name for the service',
  });
}

/**
 * The rollback target: the requested version, or else the newest one that differs from the current
 * one.
 */
function versionOf(service: ServiceRecord, requested: number | undefined): ServiceVersion {
  const { name, failure } = service;
  const versions = earlierVersions(service);
  const found = versions.find(({ generation }) => generation === (requested ?? generation));
  if (found !== undefined) return found;
  if (versions.length > 0) {
    throw new MusterError('NOT_FOUND', `${name} has no earlier version ${requested}`, {
      details: `available versions: ${versions.map(({ generation }) => generation).join(', ')}`,
      suggestion: `list the versions with \`muster services show ${name}\``,
    });
  }
  throw new MusterError('CONFLICT', 'no earlier version to roll back to', {
    details:
      failure === null
        ? `${name} has no earlier version that became ready`
        : `${name} was already rolled back after version ${failure.generation} failed`,
    suggestion: `deploy a new version with \`muster deploy ${name} -- COMMAND\``,
  });
}

/** Whether saving the service starts new replicas. `stored` is its current record. */
function startsReplicas(service: ServiceRecord, stored: ServiceRecord | undefined): boolean {
  if (service.isStopped || service.replicas === 0) return false;
  if (stored === undefined || stored.isStopped) return true;
  return service.generation !== stored.generation || service.replicas > stored.replicas;
}
