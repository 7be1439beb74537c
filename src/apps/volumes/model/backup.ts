/** The backup settings of a volume, and the rules for when a backup is due, stale or failed. */

import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';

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
  /** The caller who chose a repository in a shared directory, and must still have access to it. */
  readonly chosenBy?: Owned;
  readonly password: SecretRef;
  readonly s3?: { readonly keyId: SecretRef; readonly key: SecretRef; readonly region?: string };
}

/** Stored per volume name. It outlives the volume, so that a lost volume can be restored. */
export interface BackupRecord extends Owned {
  /** The volume. The record has its owner and creation time, which decide who may use these settings. */
  readonly name: string;
  readonly repository: RepositoryRef;
  readonly keep: number;
  readonly stops: boolean;
  /** The limit for a consistent copy. Absent with `--live`. */
  readonly pauseMsMax?: number;
  readonly preCommand?: {
    readonly serviceId: string;
    readonly command: string;
    /** Only an admin's command runs in a privileged service. */
    readonly isByAdmin?: boolean;
  };
  readonly schedule?: { readonly cron: string; readonly zone: string };
  /** Wall-clock ms. */
  readonly configuredAt: number;
  readonly endedAt?: number;
  readonly succeededAt?: number;
  /** The error of the last backup, if it failed. */
  readonly error?: string;
  /** The number of consecutive backups that have failed. */
  readonly failures?: number;
}

/** A backup is stale if it has not succeeded this long after it was due. */
const staleAfterMs = 6 * 3_600_000;

export const backupStates = ['pending', 'ok', 'failed', 'stale'] as const;

const retryBackoff = { firstMs: 30_000, maxMs: 3_600_000 };
/** Retry less often if each try interrupts the services. */
const stoppingRetryBackoff = { firstMs: 120_000, maxMs: 6 * 3_600_000 };

/** Returns when the next scheduled backup or retry is due. A missed one is due at once. */
export function dueAt(record: BackupRecord): number | null {
  const { schedule, configuredAt, endedAt = 0, error, failures = 1, stops } = record;
  if (!schedule) return null;
  const scheduledAt = nextRun(schedule, Math.max(configuredAt, endedAt));
  if (error === undefined) return scheduledAt;
  return Math.min(
    scheduledAt ?? Infinity,
    endedAt + backoffMs(stops ? stoppingRetryBackoff : retryBackoff, failures - 1),
  );
}

export function backupStatus(record: BackupRecord, wallMs: number) {
  const { name, error, succeededAt } = record;
  const last =
    succeededAt === undefined ? 'never succeeded' : `last succeeded at ${isoTime(succeededAt)}`;
  const status = (state: (typeof backupStates)[number], text: string) => ({
    state,
    summary: `the backup of volume ${name} ${text}`,
  });
  if (error !== undefined) return status('failed', `failed: ${error}`);
  if (wallMs - (dueAt(record) ?? wallMs) > staleAfterMs)
    return status('stale', `is overdue and ${last}`);
  return status(succeededAt === undefined ? 'pending' : 'ok', last);
}
