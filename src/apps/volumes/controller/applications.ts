/** Finds applications and their data in the controller's records, and stops them for an operation. */

import type { AccountOf } from '../../../core/scheduler/active-tasks.ts';
import { writtenPathsOn } from '../../../core/scheduler/placement/remote-mounts.ts';
import type { PathLock } from '../../../core/scheduler/placement/volume-locations.ts';
import type { ShareUser } from '../../../domain/nodes/share-identity.ts';
import { isInside, overlaps } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { partNamesOf } from '../../../execution/volumes/model/jobs.ts';
import { MusterError } from '../../../lib/errors.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Services } from '../../services/controller/services.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import { type ServiceRecord, usesVolume } from '../../services/model/service.ts';
import type { Activation } from '../controller.ts';
import {
  type Application,
  type ApplicationRef,
  applicationOf,
  isCopied,
  ownDataOf,
  partNameOf,
  partsOf,
  stopOrder,
} from '../model/application.ts';
import { locate, type PartNames, partNamesIn } from '../model/part-names.ts';
import type { ReplicationRecord } from '../model/replication.ts';
import type { Content } from './copier.ts';
import type { Tracker } from './operations.ts';
import type { TransferDeps, VolumeTransfers } from './transfers.ts';

export interface ApplicationDeps extends TransferDeps {
  readonly services: Services;
  readonly transfers: VolumeTransfers;
  readonly accountOf: AccountOf;
}

export class Applications {
  readonly #deps: ApplicationDeps;

  constructor(deps: ApplicationDeps) {
    this.#deps = deps;
  }

  /** Returns the widest meaning of a name. Throws CONFLICT if another meaning has other data. */
  find(name: string): ApplicationRef | undefined {
    const { volumes, services } = this.#deps;
    const found = {
      project: services.findProject(name),
      service: services.find(name),
      volume: volumes.find(name),
    };
    const refs = (['project', 'service', 'volume'] as const).flatMap((kind) =>
      found[kind] ? { kind, name } : [],
    );
    const dataOf = (ref: ApplicationRef) => new Set(partsOf(ownDataOf(ref, services.all)));
    const widest = refs.find((one) =>
      refs.every((other) => dataOf(one).isSupersetOf(dataOf(other))),
    );
    if (widest || refs.length === 0) return widest;
    throw new MusterError(
      'CONFLICT',
      `${name} is both a ${refs.at(-1)?.kind} and a ${refs[0]?.kind} with other data`,
      {
        suggestion: 'name another volume or service of the application that you mean',
      },
    );
  }

  /** Like `find`, but throws NOT_FOUND. */
  require(name: string): ApplicationRef {
    const { volumes, services } = this.#deps;
    const ref = this.find(name);
    if (ref) return ref;
    const names = [...services.projects, ...services.all, ...volumes.all].map((it) => it.name);
    throw new MusterError('NOT_FOUND', `there is no project, service or volume named ${name}`, {
      suggestion: name.includes('/')
        ? 'for the state of the cluster, use muster admin backup or muster admin restore'
        : suggestionFor(name, names, 'see muster status and muster volumes list'),
    });
  }

  /** The scheduler still knows a removed node until its leases have expired. */
  isMember(nodeId: string): boolean {
    return this.#deps.nodeDirectory
      .list()
      .some(({ id, state }) => id === nodeId && state !== 'removed');
  }

  namesOf(application: Application): PartNames {
    const names = new Set(application.services.flatMap(({ project }) => project?.name ?? []));
    return partNamesIn(
      application,
      [...names].map((name) => this.#deps.services.findProject(name) ?? { name }),
    );
  }

  /** The records of the volumes and services. */
  recordsOf({ volumes, services }: Application) {
    return [...volumes.flatMap((name) => this.#deps.volumes.find(name) ?? []), ...services];
  }

  replicasOf({ services }: Pick<Application, 'services'>) {
    return services.flatMap(({ id }) => this.#deps.queue.dispatcher.tasksInGroup(id));
  }

  /** The replicas and the runs of scheduled commands, which stop together. */
  tasksOf({ services }: Pick<Application, 'services'>) {
    const { schedules, queue } = this.#deps;
    const scheduled = schedules.all.filter(({ spec, ownerId }) =>
      services.some((it) => it.name === spec.copy_of && it.ownerId === ownerId),
    );
    return [...services, ...scheduled].flatMap(({ id }) => queue.dispatcher.tasksInGroup(id));
  }

  /** The application with the other services that mount its volumes, which must stop with it. */
  withUsers(application: Application): Application {
    const services = this.#deps.services.all.filter(
      (service) =>
        application.services.some(({ id }) => id === service.id) ||
        application.volumes.some((name) => usesVolume(service, name)),
    );
    return { ...application, services };
  }

  /** Throws unless the caller may stop the services, and read and replace their data. */
  authorise(caller: AuthenticatedCaller, application: Application): void {
    const { access, volumes, transfers } = this.#deps;
    for (const name of application.volumes)
      if (volumes.find(name)) transfers.authorised(caller, name);
    for (const service of application.services) access.require(caller, 'service.manage', service);
  }

  /** The nodes that have data of the application. */
  nodesOf(application: Application): readonly string[] {
    const { volumes, services } = this.#deps;
    const ofPaths = this.#pathMountsOf(application).flatMap(({ service }) => {
      const { member, project, dataNode } = service;
      if (member?.isColocated) return services.findProject(project?.name)?.nodeId ?? [];
      const placed = this.replicasOf({ services: [service] }).flatMap(({ isPlaced, record }) =>
        isPlaced ? (record.nodeId ?? []) : [],
      );
      return dataNode?.nodeId ?? locatedSpec(service).host_access?.node_id ?? placed;
    });
    return [
      ...new Set([
        ...application.volumes.flatMap((name) => volumes.find(name)?.nodeId ?? []),
        ...ofPaths,
      ]),
    ];
  }

  #pathMountsOf({ services, paths }: Application) {
    return services.flatMap((service) =>
      hostMountsOf(locatedSpec(service))
        .filter(
          (mount) => isCopied(mount) && paths.some(({ source }) => isInside(mount.source, source)),
        )
        .map((mount) => ({ ...mount, service })),
    );
  }

  /** The mounts of the host paths, each with the error if its service may not use it on the node. */
  mountsOf(application: Application, nodeId: string) {
    return this.#pathMountsOf(application).map((mount) => ({
      ...mount,
      refusal: this.#deps.granted.hostPathRefusal(
        mount.service,
        locatedSpec(mount.service),
        mount,
        nodeId,
      ),
    }));
  }

  /** The rights with which a job copies a host path: those that all the services which mount it have. */
  userOf(application: Application, { nodeId, source }: PathLock): ShareUser {
    const mounts = this.#pathMountsOf(application).filter((it) => isInside(it.source, source));
    const users = mounts.map(({ service, ...mount }) =>
      this.#deps.granted.shareUserOf(service, service.spec, mount, nodeId),
    );
    const [first, ...others] = users.filter((it) => !it.is_admin);
    if (first === undefined) return { is_admin: users.length > 0, grants: [] };
    const grants = first.grants.filter((name) => others.every((it) => it.grants.includes(name)));
    return { is_admin: false, grants };
  }

  accountsOf({ services }: Pick<Application, 'services'>): readonly string[] {
    return services
      .filter(({ spec }) => hostMountsOf(spec).length > 0)
      .map(({ owner }) => this.#deps.accountOf(owner));
  }

  /** The activations that have yet to write data of the application. */
  activationsOf({ services, volumes }: Application): readonly Activation[] {
    return this.#deps.volumes.activations
      .all()
      .flatMap(([, it]) =>
        services.some(({ name }) => it.services.includes(name)) ||
        it.volumes.some(({ name }) => volumes.includes(name))
          ? it
          : [],
      );
  }

  /** The replications that have a service or a volume of the application. */
  replicationsOf({ services, volumes }: Application): readonly ReplicationRecord[] {
    return this.#deps.volumes.replications.all().flatMap(([, record]) => {
      const other = applicationOf(record.ref, this.#deps.services.all);
      const hasPart =
        services.some(({ name }) => other.services.some((it) => it.name === name)) ||
        volumes.some((name) => other.volumes.includes(name));
      return hasPart ? record : [];
    });
  }

  /** Whether an operation has stopped a part of the application. */
  isHeld(application: Application): boolean {
    const { volumes } = this.#deps;
    return (
      application.services.some(({ name }) => volumes.isHeld(name)) ||
      application.volumes.some((name) => volumes.locations.lockOf(name) !== undefined)
    );
  }

  /**
   * What a copy reads now. Throws CONFLICT if the data cannot be copied at one instant, and
   * PERMISSION_DENIED if a service may not use one of its host paths.
   * @param live See `locate`.
   */
  contentOf(
    ref: ApplicationRef,
    application: Application,
    fromId: string,
    live: readonly string[] = [],
  ): Content {
    const { volumes, queue } = this.#deps;
    const refusal = (details: string) =>
      new MusterError('CONFLICT', `${ref.name} cannot be copied at one instant`, { details });
    const away = this.nodesOf(application).find((nodeId) => nodeId !== fromId);
    if (away)
      throw refusal(
        `a part of it is on ${queue.dispatcher.node(away)?.name ?? 'a removed node'}; move its data to one node, or back up its services or volumes separately`,
      );
    if (this.activationsOf(application).length > 0)
      throw refusal('a move or a restore is still writing its files');
    for (const mount of this.mountsOf(application, fromId)) if (mount.refusal) throw mount.refusal;
    const names = application.volumes.filter((name) => volumes.findUsed(name));
    const paths = application.paths.map((mount) => ({
      name: partNameOf(mount, ref),
      source: mount.source,
      user: this.userOf(application, { nodeId: fromId, source: mount.source }),
      ...(mount.project && { project: mount.project }),
    }));
    // A service that was added later may have the same mount point, and must not become live.
    const selected = live.flatMap((word) => {
      const found = locate(word, this.namesOf(application));
      return word === '*' || found.length === 1
        ? found.flatMap((it) => (it.subpath ? [] : it.source))
        : [];
    });
    return {
      fromId,
      names,
      paths,
      accounts: this.accountsOf(application),
      live: partNamesOf({
        names: names.filter((name) => selected.includes(name)),
        paths: paths.filter(({ source }) => selected.includes(source)),
      }),
    };
  }

  /** Whether a container writes to the host path, and so may give its files any owner. */
  hasContainerOwners(specs: readonly TaskSpec[], { nodeId, source }: PathLock): boolean {
    const node = this.#deps.queue.dispatcher.node(nodeId);
    if (
      !node?.isolationLevels.has('container') &&
      !node?.policy.oci_features?.includes('container')
    )
      return false;
    return specs.some(
      (spec) =>
        spec.image !== undefined &&
        hostMountsOf(spec).some((it) => it.writable && it.source === source),
    );
  }

  /**
   * Throws CONFLICT if a task of other work can write to one of the host paths.
   * @param left Paths that keep their files, so tasks on other nodes may still mount a parent directory.
   */
  assertSoleWriter(
    application: Application,
    replaced: readonly PathLock[],
    left: readonly PathLock[] = [],
  ): void {
    const { queue } = this.#deps;
    const own = this.tasksOf(application).map(({ id }) => id);
    for (const lock of [...replaced, ...left]) {
      const writers = [...queue.dispatcher.nodes()].flatMap((node) =>
        [...node.allocation.tasks.keys()].flatMap((id) => {
          const task = own.includes(id) ? undefined : queue.dispatcher.task(id);
          const paths = task ? writtenPathsOn(lock.nodeId, node, hostMountsOf(task.spec)) : [];
          const reaches = left.includes(lock) && node.id !== lock.nodeId ? isInside : overlaps;
          if (!paths.some((path) => reaches(path, lock.source))) return [];
          return task?.spec.lifetime === 'service' ? (task.spec.name ?? id) : id;
        }),
      );
      if (writers.length > 0)
        throw new MusterError('CONFLICT', `other work can write to ${lock.source}`, {
          details: `wait for it, or run: muster stop ${[...new Set(writers)].join(' ')}`,
        });
    }
  }

  /** Like `assertSoleWriter`, and keeps tasks from starting to write there until the result is disposed. */
  lockPaths(
    application: Application,
    replaced: readonly PathLock[],
    left: readonly PathLock[] = [],
  ): Disposable {
    const { queue, volumes, stopping } = this.#deps;
    this.assertSoleWriter(application, replaced, left);
    const locks = [...replaced, ...left];
    for (const lock of locks) volumes.locations.pathLocks.add(lock);
    queue.volumesChanged();
    return {
      [Symbol.dispose]() {
        for (const lock of locks) volumes.locations.pathLocks.delete(lock);
        if (!stopping.aborted) queue.volumesChanged();
      },
    };
  }

  /**
   * Runs `work` while no task uses the data. The services start again afterwards.
   * @param purpose Such as `the restore of shop`.
   * @param options With `skipsOfflineNodes`, replicas that cannot report their exit may still run.
   */
  async whileStopped<Result>(
    application: Application,
    purpose: string,
    { signal, begin }: Tracker,
    work: () => Promise<Result>,
    { skipsOfflineNodes = false } = {},
  ): Promise<Result> {
    const { volumes, services, transfers, queue, stopping } = this.#deps;
    const { locations, stopped } = volumes;
    const isSkipped = (nodeId: string | null) =>
      skipsOfflineNodes &&
      this.#deps.nodeDirectory.list().some(({ id, state }) => id === nodeId && state !== 'online');
    const idsOf = (group: readonly ServiceRecord[]) =>
      this.tasksOf({ services: group }).flatMap(({ id, record }) =>
        isSkipped(record.nodeId) ? [] : id,
      );
    const replicas = idsOf(application.services);
    for (const name of application.volumes) {
      const user =
        locations.locks.get(name) ?? locations.usersOf(name).find((id) => !replicas.includes(id));
      if (user)
        throw new MusterError(
          'CONFLICT',
          `the volume ${name} is in use by ${user}; wait for it, or cancel it`,
        );
    }
    const busy = application.services.find(({ name }) => stopped.has(name));
    if (busy)
      throw new MusterError('CONFLICT', `another operation has stopped ${busy.name}; wait for it`);
    for (const { name } of application.services) stopped.add(name);
    for (const name of application.volumes) locations.locks.set(name, purpose);
    try {
      begin('stopping the services');
      for (const source of partsOf(application))
        await unlessAborted(transfers.rounds.get(source), signal);
      // A service may write to its database while it stops.
      const isOnline = this.nodesOf(application).every((id) => queue.dispatcher.node(id)?.online);
      for (const group of [
        ...(isOnline ? stopOrder(application.services) : []),
        application.services,
      ])
        await transfers.stopAll(() => idsOf(group), `stopped for ${purpose}`, signal);
      return await work();
    } finally {
      for (const { name } of application.services) stopped.delete(name);
      for (const name of application.volumes) locations.locks.delete(name);
      if (!stopping.aborted) {
        services.replan();
        queue.volumesChanged();
      }
    }
  }
}
