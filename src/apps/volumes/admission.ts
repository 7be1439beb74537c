/** The admission steps for the volumes that a spec mounts. */

import { type Authoriser, disclosure } from '../../cluster/access/controller.ts';
import { type CheckStep, type DefaultStep, ownerOf } from '../../core/tasks/admission/admission.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { VolumeMount } from '../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf, writtenVolumesOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import { checkOwnerQuota } from '../../platform/store/controller/collection.ts';
import {
  type SpecUsersDeps,
  specUsers,
  volumeAccessNeeded,
} from '../services/controller/spec-references.ts';
import type { GrantedAccess } from '../services/grants/controller.ts';
import type { Volumes } from './controller.ts';

interface VolumeStepDeps extends SpecUsersDeps {
  readonly access: Authoriser;
  readonly granted: GrantedAccess;
  readonly volumes: Pick<Volumes, 'find' | 'all'>;
}

/**
 * Sets `no_copy` on mounts that rely on a read grant. The node would otherwise copy the image's files into
 * an empty volume, even for a read-only mount.
 */
export function protectGrantedVolumes({ granted }: VolumeStepDeps): DefaultStep {
  return (spec, request) => {
    const mustNotFill = ({ name, read_only: isReadOnly, no_copy: noCopy }: VolumeMount) =>
      isReadOnly && !noCopy && granted.isGranted({ kind: 'volume', name, access: 'read' }, request);
    const mounts = volumesOf(spec);
    if (!mounts.some(mustNotFill)) return spec;
    const volumes = mounts.map((one) => (mustNotFill(one) ? { ...one, no_copy: true } : one));
    return { ...spec, volumes };
  };
}

/** A task that only reads a volume that nothing has created would run on an empty directory, and succeed. */
export function checkReadVolumesExist(deps: VolumeStepDeps): CheckStep {
  return (spec, { project }) => {
    // The writer may be a dependency in the same submission, or a service that is deployed later.
    if (
      !spec.volumes ||
      spec.after ||
      spec.lifetime === 'service' ||
      (project ?? spec.project_network)
    )
      return;
    for (const { name, seed } of volumesOf(spec)) {
      if (seed || writtenVolumesOf(spec).includes(name) || deps.volumes.find(name)) continue;
      if (specUsers(deps, 'volumes', name).some(() => true)) continue;
      throw new MusterError('NOT_FOUND', `the volume ${name} does not exist`, {
        suggestion: 'check the name with muster volumes list, or mount it without :ro to create it',
      });
    }
  };
}

export function checkVolumes(deps: VolumeStepDeps): CheckStep {
  const { access, granted, volumes } = deps;
  return (spec, request) => {
    const { caller, work } = request;
    for (const name of mountedVolumesOf(spec)) {
      // A volume that does not exist yet is reserved by the first work that refers to it.
      const volume = volumes.find(name) ?? [...specUsers(deps, 'volumes', name).take(1)][0];
      if (volume === undefined) {
        checkOwnerQuota('volumes', volumes.all, ownerOf(request), taskLimits.volumesMax);
        continue;
      }
      const reference = { kind: 'volume', name, access: volumeAccessNeeded(spec, name) } as const;
      const use = granted.useOf(volume, reference, request);
      if (!access.may(caller, 'volume.mount', use))
        throw granted.refusal(caller, volume, reference);
      if (spec.lifetime === 'service') {
        if (!access.may(caller, 'volume.storeServiceData', use))
          throw disclosure(volume, `the volume ${name}`, 'choose another name');
      } else if (work && !access.may(caller, 'workload.receive', use)) {
        throw disclosure(work, 'the task', `grant the volume ${name} to its owner`);
      }
    }
  };
}
