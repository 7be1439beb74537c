/**
 * Grants, which give a user or an API key access to another owner's service, volume, secret, task or
 * schedule, or to a directory that nodes share.
 *
 * States: pending (`accepted` is below `offered`), active (they are equal), revoked (both are null).
 * Invariant: `accepted` never exceeds `offered`, and only `accepted` gives access.
 */
import type { Owned, Ownership } from '../../../lib/principals.ts';

export const grantKinds = ['service', 'volume', 'secret', 'share', 'task', 'schedule'] as const;
export type GrantKind = (typeof grantKinds)[number];

/** In ascending order. `write` includes `read`. */
export const accessLevels = ['read', 'write'] as const;
export type Access = (typeof accessLevels)[number];

/** The permissions of each access level. Each text completes the sentence "The grantee may …". */
export const accessText: Readonly<
  Record<GrantKind, { readonly read: string; readonly write?: string }>
> = {
  service: {
    read: 'link to the service and read its logs',
    write: 'read, link to, start, stop, restart and scale the service',
  },
  volume: { read: 'mount the volume read-only', write: 'mount the volume for reading and writing' },
  secret: { read: 'use the secret in workloads, and so read its value' },
  share: {
    read: 'mount the directory read-only',
    write: 'mount the directory for reading and writing',
  },
  task: { read: 'read the command, log and outputs' },
  schedule: { read: 'start a run, and read the logs and outputs of all runs' },
};

/** A resource. Its owner and creation time distinguish it from other resources that have had its name. */
export interface Resource extends Owned {
  readonly kind: GrantKind;
  readonly name: string;
}

/** The resource of a task or a job array. No other work ever has its id, so it needs no creation time. */
export function taskResource(id: string, { owner, ownerId }: Ownership): Resource {
  return { kind: 'task', name: id, owner, ownerId, createdAt: 0 };
}

/** Like the id of a task, that of a schedule is never reused. */
export function scheduleResource(id: string, owner: Ownership): Resource {
  return { ...taskResource(id, owner), kind: 'schedule' };
}

/** A stored grant (collection `grants`). Times are wall-clock milliseconds. */
export interface GrantRecord {
  readonly resource: Resource;
  /** `user:NAME` or `key:NAME`. */
  readonly grantee: string;
  /** Distinguishes the grantee from other users or keys that have had its name. */
  readonly granteeCreatedAt: number;
  readonly offered: Access | null;
  readonly accepted: Access | null;
  readonly grantedBy: string;
  readonly grantedAt: number;
}

export function includesAccess(held: Access | null, needed: Access): boolean {
  return held === 'write' || held === needed;
}

export function isSameResource(a: Resource, b: Resource | undefined): boolean {
  return (
    a.kind === b?.kind && a.name === b.name && a.owner === b.owner && a.createdAt === b.createdAt
  );
}
