/** Rejects changes after which a service would run without the data that it has written. */

import { singleWriterAdvice } from '../../../core/scheduler/placement/rules.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  writesToShare,
  writtenVolumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { replicaSpec, type ServiceRecord } from './service.ts';
import { storageOf } from './storage.ts';

/** The volumes at whose mount points the new spec has other volumes. */
export function swappedVolumes(spec: TaskSpec, next: TaskSpec): readonly string[] {
  const after = storageOf(next);
  return [...storageOf(spec)].flatMap(([target, { volume }]) =>
    volume === undefined || (after.get(target)?.volume ?? volume) === volume ? [] : volume,
  );
}

/** @param volume The volume that holds the data, if it is in one. */
export function storageChangeError(subject: string, details: string, volume?: string): MusterError {
  const copy = volume === undefined ? '' : ` (muster volumes export ${volume})`;
  return new MusterError('CONFLICT', `this change would separate ${subject} from its data`, {
    details,
    suggestion: `keep the storage as it is, or stop the service, copy the data${copy} and repeat the command with --allow storage-change`,
  });
}

/**
 * Throws CONFLICT if the new spec replaces or drops storage to which the service writes. Moving the same
 * storage to another mount point is allowed.
 * @param hasData Whether the volume may contain files.
 */
export function checkStorageKept(
  { name, spec, member, isEach }: ServiceRecord,
  next: TaskSpec,
  hasData: (volume: string) => boolean,
): void {
  const after = storageOf(next);
  for (const [target, { source, isWritten, volume }] of storageOf(spec)) {
    if (!isWritten || (volume !== undefined && !hasData(volume))) continue;
    const replacement = after.get(target);
    const candidates = replacement ? [replacement] : [...after.values()];
    if (candidates.some((one) => one.source === source)) continue;
    const outcome = replacement ? `become ${replacement.source}` : 'no longer be mounted';
    throw storageChangeError(name, `${target} is ${source}, and would ${outcome}`, volume);
  }
  // The deployment of a project checks the node of its colocated services.
  if (member?.isColocated || isEach || !writesToShare(spec, 'local')) return;
  const [from, to] = [spec, next].map(({ requirements }) => requirements?.node ?? 'any node');
  if (from === to) return;
  throw storageChangeError(
    name,
    `it writes to a directory of its node, and its placement would change from ${from} to ${to}`,
  );
}

/**
 * Throws UNSATISFIABLE if the service cannot run on the node of its data. Its replica would stop first, and
 * the successor would wait forever. The deployment of a project checks its own services.
 */
export function checkRunsAtData(service: ServiceRecord, tasks: DispatcherView): void {
  const { name, owner, project, dataVolume } = service;
  const spec = replicaSpec(service);
  const [node] = mountedVolumesOf(spec).flatMap((it) => tasks.node(tasks.nodeOfVolume(it)) ?? []);
  if (!node || node.removed || project || spec.queue_if_unsatisfiable) return;
  const refusal = tasks.explainUnsatisfiable(spec, owner);
  if (refusal === null) return;
  const escape = dataVolume ? '; to start it without the data, add --stateless' : '';
  throw new MusterError(
    'UNSATISFIABLE',
    `${name} could not run on ${node.name}, which has its data`,
    {
      details: refusal.summary,
      suggestion: `nothing was changed; to move the data, run \`muster services stop ${name}\` and \`muster volumes move ${name} NODE\`, and then repeat this command${escape}`,
    },
  );
}

/**
 * Throws CONFLICT if a change gives further replicas empty volumes of their own, unless that was requested.
 * Clients would otherwise see different data from one request to the next.
 */
export function checkDataNotSplit(next: ServiceRecord, stored: ServiceRecord | undefined): void {
  if (next.replicas < 2 || next.hasPerReplicaVolumes) return;
  const alreadySplit =
    stored && next.replicas <= stored.replicas ? writtenVolumesOf(stored.spec) : [];
  const volume = writtenVolumesOf(next.spec).find((name) => !alreadySplit.includes(name));
  if (volume === undefined) return;
  const step = next.project
    ? 'set x-muster.per_replica_volumes: true in the Compose file'
    : 'pass --per-replica-volumes to muster deploy, services scale or services update';
  throw new MusterError(
    'CONFLICT',
    `${next.replicas} replicas would split the data of ${next.name}`,
    {
      details: `replicas cannot share the volume ${volume}, so each would get a separate one`,
      suggestion: `keep one replica, or store the data in a shared directory. If each replica should have its own data, ${step}`,
    },
  );
}

/** Throws CONFLICT if only one of the replicas could ever run, which would also block every update. */
export function checkSingleWriter(service: ServiceRecord, tasks: DispatcherView): void {
  const { name, spec, owner, replicas, isStopped, isEach = false } = service;
  if (isStopped || (replicas < 2 && !isEach) || !hostMountsOf(spec).some((it) => it.writable))
    return;
  const source = tasks.singleWriterSource(spec, owner, isEach);
  if (source === undefined) return;
  throw new MusterError('CONFLICT', `only one replica of ${name} could run`, {
    details: `every replica would write to ${source}, ${singleWriterAdvice}`,
    suggestion: 'or keep one replica',
  });
}
