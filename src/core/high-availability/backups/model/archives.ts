/** The names and contents of encrypted backups, and the rule for how many of them are kept. */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { Count, Type, type Wire } from '../../../../lib/schema.ts';
import { isoTime } from '../../../../lib/wall-time.ts';

const namePattern =
  /^muster-([0-9a-f]{8})-(\d{4}-\d\d-\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)\.tar\.gz\.age$/;

export const ArchiveName = Type.String({ pattern: namePattern.source, maxLength: 64 });

export const Archive = Type.Object({
  name: ArchiveName,
  size_bytes: Count,
  sha256: Type.String({ pattern: '^[0-9a-f]{64}$' }),
});
/** An encrypted backup file. */
export type Archive = Wire<typeof Archive>;
export type StoredArchive = Pick<Archive, 'name' | 'size_bytes'>;

/** The names of a cluster's archives sort by time. They have no colon, which FAT and SMB reject. */
export function archiveName(clusterId: string, wallMs: number): string {
  return `muster-${clusterId.slice(0, 8)}-${isoTime(wallMs).replaceAll(':', '')}.tar.gz.age`;
}

export function isArchiveOf(clusterId: string, name: string): boolean {
  return namePattern.exec(name)?.[1] === clusterId.slice(0, 8);
}

/** Returns the creation time in ISO 8601 format, or null if the file has been renamed. */
export function archiveTime(name: string): string | null {
  const time = namePattern.test(name) ? name.replace(namePattern, '$2:$3:$4') : '';
  return Number.isNaN(Date.parse(time)) ? null : time;
}

/**
 * Returns the older archives that must be deleted to make room for a new one.
 * @param older Newest first.
 */
export function surplusArchives(
  older: readonly StoredArchive[],
  addedBytes: number,
  bytesMax: number,
): readonly StoredArchive[] {
  let totalBytes = addedBytes;
  return older.filter(({ size_bytes: bytes }, at) => {
    totalBytes += bytes;
    return at + 1 >= clusterLimits.backupsKeptMax || totalBytes > bytesMax;
  });
}

/**
 * Holds the settings and lending rules of the machine that wrote an archive. They are never applied,
 * because the daemon writes archives, and root must not take its settings from the daemon.
 */
export const formerSettingsDirectory = 'former-settings';

const entryPattern = new RegExp(
  `^(manifest\\.json|store\\.sqlite|(identity|ca|secrets|blobs|stdin|${formerSettingsDirectory})(/\\w[\\w.-]*){1,3})$`,
);

/** Whether an archive may contain a file with this path. */
export function isArchiveEntry(path: string): boolean {
  return entryPattern.test(path);
}

/** Finds the key in a text, which may be a key file with comments. Returns null if there is none. */
export function findRecoveryKey(text: string): string | null {
  return /\bAGE-SECRET-KEY-1[0-9A-Z]{58}\b/.exec(text.toUpperCase())?.[0] ?? null;
}
