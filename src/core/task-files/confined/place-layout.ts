/** Creates the directories and symbolic links of inputs and checkpoints, inside the confined process. */
import { chmod, lstat, mkdir, readdir, rmdir, symlink, unlink } from 'node:fs/promises';
import { posix } from 'node:path';
import { isInnerLink, type Link } from '../../../domain/tasks/file-tree.ts';
import { bytesOfPath, localPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type LayoutEntry, type TreeLayout } from '../ports/work-files.ts';
import { isInside } from './file-content.ts';
import { setTime } from './trees.ts';

/** Never passes through a symbolic link, even on a node that cannot confine the process. */
export async function placeLayout(root: string, layout: TreeLayout): Promise<void> {
  const { path, isReplaced, directories, links, mode } = layout;
  const made = new Set(['.']);
  const checked = (entry: string) => {
    if (isInside(entry) && posix.normalize(entry) === entry && made.has(posix.dirname(entry)))
      return localPath(root, entry);
    throw invalid(entry);
  };
  const names = path.split('/');
  const ancestors = names.map((_, at) => names.slice(0, at + 1).join('/'));
  for (const entry of [...ancestors, ...directories.map((one) => `${path}/${one}`)]) {
    const place = checked(entry);
    if (isReplaced && entry === path) await removeInputs(Buffer.from(place));
    const found = await lstat(place).catch(() => undefined);
    if (found && !found.isDirectory()) {
      throw new MusterError(
        'CONFLICT',
        'an input file is in the place of the checkpoint directory',
        {
          details: JSON.stringify(entry.slice(0, 200)),
        },
      );
    }
    if (!found) await mkdir(place);
    await chmod(place, mode & 0o777);
    made.add(entry);
  }
  for (const link of links) await placeLink(link, checked(`${path}/${link.path}`));
}

/** Like `placeLayout`, for entries anywhere in the working directory. */
export async function placeEntries(root: string, entries: readonly LayoutEntry[]): Promise<void> {
  const made = new Set(['.']);
  async function makeDirectory(path: string): Promise<void> {
    if (made.has(path)) return;
    await makeDirectory(posix.dirname(path));
    const found = await lstat(localPath(root, path)).catch(() => undefined);
    if (found === undefined) await mkdir(localPath(root, path));
    else if (!found.isDirectory()) throw invalid(path);
    made.add(path);
  }
  for (const { path, link: target } of entries) {
    if (!isInside(path) || posix.normalize(path) !== path || path.endsWith('/'))
      throw invalid(path);
    await makeDirectory(target === undefined ? path : posix.dirname(path));
    if (target !== undefined) await placeLink({ path, target }, localPath(root, path));
  }
  for (const { path, modifiedAt } of entries)
    if (modifiedAt !== undefined) setTime(localPath(root, path), modifiedAt);
}

async function placeLink(link: Link, place: string | Buffer): Promise<void> {
  if (!isInnerLink(link)) throw invalid(link.path);
  await symlink(Buffer.from(bytesOfPath(link.target)), place);
}

/** Deletes a tree without following links. `Directory.removeTree` needs /proc, which this process lacks. */
async function removeInputs(path: Buffer): Promise<void> {
  const found = await lstat(path).catch(() => undefined);
  if (found === undefined) return;
  if (!found.isDirectory()) return await unlink(path);
  for (const name of await readdir(path, 'buffer'))
    await removeInputs(Buffer.concat([path, Buffer.from('/'), name]));
  await rmdir(path);
}

function invalid(path: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    'an input or checkpoint must stay inside its directory',
    {
      details: JSON.stringify(path.slice(0, 200)),
    },
  );
}
