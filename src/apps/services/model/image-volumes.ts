/** The volumes that a service gets for the `VOLUME` paths of its image, like Docker's anonymous volumes. */

import { isTrustedFor } from '../../../core/scheduler/placement/trust.ts';
import { checkSpec } from '../../../core/tasks/model/check-spec.ts';
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { TaskSpec } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { findViolation } from '../../../lib/validate.ts';
import type { ServiceRecord } from './service.ts';
import { storageOf } from './storage.ts';

/** Leaves room in a volume name for the random suffix and a replica number. */
const prefixLengthMax = 46;

/**
 * Adds a volume to the current version for each path that has no mount. Returns undefined if the service
 * cannot have these volumes, in which case its replicas keep failing with the node's error.
 * @param randomHex Makes each name unpredictable, so that no other user can have claimed it.
 */
export function addImageVolumes(
  service: ServiceRecord,
  paths: readonly string[],
  randomHex: () => string,
): ServiceRecord | undefined {
  // An untrusted node must not be able to change a spec.
  if (service.isEach || isTrustedFor({ isUntrusted: true }, service.spec)) return undefined;
  const mounted = storageOf(service.spec);
  const added = paths
    .filter((path) => !mounted.has(path))
    .map((target) => {
      const prefix = `${service.name}${target.replace(/[^A-Za-z0-9]+/g, '-')}`;
      return { name: `${prefix.slice(0, prefixLengthMax)}_${randomHex().slice(0, 12)}`, target };
    });
  if (added.length === 0) return service;
  const spec = { ...service.spec, volumes: [...volumesOf(service.spec), ...added] };
  if (findViolation(TaskSpec, spec) || checkSpec(spec)) return undefined;
  const used = mountedVolumesOf(spec, ...service.earlier.map((version) => version.spec));
  const names = [...(service.imageVolumes ?? []), ...added.map(({ name }) => name)];
  return {
    ...service,
    spec: derivedSpec(service.spec, spec),
    imageVolumes: names.filter((name) => used.includes(name)),
  };
}

/** Carries the image volumes of a service over to a new spec, unless it mounts something in their place. */
export function inheritImageVolumes(
  spec: TaskSpec,
  service:
    | (Pick<ServiceRecord, 'imageVolumes'> & { readonly spec: Pick<TaskSpec, 'volumes'> })
    | undefined,
): TaskSpec {
  const current = volumesOf(service?.spec).filter(({ name }) =>
    service?.imageVolumes?.includes(name),
  );
  if (current.length === 0 || spec.image === undefined) return spec;
  const own = volumesOf(spec).filter(
    (mount) =>
      mount.read_only ||
      mount.subpath ||
      !current.some(({ name, target }) => name === mount.name && target === mount.target),
  );
  const { volumes: _, ...rest } = spec;
  const mounted = storageOf({ ...rest, volumes: own });
  const volumes = [...own, ...current.filter(({ target }) => !mounted.has(target))];
  return volumes.length === 0 ? rest : { ...rest, volumes };
}
