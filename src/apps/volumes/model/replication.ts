/** The stored form of a replication, the data and services that it covers, and the rules for its failover. */
import { isInside } from '../../../domain/nodes/shares.ts';
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import type { HostMount, TaskSpec, VolumeMount } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  volumesOf,
  writtenVolumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import type { DataVersion } from '../../../execution/volumes/model/data-versions.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { ServiceRecord, ServiceVersion } from '../../services/model/service.ts';
import { storageOf } from '../../services/model/storage-changes.ts';
import { type ReplicationState, roundedDuration } from './replication-text.ts';

/** What the user has named. The rest of the application follows from it. */
export interface Anchor {
  readonly kind: 'volume' | 'project' | 'service';
  readonly name: string;
}

/** A host path whose files are in the volume `name`. */
export interface MovedPath {
  readonly name: string;
  readonly source: string;
  readonly isFile: boolean;
}

/** A copy that is complete and on the disk of its destination. */
export interface Copy {
  /** The start of the round, in wall-clock ms. The copy has all earlier writes. */
  readonly at: number;
  /** The end of the pause on the clock of the source. */
  readonly sourceTime: number;
  readonly pauseMs: number;
  /** Warnings about devices and metadata that the copy lacks. */
  readonly omissions: readonly string[];
  readonly volumes: readonly string[];
  readonly paths: readonly MovedPath[];
  /** Only for when the destination is offline. After a restore of the controller, it has newer ones. */
  readonly versions?: readonly DataVersion[];
}

export interface ReplicationRecord extends Owned {
  readonly id: string;
  readonly anchor: Anchor;
  /** The ids of the owners whose data and services the caller was allowed to manage. */
  readonly owners: readonly string[];
  readonly fromId: string;
  readonly toId: string;
  readonly everyMs: number;
  readonly pauseMsMax: number;
  readonly failover: 'manual' | 'auto';
  /** When copying began in this direction, in wall-clock ms. */
  readonly startedAt: number;
  readonly copy: Copy | null;
  /** Why the last round or promotion failed. */
  readonly error: string | null;
  /** Why the source may not replace the copy, as of the last round. */
  readonly hold?: { readonly reason: string; readonly isMissing: boolean } | undefined;
  /** When the source was last online, each replica had a lease. */
  readonly isFenced: boolean;
  /** The length of those leases, which a new leader cannot learn from a node that is offline. */
  readonly leaseMs?: number;
  /** The nodes that may renew the writer lease of the source. Absent until the source has saved it. */
  readonly witnessIds?: readonly string[] | undefined;
  /** After a promotion, the volumes that `fromId` has yet to create from its copy. */
  readonly activating: readonly string[] | null;
  /** Describes the last promotion and what it lost. */
  readonly promotion: string | null;
}

export const ownerKey = ({ ownerId }: Owned): string => ownerId;

/** The services and data that can only move together. */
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

/** Follows common volumes and Compose projects from the anchor. */
export function applicationOf({ kind, name }: Anchor, all: readonly ServiceRecord[]): Application {
  const volumes = new Set(kind === 'volume' ? [name] : []);
  const projects = new Set(kind === 'project' ? [name] : []);
  const belongs = (service: ServiceRecord) =>
    (kind === 'service' && service.name === name) ||
    mountedVolumesOf(service.spec).some((volume) => volumes.has(volume)) ||
    (projects.has(service.project?.name ?? '') &&
      (service.member?.isColocated === true || hasLocalData(service.spec)));
  let services: readonly ServiceRecord[] = [];
  for (
    let found = all.filter(belongs);
    found.length > services.length;
    found = all.filter(belongs)
  ) {
    services = found;
    for (const { spec, project } of found) {
      for (const volume of mountedVolumesOf(spec)) volumes.add(volume);
      if (project) projects.add(project.name);
    }
  }
  const mounts = services.flatMap(({ spec }) => hostMountsOf(spec).filter(isCopied));
  const paths: HostMount[] = [];
  for (const mount of mounts.toSorted((a, b) => a.source.length - b.source.length)) {
    if (paths.some(({ source }) => isInside(mount.source, source))) continue;
    const writable = mounts.some((one) => one.writable && isInside(one.source, mount.source));
    paths.push({ ...mount, writable });
  }
  return { services, volumes: [...volumes].toSorted(), paths };
}

/** Why no copy would let the service run on another node, or null. */
export function tieOf({ name, spec, replicas, isEach }: ServiceRecord): string | null {
  const writes = writtenVolumesOf(spec).length > 0;
  if (isEach || (writes && replicas > 1)) return `each replica of ${name} has its own data`;
  if (spec.container?.devices?.length) return `${name} uses a device of its node`;
  const path = spec.container?.host_paths?.find(
    ({ target }) => storageOf(spec).get(target)?.isWritten,
  );
  return path ? `${name} writes to the privileged host path ${path.source}` : null;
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
export function withoutLocalData({ volumes: _volumes, mounts, ...spec }: TaskSpec): TaskSpec {
  const kept = hostMountsOf({ ...(mounts && { mounts }) }).filter((mount) => !isCopied(mount));
  return { ...spec, ...(kept.length > 0 && { mounts: kept }) };
}

/** Returns the volume mount that replaces a mount of a host path, if that path has moved. */
export function movedMount(
  { source, target, writable }: HostMount,
  paths: readonly MovedPath[],
): VolumeMount | undefined {
  const moved = paths.find((path) => isInside(source, path.source));
  if (moved === undefined) return undefined;
  const subpath = moved.isFile ? 'file' : source.slice(moved.source.length + 1);
  return {
    name: moved.name,
    target,
    no_copy: true,
    ...(!writable && { read_only: true }),
    ...(subpath && { subpath }),
  };
}

/** Changes earlier versions too, so that a rollback does not return to the outdated host paths. */
export function withMovedPaths(service: ServiceRecord, paths: readonly MovedPath[]): ServiceRecord {
  const convert = <Version extends ServiceVersion>(version: Version): Version => {
    const all = hostMountsOf(version.spec);
    const mounts = all.filter((mount) => !movedMount(mount, paths));
    if (mounts.length === all.length) return version;
    const { mounts: _mounts, ...rest } = version.spec;
    const volumes = [...volumesOf(rest), ...all.flatMap((mount) => movedMount(mount, paths) ?? [])];
    return {
      ...version,
      spec: derivedSpec(version.spec, { ...rest, volumes, ...(mounts.length > 0 && { mounts }) }),
    };
  };
  const { dataNode: _dataNode, ...moved } = convert(service);
  return { ...moved, earlier: service.earlier.map(convert) };
}

/** An older copy is late, and is not promoted automatically. The margin covers a failover of the leader. */
export const copyAgeMsMax = ({ everyMs }: Pick<ReplicationRecord, 'everyMs'>): number =>
  2 * everyMs + 180_000;

export function replicationState(record: ReplicationRecord, wallMs: number): ReplicationState {
  if (record.hold) return 'held';
  if (wallMs - (record.copy?.at ?? record.startedAt) > copyAgeMsMax(record)) return 'late';
  if (record.error !== null) return 'failed';
  return record.copy === null ? 'pending' : 'ok';
}

/** Why the copy must not be promoted automatically after the source's lease has expired, or null. */
export function failoverRefusal(record: ReplicationRecord, wallMs: number): string | null {
  if (record.copy === null) return 'there is no complete copy';
  if (!record.isFenced) return 'a replica without a lease may still be running';
  if (wallMs - record.copy.at <= copyAgeMsMax(record)) return null;
  return `the copy is more than ${roundedDuration(copyAgeMsMax(record))} old`;
}
