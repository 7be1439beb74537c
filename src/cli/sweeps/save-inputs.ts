/** Saves the inputs of a run in a local directory. It never replaces a file, and follows no link. */

import { createReadStream, createWriteStream } from 'node:fs';
import { lstat, mkdir, readlink, rename, rm, symlink, utimes } from 'node:fs/promises';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { fileError } from '../../client/errors.ts';
import { isInnerLink } from '../../domain/tasks/file-tree.ts';
import { bytesOfPath, localPath } from '../../lib/byte-names.ts';
import { hashOf, type RunInput } from './run-inputs.ts';

export interface SavedInputs {
  /** Includes the files that were there already. */
  readonly saved: readonly string[];
  /** The paths that have other content, or where no such entry can be created safely. */
  readonly skipped: readonly string[];
}

const statOf = (path: string | Buffer) => lstat(path).catch(() => undefined);

export async function saveInputs(
  inputs: AsyncIterable<RunInput>,
  directory: string,
): Promise<SavedInputs> {
  const saved: string[] = [];
  const skipped: string[] = [];
  const parents = new Set(['.']);
  /** Resolves with false if something other than a directory is in the way. */
  async function makeParent(path: string): Promise<boolean> {
    const parent = posix.dirname(path);
    if (parents.has(parent)) return true;
    if (!(await makeParent(parent))) return false;
    const found = await statOf(localPath(directory, parent));
    if (found === undefined) await mkdir(localPath(directory, parent));
    else if (!found.isDirectory()) return false;
    parents.add(parent);
    return true;
  }
  for await (const input of inputs) {
    try {
      const isSaved = (await makeParent(input.path)) && (await save(input, directory));
      (isSaved ? saved : skipped).push(input.path);
    } catch (error) {
      throw error instanceof Error && 'syscall' in error ? fileError(error, input.path) : error;
    }
  }
  return { saved, skipped };
}

async function save(input: RunInput, directory: string): Promise<boolean> {
  const { path, link: target, modifiedAtMs } = input;
  const local = localPath(directory, path);
  const found = await statOf(local);
  if (target !== undefined) {
    const bytes = Buffer.from(bytesOfPath(target));
    if (found) return found.isSymbolicLink() && bytes.equals(await readlink(local, 'buffer'));
    if (!isInnerLink({ path, target })) return false;
    await symlink(bytes, local);
    return true;
  }
  if (found)
    return (
      found.isFile() &&
      found.size === input.sizeBytes &&
      (await hashOf(createReadStream(local))) === (input.sha256 ?? (await hashOf(input.content())))
    );
  // An interrupted download must not pass for the file.
  const part = localPath(
    directory,
    posix.join(posix.dirname(path), `.muster-${crypto.randomUUID()}`),
  );
  try {
    await pipeline(
      input.content(),
      createWriteStream(part, { flags: 'wx', mode: input.mode & 0o777 }),
    );
    if (modifiedAtMs !== undefined) await utimes(part, new Date(), new Date(modifiedAtMs));
    await rename(part, local);
  } finally {
    await rm(part, { force: true });
  }
  return true;
}
