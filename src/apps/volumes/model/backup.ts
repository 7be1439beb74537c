/** The backup settings of an application, and the rules for when a backup is due, stale or failed. */

import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Anchor } from './application.ts';
import type { Retention } from './retention.ts';

export type Destination =
  | { readonly kind: 's3'; readonly url: string }
  /** Without a node, the directory is on the volume's node. */
  | { readonly kind: 'directory'; readonly node?: string; readonly path: string }
  | { readonly kind: 'managed'; readonly node: string };

/** Parses `/DIR`, `NODE:/DIR`, `NODE` or `s3:URL`. Throws INVALID_ARGUMENT. */
export function parseDestination(text: string): Destination {
  const [, url] = /^s3:((?:https?:\/\/)?[^\s/@]+\/[^\s@]+)$/.exec(text) ?? [];
  if (url !== undefined) return { kind: 's3', url };
  const [, node, path] = /^(?:([\w.-]+):)?(\/[^\0]*?[^/\0])\/*$/.exec(text) ?? [];
  if (path !== undefined && node !== 's3')
    return { kind: 'directory', path, ...(node && { node }) };
  if (/^\w[\w.-]*$/.test(text)) return { kind: 'managed', node: text };
  throw new MusterError('INVALID_ARGUMENT', 'invalid backup destination', {
    suggestion: 'use /DIRECTORY, NODE, NODE:/DIRECTORY or s3:https://HOST/BUCKET',
  });
}

export const defaultPasswordSecret = 'RESTIC_PASSWORD';

/** restic reports a wrong password only as text. */
export function isWrongPassword(error: unknown): boolean {
  return toMusterError(error).details?.includes('wrong password or no key found') ?? false;
}

/** A secret, with the creation time that distinguishes it from a later one with the same name. */
export interface SecretRef {
  readonly name: string;
  readonly createdAt: number;
}

export interface RepositoryRef {
  readonly kind: Destination['kind'];
  /** See `Repository.location`. */
  readonly location: string;
  /** The node that has the repository. Absent for S3. */
  readonly nodeId?: string;
  /** The account that a share with `--user` must admit. */
  readonly account?: string;
  /** The caller who chose the repository. Every use of it has only their current rights. */
  readonly chosenBy: Owned;
  /** The directory needs no share, because an admin chose it on a managed machine. */
  readonly isApproved?: boolean;
  /** A backup has succeeded. If the directory is now missing or empty, its disk may be unmounted. */
  readonly mustExist?: boolean;
  /** The name of the directory's share, if it has one. */
  readonly share?: string;
  readonly password: SecretRef;
  readonly s3?: { readonly keyId: SecretRef; readonly key: SecretRef; readonly region?: string };
}

export const secretsOf = ({ password, s3 }: RepositoryRef): readonly SecretRef[] =>
  s3 ? [password, s3.keyId, s3.key] : [password];

/** The fields of a request that name the secrets and the region of a repository. */
export function optionsOf({ password, s3 }: RepositoryRef) {
  return {
    password_secret: password.name,
    ...(s3 && { s3_key_id_secret: s3.keyId.name, s3_key_secret: s3.key.name }),
    ...(s3?.region !== undefined && { s3_region: s3.region }),
  };
}

/**
 * The backups of one application to one repository. All records of a name have the same kind and owner.
 * They outlive the application, so that a lost one can be restored.
 */
export interface BackupRecord extends Owned, Anchor {
  /** See `ReplicationRecord.owners`. The record itself has the owner of its anchor. */
  readonly owners: readonly string[];
  /** See `selectParts`. */
  readonly exclude: readonly string[];
  readonly live: readonly string[];
  readonly repository: RepositoryRef;
  readonly retention: Retention;
  /** Until this is set, the repository may have a longer history, which earlier settings kept. */
  readonly isRetentionInForce?: boolean;
  readonly stops: boolean;
  /** The limit for a consistent copy. */
  readonly pauseMsMax: number;
  readonly preCommand?: {
    /** Unlike its id, the name and owner of a service survive its removal and redeployment. */
    readonly service: string;
    readonly ownerId: string;
    readonly command: string;
  };
  readonly schedule?: { readonly cron: string; readonly zone: string };
  /** Wall-clock ms. */
  readonly configuredAt: number;
  readonly endedAt?: number;
  readonly succeededAt?: number;
  /** The error of the last backup, if it failed. */
  readonly error?: string;
  /** The last backup exceeded the pause or the disk space, which a prompt retry would repeat. */
  readonly isTooLarge?: boolean;
  /** The id of the last complete backup. */
  readonly snapshot?: string;
  /** What that backup has omitted. */
  readonly warnings?: readonly string[];
  /** The number of consecutive backups that have failed. */
  readonly failures?: number;
}

export const keyOf = ({ name, repository }: BackupRecord): string =>
  `${name} ${repository.nodeId ?? 's3'} ${repository.location}`;

/** The records for a backup that names no repository. One without a schedule may be an unplugged disk. */
export function regularOf(records: readonly BackupRecord[]): readonly BackupRecord[] {
  const scheduled = records.filter(({ schedule }) => schedule);
  return scheduled.length > 0 ? scheduled : records;
}

/** A backup is stale if it has not succeeded this long after it was due. */
const staleAfterMs = 6 * 3_600_000;

export const backupStates = ['pending', 'ok', 'failed', 'stale', 'unreachable'] as const;

const retryBackoff = { firstMs: 30_000, maxMs: 3_600_000 };
/** Retry less often if each try interrupts the services. */
const stoppingRetryBackoff = { firstMs: 120_000, maxMs: 6 * 3_600_000 };

/** Returns when the next scheduled backup or retry is due. A missed one is due at once. */
export function dueAt(record: BackupRecord): number | null {
  const { schedule, configuredAt, endedAt = 0, error, failures = 1, stops } = record;
  if (!schedule) return null;
  const scheduledAt = nextRun(schedule, Math.max(configuredAt, endedAt));
  if (error === undefined || record.isTooLarge) return scheduledAt;
  return Math.min(
    scheduledAt ?? Infinity,
    endedAt + backoffMs(stops ? stoppingRetryBackoff : retryBackoff, failures - 1),
  );
}

/**
 * @param to Describes the repository.
 * @param isReachable Whether the node of the repository is online.
 */
export function backupStatus(
  record: BackupRecord,
  wallMs: number,
  to: string,
  isReachable: boolean,
) {
  const { name, error, succeededAt } = record;
  const last =
    succeededAt === undefined ? 'never succeeded' : `last succeeded at ${isoTime(succeededAt)}`;
  const status = (state: (typeof backupStates)[number], text: string) => ({
    state,
    summary: `the backup of ${name} to ${to} ${text}`,
  });
  if (!isReachable) return status('unreachable', 'is on a node that is offline or was removed');
  if (error !== undefined) return status('failed', `failed: ${error}`);
  if (wallMs - (dueAt(record) ?? wallMs) > staleAfterMs)
    return status('stale', `is overdue and ${last}`);
  return status(succeededAt === undefined ? 'pending' : 'ok', last);
}
