/** Selects the services and data that a backup, a restore, a replication or a move covers. */

import { servingOf } from '../../../domain/nodes/served-shares.ts';
import { isInside, noProject, type Shares } from '../../../domain/nodes/shares.ts';
import type { HostMount, TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  volumesOf,
  writesToShare,
  writtenVolumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import type { Owned } from '../../../lib/principals.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import { replicaSpecs, type ServiceRecord } from '../../services/model/service.ts';
import { storageOf } from '../../services/model/storage.ts';
import { pathVolumeName } from '../../services/projects/model/names.ts';

/** What the user has named. The rest of the application follows from it. */
export interface ApplicationRef {
  readonly kind: 'volume' | 'project' | 'service';
  readonly name: string;
}

export const ownerKey = ({ ownerId }: Owned): string => ownerId;

/** Services with their data, as it is on their current node. */
export interface Application {
  readonly services: readonly ServiceRecord[];
  readonly volumes: readonly string[];
  /** The outermost host paths that are copied. */
  readonly paths: readonly HostMount[];
}

/** A read-only share is not copied, because a job could read more of it than a workload can. */
export const isCopied = ({ source, writable, project }: HostMount) =>
  source.startsWith('/') && (writable === true || project !== undefined);

export const hasLocalData = (spec: TaskSpec): boolean =>
  mountedVolumesOf(spec).length > 0 || hostMountsOf(spec).some(isCopied);

/** The application's own services and data, which a backup covers. */
export function ownDataOf(
  { kind, name }: ApplicationRef,
  all: readonly ServiceRecord[],
): Application {
  if (kind === 'volume') return { services: [], volumes: [name], paths: [] };
  const services = all.filter((it) => (kind === 'project' ? it.project?.name : it.name) === name);
  return withPaths(
    services,
    mountedVolumesOf(...services.map(locatedSpec), ...services.flatMap(replicaSpecs)),
  );
}

/** What can only move together. It follows common volumes and Compose projects from `ref`. */
export function applicationOf(
  { kind, name }: ApplicationRef,
  all: readonly ServiceRecord[],
): Application {
  const volumes = new Set(kind === 'volume' ? [name] : []);
  const projects = new Set(kind === 'project' ? [name] : []);
  const belongs = (service: ServiceRecord) =>
    (kind === 'service' && service.name === name) ||
    mountedVolumesOf(locatedSpec(service)).some((volume) => volumes.has(volume)) ||
    (projects.has(service.project?.name) &&
      (service.member?.isColocated === true || hasLocalData(service.spec)));
  let services: readonly ServiceRecord[] = [];
  for (
    let found = all.filter(belongs);
    found.length > services.length;
    found = all.filter(belongs)
  ) {
    services = found;
    for (const service of found) {
      for (const volume of mountedVolumesOf(locatedSpec(service))) volumes.add(volume);
      if (service.project) projects.add(service.project.name);
    }
  }
  return withPaths(services, [...volumes]);
}

function withPaths(services: readonly ServiceRecord[], volumes: readonly string[]): Application {
  const mounts = services.flatMap((service) => hostMountsOf(locatedSpec(service)).filter(isCopied));
  const paths: HostMount[] = [];
  for (const mount of mounts.toSorted((a, b) => a.source.length - b.source.length)) {
    if (paths.some(({ source }) => isInside(mount.source, source))) continue;
    const writable = mounts.some((one) => one.writable && isInside(one.source, mount.source));
    paths.push({ ...mount, writable });
  }
  return { services, volumes: volumes.toSorted(), paths };
}

/** Why no copy would let the service run on another node, or null. */
export function tieOf({ name, spec, replicas, isEach }: ServiceRecord): string | null {
  const writes = writtenVolumesOf(spec).length > 0;
  if (isEach || (writes && replicas > 1)) return `each replica of ${name} has its own data`;
  if (replicas > 1 && writesToShare(spec, 'local'))
    return `the replicas of ${name} write to one directory, which a volume cannot replace`;
  if (spec.container?.devices?.length) return `${name} uses a device of its node`;
  const path = spec.container?.host_paths?.find(
    ({ target }) => storageOf(spec).get(target)?.isWritten,
  );
  return path ? `${name} writes to the privileged host path ${path.source}` : null;
}

/** Describes the storage that no copy contains, if the services write to it or `shares` serve it. */
export function uncopiedStorageOf(
  services: readonly ServiceRecord[],
  shares: Shares = {},
): readonly string[] {
  return services.flatMap(({ spec }) => [
    ...hostMountsOf(spec)
      .filter((mount) => (mount.writable || servingOf(shares, mount.source)) && !isCopied(mount))
      .map(({ source }) => `the shared directory ${source}`),
    ...(spec.container?.host_paths ?? [])
      .filter(({ target }) => storageOf(spec).get(target)?.isWritten)
      .map(({ source }) => `the privileged host path ${source}`),
  ]);
}

/** Groups the services so that each one comes before those that it depends on. */
export function stopOrder(
  services: readonly ServiceRecord[],
): readonly (readonly ServiceRecord[])[] {
  const needed = new Set(
    services.flatMap(({ member }) => member?.dependsOn.map(({ name }) => name) ?? []),
  );
  const later = services.filter(({ name }) => needed.has(name));
  // Partial deployments can leave a cycle.
  if (later.length === 0 || later.length === services.length) return [services];
  return [services.filter(({ name }) => !needed.has(name)), ...stopOrder(later)];
}

/** The spec without the storage that a copy provides. */
export function withoutLocalData(all: TaskSpec): TaskSpec {
  const { volumes: _volumes, data_volume: _dataVolume, mounts, ...spec } = all;
  const kept = hostMountsOf({ ...(mounts && { mounts }) }).filter((mount) => !isCopied(mount));
  return { ...spec, ...(kept.length > 0 && { mounts: kept }) };
}

/** The name of a host path in copies and backups. */
export const partNameOf = ({ source, project }: HostMount, ref: ApplicationRef): string =>
  pathVolumeName(project && project !== noProject ? project : ref.name, source);

/** Stands for the mount point of a service's data volume, which is its working directory. */
export const dataMountPoint = '.';

/** Where the services mount a volume or host path. */
export function mountPointsOf(services: readonly ServiceRecord[], source: string) {
  return services.flatMap((service) =>
    replicaSpecs({ ...service, spec: locatedSpec(service) }).flatMap((spec, replica) => {
      const mounts = [
        ...volumesOf(spec).filter(({ name }) => name === source),
        ...(spec.data_volume === source ? [{ target: dataMountPoint }] : []),
        ...hostMountsOf(spec).filter((it) => it.source === source),
      ];
      return mounts.map((mount) => ({
        service: service.name,
        replica,
        target: mount.target,
        subpath: ('subpath' in mount && mount.subpath) || '',
      }));
    }),
  );
}

/** The names of the volumes, and the host paths. */
export const partsOf = ({ volumes, paths }: Application): readonly string[] => [
  ...volumes,
  ...paths.map(({ source }) => source),
];
