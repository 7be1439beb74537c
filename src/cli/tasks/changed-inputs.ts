/** Compares the uploaded inputs of earlier work with the files at the same paths in the current directory. */
import { stat } from 'node:fs/promises';
import type { Input } from '../../client/upload-files.ts';
import { blobBatchLimits } from '../../domain/tasks/blob-batch.ts';
import { isRegularFile, wholeMs } from '../../domain/tasks/file-tree.ts';
import { isRelativePath, type TreeEntry } from '../../domain/tasks/spec.ts';
import { localPath } from '../../lib/byte-names.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';

/** Maximum number of file names in a message. */
const namesShownMax = 3;

export interface Uploads {
  readonly files: readonly TreeEntry[];
  /** When the work was submitted, in milliseconds since 1970. */
  readonly submittedMs: number;
}

/**
 * Returns no files for the work of another user, who could otherwise choose which local files are read.
 * @param isWhole Lists all files that a retry needs, and not only those that the user may have corrected.
 */
export async function uploadsOf(
  cli: Cli,
  id: string,
  kind: 'task' | 'array',
  isWhole = false,
): Promise<Uploads> {
  if (cli.remoteCaller !== null) return { files: [], submittedMs: 0 };
  const work = await cli.request(kind === 'task' ? 'GET /tasks/:id' : 'GET /arrays/:id', { id });
  const submittedMs = Date.parse(work.created_at);
  if (!work.is_owner) return { files: [], submittedMs };
  if (!('outputs' in work)) {
    const query = { id, ...(isWhole && { with_completed: true }) };
    const { inputs } = await cli.request('GET /arrays/:id/inputs', query);
    if (isWhole) return { files: inputs, submittedMs };
    // The additions of items to one file can be joined only if all items start from the same version.
    const { DeliveredFiles } = await import('../../client/delivery/delivered-files.ts');
    const { entries } = new DeliveredFiles('.');
    const files = inputs.filter(({ path }) => entries.get(path)?.source !== work.id);
    return { files, submittedMs };
  }
  // A task that edits a file in place has changed the local one itself.
  const outputs = new Set(work.outputs.map(({ path }) => path));
  const files = (work.spec?.inputs ?? []).filter(
    (it) => isRegularFile(it) && (isWhole || !outputs.has(it.path)),
  );
  return { files, submittedMs };
}

/**
 * Returns the local files whose content differs from their upload.
 * @param sinceMs Ignores a file that has not been touched since then. It only has the name of an input.
 */
export async function changedInputs(
  files: readonly TreeEntry[],
  sinceMs = 0,
): Promise<readonly Input[]> {
  const { hashFile, inspectFile } = await import('../../client/files.ts');
  const changed: Input[] = [];
  for (const { path, sha256, size_bytes: sizeBytes, modified_at_ms: modifiedMs } of files) {
    if (/^\/|(^|[\\/])\.\.([\\/]|$)/.test(path)) continue;
    const local = localPath('.', path);
    const stats = await stat(local).catch(() => undefined);
    if (!stats?.isFile() || stats.ctimeMs < sinceMs) continue;
    const isSame =
      stats.size === sizeBytes &&
      (wholeMs(stats.mtimeMs) === modifiedMs || (await hashFile(local)).sha256 === sha256);
    if (!isSame) changed.push({ localPath: local, file: await inspectFile(local, path) });
  }
  return changed;
}

/**
 * Returns the inputs that the cluster no longer has: those with a local copy to upload, and the paths of the
 * others.
 */
export async function lostInputs(cli: Cli, files: readonly TreeEntry[]) {
  const { hashFile } = await import('../../client/files.ts');
  const client = await cli.client();
  const local: Input[] = [];
  const gone: string[] = [];
  for (let at = 0; at < files.length; at += blobBatchLimits.blobsMax) {
    const some = files.slice(at, at + blobBatchLimits.blobsMax);
    const missing = new Set(await client.missingBlobs(some.map(({ sha256 }) => sha256)));
    for (const file of some.filter(({ sha256 }) => missing.has(sha256))) {
      const path = isRelativePath(file.path) ? localPath('.', file.path) : undefined;
      const isFile = path !== undefined && (await stat(path).catch(() => undefined))?.isFile();
      if (isFile && (await hashFile(path)).sha256 === file.sha256)
        local.push({ localPath: path, file });
      else gone.push(file.path);
    }
  }
  return { local, gone };
}

/** Returns a text such as `a.json has changed since the upload`, or undefined. Never rejects. */
export async function describeChanges({
  files,
  submittedMs,
}: Uploads): Promise<string | undefined> {
  const changed = await changedInputs(files, submittedMs).catch(() => []);
  if (changed.length === 0) return undefined;
  return `${namesOf(changed)} ${changed.length === 1 ? 'has' : 'have'} changed since the upload`;
}

export function namesOf(inputs: readonly Input[]): string {
  const names = inputs.slice(0, namesShownMax).map(({ file }) => file.path);
  const rest = inputs.length - names.length;
  return printable(names.join(', ') + (rest > 0 ? ` and ${rest} more` : ''));
}
