/** Uploads a local directory as tar archives, and skips those that the cluster already has. */
import { createHash, createHmac } from 'node:crypto';
import * as fs from 'node:fs';
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { MusterError } from '../../lib/errors.ts';
import { packTimes } from '../../lib/packed-times.ts';
import { archiveOf, archiveSize } from '../../lib/tar-writer.ts';
import { openConfined } from '../confined-reads.ts';
import { fileError } from '../errors.ts';
import { type OnBytes, uploadBlob } from '../files.ts';
import { timestampResolutionMs } from '../hash-cache.ts';
import type { MusterClient } from '../muster-client.ts';
import { groupEntries } from './group-entries.ts';
import { type ScannedDirectory, type ScannedEntry, scanDirectory } from './scan.ts';
import { type ArchiveDigest, defaultCacheDirectory, loadSyncState } from './sync-state.ts';

export interface SyncOptions {
  /** Called with the files that probably hold credentials. They are sent only if it returns true. */
  readonly confirmSecrets?: (paths: readonly string[]) => boolean | Promise<boolean>;
  /** Called with the entries that are not sent: links that leave the directory, sockets and pipes. */
  readonly onSkipped?: (paths: readonly string[]) => void | Promise<void>;
  /** Called before the transfer with its size in bytes. Returns the callback for its progress. */
  readonly onStart?: (totalBytes: number) => OnBytes;
  /** Default: `~/.cache/muster/sync`. */
  readonly cacheDirectory?: string;
}

export interface SyncResult {
  /** The value for the `sync` field of a task spec. */
  readonly sync: NonNullable<TaskSpec['sync']>;
  /** The size of the archives that the cluster did not have. */
  readonly uploadedBytes: number;
}

const concurrentUploads = 4;

/**
 * Uploads the files of a directory that `.gitignore` and `.musterignore` do not exclude.
 * @throws INVALID_ARGUMENT if the directory has likely secrets that are not confirmed, CONFLICT if a file
 *   changes during the upload, or the errors of `scanDirectory`.
 */
export async function syncDirectory(
  client: MusterClient,
  directory: string,
  options: SyncOptions = {},
): Promise<SyncResult> {
  const scannedAtMs = Date.now();
  const scanned = scanDirectory(directory);
  const { likelySecrets, skipped } = scanned;
  if (skipped.length > 0) await options.onSkipped?.(skipped);
  if (likelySecrets.length > 0 && !(await options.confirmSecrets?.(likelySecrets)))
    throw unconfirmedSecrets(likelySecrets);
  return await uploadArchives(client, scanned, scannedAtMs, options);
}

/** @param scannedAtMs The wall-clock time before the scan. */
export async function uploadArchives(
  client: MusterClient,
  scanned: ScannedDirectory,
  scannedAtMs: number,
  options: Pick<SyncOptions, 'onStart' | 'cacheDirectory'>,
): Promise<SyncResult> {
  const { root, entries } = scanned;
  const settledMs = scannedAtMs - timestampResolutionMs;
  const state = await loadSyncState(options.cacheDirectory ?? defaultCacheDirectory(), root);
  const groups = groupEntries(entries);
  const onBytes = options.onStart?.(archiveSize(entries)) ?? (() => {});
  const digests = new Map<string, ArchiveDigest>();
  const archives = groups.map(() => ({ sha256: '', size_bytes: 0 }));
  let uploadedBytes = 0;

  async function send(group: readonly ScannedEntry[], index: number): Promise<void> {
    const fingerprint = fingerprintOf(group);
    const digest = state.digests.get(fingerprint) ?? (await digestOf(scanned, group, state.salt));
    const { sha256, trailer } = digest;
    const blob = { sha256, size_bytes: archiveSize(group) + trailer.length };
    function* content() {
      yield* chunksOf(scanned, group);
      yield Buffer.from(trailer);
    }
    const open = async () => Readable.from(content(), { objectMode: false });
    if (await uploadBlob(client, { name: nameOf(group), open }, blob, onBytes))
      uploadedBytes += blob.size_bytes;
    archives[index] = blob;
    if (group.every(({ changedAtMs }) => changedAtMs < settledMs)) digests.set(fingerprint, digest);
  }

  const pending = [...groups.entries()];
  const senders = Array.from({ length: concurrentUploads }, async () => {
    for (let next = pending.shift(); next; next = pending.shift()) await send(next[1], next[0]);
  });
  const [times] = await Promise.all([uploadTimes(client, groups), ...senders]).finally(() =>
    pending.splice(0),
  );
  await state.save(digests);
  const files = entries.filter(({ type }) => type !== 'directory').length;
  return { sync: { archives, times, files }, uploadedBytes };
}

async function uploadTimes(client: MusterClient, groups: readonly (readonly ScannedEntry[])[]) {
  const packed = packTimes(groups.map((group) => group.map(({ modifiedAtMs }) => modifiedAtMs)));
  const blob = {
    sha256: createHash('sha256').update(packed).digest('hex'),
    size_bytes: packed.length,
  };
  const open = async () => Readable.from([packed]);
  await uploadBlob(client, { name: 'the modification times', open }, blob, () => {});
  return blob;
}

function fingerprintOf(group: readonly ScannedEntry[]): string {
  const lines = group.map(({ path, type, sizeBytes, mode, link = '', version }) =>
    [path, type, sizeBytes, mode, link, version].join('\0'),
  );
  return createHash('sha256').update(lines.join('\0')).digest('hex');
}

/**
 * Any user who knows the hash of a blob can read it, or test whether it exists. The trailer depends on a
 * secret, so another user cannot compute the hash even from a correct guess of the content.
 */
async function digestOf(
  scanned: ScannedDirectory,
  group: readonly ScannedEntry[],
  salt: string,
): Promise<ArchiveDigest> {
  const hash = createHash('sha256');
  for (const chunk of chunksOf(scanned, group)) {
    hash.update(chunk);
    await setImmediate();
  }
  const trailer = createHmac('sha256', salt).update(hash.copy().digest()).digest('hex');
  return { sha256: hash.update(trailer).digest('hex'), trailer };
}

function* chunksOf({ root }: ScannedDirectory, group: readonly ScannedEntry[]): Generator<Buffer> {
  try {
    yield* archiveOf({ ...fs, openSync: openConfined }, root, group);
  } catch (error) {
    if (!(error instanceof Error && 'path' in error)) throw error;
    throw fileError(error, String(error.path));
  }
}

/** Names the files of an archive in an error message. */
function nameOf(group: readonly ScannedEntry[]): string {
  const newest = group.reduce((a, b) => (b.changedAtMs > a.changedAtMs ? b : a));
  const path = Buffer.from(newest.path, 'latin1').toString();
  return group.length === 1 ? path : `${path}, or a file near it`;
}

/** Lists the first few paths for a message. */
export function listOfPaths(paths: readonly string[]): string {
  const shown = paths.slice(0, 10);
  const rest = paths.length - shown.length;
  return shown.join(', ') + (rest > 0 ? ` and ${rest} more` : '');
}

function unconfirmedSecrets(paths: readonly string[]): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the directory has files that may contain secrets', {
    details: `${listOfPaths(paths)}; nothing was sent`,
    suggestion: `add a line to .musterignore for each file: '${paths[0]}' omits it, and '!${paths[0]}' sends it`,
  });
}
