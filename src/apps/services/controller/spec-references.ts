/** Finds the services, job arrays, schedules and tasks that reference a secret, volume or link. */

import type { Access, GrantKind } from '../../../cluster/accounts/model/grants.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { Schedules } from '../../../core/tasks/schedules/controller.ts';
import type { TaskSpec, VolumeMount } from '../../../domain/tasks/spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import type { Owned } from '../../../lib/principals.ts';
import { usesLink, usesSecret, usesVolume } from '../model/service.ts';
import type { Services } from './services.ts';

/** Maximum number of references listed in a response. */
export const listedUsersMax = 10;

/** The components that create tasks automatically. */
export interface TaskCreators {
  readonly services: Pick<Services, 'all'>;
  readonly arrays: Pick<JobArrays, 'unfinished'>;
  readonly schedules: Pick<Schedules, 'all'>;
}

export interface SpecUsersDeps extends TaskCreators {
  readonly tasks: Pick<DispatcherView, 'activeTasks'>;
}

/**
 * For each kind of resource, a function that checks whether a service references a name, in its
 * current version or in the version that it would roll back to.
 */
export const servicesUse = { secrets: usesSecret, volumes: usesVolume, links: usesLink } as const;

interface SpecUser extends Owned {
  /** The name of a service, or the id of anything else. */
  readonly id: string;
}

/**
 * Yields everything that references the name. A task is omitted if the service, job array or
 * schedule that created it has already been yielded.
 */
export function* specUsers(
  { services, arrays, schedules, tasks }: SpecUsersDeps,
  kind: keyof typeof servicesUse,
  name: string,
): Generator<SpecUser> {
  const uses = (spec: TaskSpec | undefined) =>
    kind === 'volumes'
      ? mountedVolumesOf(spec).includes(name)
      : Object.hasOwn(spec?.[kind] ?? {}, name);
  const yielded = new Set<string>();
  for (const service of services.all) {
    const { name: id, owner, ownerId, createdAt } = service;
    if (!servicesUse[kind](service, name)) continue;
    yielded.add(service.id);
    yield { id, owner, ownerId, createdAt };
  }
  for (const { id, owner, ownerId, createdAt, spec } of [
    ...arrays.unfinished(),
    ...schedules.all,
  ]) {
    if (!uses(spec)) continue;
    yielded.add(id);
    yield { id, owner, ownerId, createdAt };
  }
  for (const { id, owner, ownerId, createdAt, spec, group, cancelReason } of tasks.activeTasks()) {
    // A task that a service, job array or schedule created is listed only if its creator was not
    // listed above. For example, a scheduled task can stay queued after its schedule is deleted. If
    // such a task is being cancelled, it needs no secrets or volumes any more, but its links stay
    // open until it ends.
    const isLive = cancelReason === null || kind === 'links';
    const isOrphan = group !== null && !yielded.has(group.id) && isLive;
    if ((group === null || isOrphan) && uses(spec)) yield { id, owner, ownerId, createdAt };
  }
}

export function listedUserIds(users: Generator<SpecUser>): string[] {
  return [...users.take(listedUsersMax).map(({ id }) => id)];
}

/** A resource that a spec refers to, with the grant that another account needs for it. */
export interface Reference<Kind extends GrantKind = Exclude<GrantKind, 'task' | 'schedule'>> {
  readonly kind: Kind;
  readonly name: string;
  readonly access: Access;
}

/**
 * The access that a spec needs to a volume. Even for a read-only mount, the node writes the files of a seed
 * and creates a missing subpath.
 */
export function volumeAccessNeeded(spec: TaskSpec, name: string): Access {
  const mounts = volumesOf(spec).filter((mount) => mount.name === name);
  const writes = ({ read_only: isReadOnly, seed, subpath }: VolumeMount) =>
    !isReadOnly || seed !== undefined || subpath !== undefined;
  return mounts.some(writes) ? 'write' : 'read';
}

export function referencesOf(spec: TaskSpec): Reference[] {
  const { secrets = {}, links = {} } = spec;
  return [
    ...Object.keys(secrets).map((name) => ({ kind: 'secret', name, access: 'read' }) as const),
    ...Object.keys(links).map((name) => ({ kind: 'service', name, access: 'read' }) as const),
    ...mountedVolumesOf(spec).map(
      (name) => ({ kind: 'volume', name, access: volumeAccessNeeded(spec, name) }) as const,
    ),
  ];
}
