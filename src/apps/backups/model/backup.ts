/** The backup settings of an application, and the rules for when a backup is due, stale or failed. */

import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { parseSftp } from '../../../execution/volumes/model/sftp.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { ApplicationRef } from '../../volumes/model/application.ts';
import type { backupStates } from '../../volumes/model/backup-states.ts';
import { errorSummaryOf } from '../../volumes/model/progress.ts';
import { lossText } from './history.ts';
import type { Retention } from './retention.ts';
import type { Rotation } from './rotation.ts';
import { below, type SelectionSettings } from './selection.ts';

export type Destination =
  | { readonly kind: 's3' | 'rest' | 'sftp'; readonly url: string }
  /** Without a node, the directory is on the volume's node. */
  | { readonly kind: 'directory'; readonly node?: string; readonly path: string }
  | { readonly kind: 'managed'; readonly node: string };

/** Parses `/DIR`, `NODE:/DIR`, `NODE` or the address of a server. Throws INVALID_ARGUMENT. */
export function parseDestination(text: string): Destination {
  const [, url] = /^s3:((?:https?:\/\/)?[^\s/@]+\/[^\s@]+)$/.exec(text) ?? [];
  if (url !== undefined) return { kind: 's3', url };
  const address = text.slice(text.indexOf(':') + 1);
  if (/^rest:https?:\/\/[^\s@]+$/.test(text)) return { kind: 'rest', url: address };
  if (text.startsWith('sftp:') && parseSftp(address)) return { kind: 'sftp', url: address };
  const [, node, path] = /^(?:([\w.-]+):)?(\/[^\0]*?[^/\0])\/*$/.exec(text) ?? [];
  if (path !== undefined && !['s3', 'rest', 'sftp'].includes(node))
    return { kind: 'directory', path, ...(node && { node }) };
  if (/^\w[\w.-]*$/.test(text)) return { kind: 'managed', node: text };
  throw new MusterError('INVALID_ARGUMENT', 'invalid backup destination', {
    suggestion:
      'use /DIRECTORY, NODE, NODE:/DIRECTORY, s3:https://HOST/BUCKET, rest:https://HOST/PATH or sftp:USER@HOST:PATH, without a password',
  });
}

export const defaultPasswordSecret = 'RESTIC_PASSWORD';

/** A secret, with the creation time that distinguishes it from a later one with the same name. */
export interface SecretRef {
  readonly name: string;
  readonly createdAt: number;
}

export interface RepositoryRef {
  readonly kind: Destination['kind'];
  /** See `Repository.location`. */
  readonly location: string;
  /** The node that has the repository. Absent for a server. */
  readonly nodeId?: string;
  /** The account that a share with `--user` must admit. */
  readonly account?: string;
  /** The caller who chose the repository. Every use of it has only their current rights. */
  readonly chosenBy: Owned;
  /** The directory needs no share, because an admin chose it on a managed machine. */
  readonly isApproved?: boolean;
  /** A backup has been recorded. If the repository is now missing, its disk may be unmounted. */
  readonly mustExist?: boolean;
  /** The name of the directory's share, if it has one. */
  readonly share?: string;
  readonly password: SecretRef;
  readonly s3?: { readonly keyId: SecretRef; readonly key: SecretRef; readonly region?: string };
  /** See `Repository.login`. */
  readonly login?: SecretRef;
  readonly hostKey?: string;
}

/** The backups of one application. */
export interface BackupPlace {
  readonly name: string;
  readonly repository: RepositoryRef;
  /** The node of the data, which also connects to a server. */
  readonly nodeId: string;
}

export const secretsOf = ({ password, s3, login }: RepositoryRef): readonly SecretRef[] =>
  [password, s3?.keyId, s3?.key, login].filter((it) => it !== undefined);

/** The fields of a request that open a repository. */
export function optionsOf({ password, s3, login, hostKey }: RepositoryRef) {
  return {
    password_secret: password.name,
    ...(s3 && { s3_key_id_secret: s3.keyId.name, s3_key_secret: s3.key.name }),
    ...(s3?.region !== undefined && { s3_region: s3.region }),
    ...(login && { login_secret: login.name }),
    ...(hostKey && { host_key: hostKey }),
  };
}

/**
 * The backups of one application to one repository. All records of a name have the same kind and owner.
 * They outlive the application, so that a lost one can be restored.
 */
export interface BackupRecord extends Owned, ApplicationRef, SelectionSettings, Rotation {
  /** See `ReplicationRecord.owners`. The record itself has the owner of its application. */
  readonly owners: readonly string[];
  readonly repository: RepositoryRef;
  readonly retention: Retention;
  /** The host paths that the last backup has saved while a replica used an earlier directory instead. */
  readonly replacedPaths?: readonly string[];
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
  /** That error without its details; see `StoredError`. */
  readonly errorSummary?: string;
  /** A prompt retry would repeat that error: the data is too large, or the repository is damaged. */
  readonly isLasting?: boolean;
  /** The node on which the last backup has found data on the file system of the repository. */
  readonly sharedDiskNodeId?: string | null;
  readonly sizes?: {
    readonly data: number;
    readonly added: number | null;
    readonly repository: number | null;
  };
  readonly checkedAt?: number;
  /** The id of the last complete backup. */
  readonly snapshot?: string;
  /** What that backup has omitted. */
  readonly warnings?: readonly string[];
  /** The number of consecutive backups that have failed. */
  readonly failures?: number;
}

export const keyOf = ({ name, repository }: BackupRecord): string =>
  `${name} ${repository.nodeId ?? repository.kind} ${repository.location}`;

/** The records for a backup that names no repository. One without a schedule may be an unplugged disk. */
export function regularOf(records: readonly BackupRecord[]): readonly BackupRecord[] {
  const scheduled = records.filter(({ schedule }) => schedule);
  return scheduled.length > 0 ? scheduled : records;
}

/** See `BackupRecord.isLasting`. */
export class LastingFailure extends MusterError {
  /** The volumes and host paths that could not be staged. */
  oversized: readonly string[] = [];
}

/** The choices for data that is too large for a consistent copy. */
export const largeDataChoices = {
  live: 'read it while it changes, which suits photos and media, but a database in it may not be restorable',
  stop: 'stop the services during each backup, which is safe for a database',
} as const;

/** One of these parts of a repository's data is read every week. */
export const dataSubsets = 12;
/** Less than a week, so that a nightly backup keeps its weekday. */
const dataCheckMs = 6.5 * 86_400_000;

/** The part of the data that a check at this time reads, if any. */
export function dueSubset(
  { dataCheck }: Pick<BackupRecord, 'dataCheck'>,
  wallMs: number,
): number | undefined {
  if (dataCheck === undefined) return 1;
  return Math.abs(wallMs - dataCheck.at) < dataCheckMs
    ? undefined
    : (dataCheck.subset % dataSubsets) + 1;
}

/** A backup is stale if it has not succeeded this long after it was due. */
const staleAfterMs = 6 * 3_600_000;

const retryBackoff = { firstMs: 30_000, maxMs: 3_600_000 };
/** Retry less often if each try interrupts the services. */
const stoppingRetryBackoff = { firstMs: 120_000, maxMs: 6 * 3_600_000 };

/** Returns when the next scheduled backup or retry is due. A missed one is due at once. */
export function dueAt(record: BackupRecord): number | null {
  const { schedule, configuredAt, endedAt = 0, error, failures = 1, stops } = record;
  if (!schedule) return null;
  const scheduledAt = nextRun(schedule, Math.max(configuredAt, endedAt));
  if (error === undefined || record.isLasting) return scheduledAt;
  return Math.min(
    scheduledAt ?? Infinity,
    endedAt + backoffMs(stops ? stoppingRetryBackoff : retryBackoff, failures - 1),
  );
}

/** What the history of a backup reveals, with the next step. */
export function findingOf(record: BackupRecord, to: string) {
  const { name, history = {}, isDamaged, exclude, replacedPaths = [] } = record;
  const command = shellWords(['muster', 'backup', name, '--to', to]);
  const damage = `${to} is damaged; back up to a new repository, or repair it with restic and check it with ${command}`;
  // A word can come to name other data, but its part cannot.
  const excluded = exclude.map(({ word, part, subpath }) =>
    part === '*' ? word : below(part, subpath),
  );
  const replaced =
    replacedPaths.length > 0
      ? `${replacedPaths.join(', ')} was replaced while a service used it, so the snapshot may lack its writes, and none is pruned; see muster why ${name}, restart the service, and run ${command}`
      : undefined;
  const loss = lossText(history, name, to, excluded);
  return problemText(replaced, isDamaged && !history.isMissing ? damage : '', loss) || undefined;
}

/** Joins problems, such as the error and the finding. A missing repository is both of those. */
export const problemText = (...problems: readonly (string | undefined)[]): string =>
  [...new Set(problems)].filter(Boolean).join('; in addition, ');

export type KeeperState = 'online' | 'offline' | 'removed';

/**
 * `unreachable` is no problem, because the machine of a repository may be switched off between backups.
 * @param to Describes the repository.
 * @param keeper The state of the repository's node. A server counts as online.
 */
export function backupStatus(
  record: BackupRecord,
  wallMs: number,
  to: string,
  keeper: KeeperState,
) {
  const { name, error, succeededAt } = record;
  const last =
    succeededAt === undefined ? 'never succeeded' : `last succeeded at ${isoTime(succeededAt)}`;
  const status = (state: (typeof backupStates)[number], text: string) => ({
    state,
    summary: `the backup of ${name} to ${to} ${text}`,
  });
  if (keeper === 'removed')
    return status(
      'degraded',
      'is lost; back up to another repository, and end this one with --off',
    );
  const finding = findingOf(record, to);
  if (error !== undefined) {
    const cause = error === finding ? error : `${errorSummaryOf(record)}; see muster backup`;
    return status('failed', `failed: ${problemText(cause, finding)}`);
  }
  if (finding) return status('degraded', `is degraded: ${finding}`);
  if (wallMs - (dueAt(record) ?? wallMs) > staleAfterMs)
    return status(
      'stale',
      `is overdue and ${last}${keeper === 'offline' ? '; start its node' : ''}`,
    );
  if (keeper === 'offline')
    return status('unreachable', `is on a node that is offline, and ${last}`);
  return status(succeededAt === undefined ? 'pending' : 'ok', last);
}
