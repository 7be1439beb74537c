/**
 * Gives each sandboxed attempt writable copies of the image directories that programs expect to
 * write to.
 */
import { constants } from 'node:fs';
import { copyFile, lstat, mkdir, readdir, readlink, symlink, writeFile } from 'node:fs/promises';
import { join, posix } from 'node:path';

/** The subdirectory of an attempt directory that holds the copies. */
export const writableCopiesDirectory = 'own';

/**
 * Larger files, and directories with more entries, are mounted read-only instead of being copied.
 */
const fileBytesMax = 1 << 20;
const namesMax = 200;
/** Maximum number of entries copied for one attempt. */
const copiesMax = 2000;

/** The mounts that replace parts of an attempt's image, identified by their paths in the image. */
export interface WritableDirectories {
  /** Writable copies, as subdirectory of the target and path in the image. */
  readonly copied: readonly (readonly [directory: string, place: string])[];
  /** Files and directories within the copies that are still mounted read-only from the image. */
  readonly readOnlyPaths: readonly string[];
}

/**
 * Copies directories from an image for one attempt. Programs in images write to /var, their home
 * directory and the image's declared volumes even if no volume is mounted there. A container engine
 * provides a writable layer for this, but a sandbox shares the image's files with other attempts.
 * The copies are cheap because these directories are usually almost empty.
 *
 * @param root The image's root directory, which must not change during the copy.
 * @param target The directory in which to create the copies.
 */
export async function copyWritableDirectories(
  root: string,
  imagePaths: readonly string[],
  target: string,
): Promise<WritableDirectories> {
  const readOnlyPaths: string[] = [];
  const copied: (readonly [string, string])[] = [];
  await mkdir(target, { recursive: true });
  let copies = 0;
  const copy = async (imagePath: string, to: string): Promise<void> => {
    const names = await readdir(join(root, imagePath));
    await mkdir(to, { recursive: true });
    const isLarge = names.length > namesMax || copies + names.length > copiesMax;
    if (isLarge) return void readOnlyPaths.push(imagePath);
    copies += names.length;
    // Skip names that are not valid UTF-8, which cannot be passed to the sandbox as arguments.
    for (const name of names.filter((each) => !each.includes('\ufffd'))) {
      const from = join(root, imagePath, name);
      const at = join(to, name);
      const within = join(imagePath, name);
      const found = await lstat(from);
      if (found.isDirectory()) await copy(within, at);
      else if (found.isSymbolicLink()) await symlink(await readlink(from), at);
      else if (found.size <= fileBytesMax) await copyFile(from, at, constants.COPYFILE_FICLONE);
      else {
        await writeFile(at, '');
        readOnlyPaths.push(within);
      }
    }
  };
  for (const [index, imagePath] of imagePaths.entries()) {
    if (!(await isDirectory(root, imagePath))) continue;
    await copy(imagePath, join(target, String(index)));
    copied.push([String(index), imagePath]);
  }
  return { copied, readOnlyPaths };
}

export function isWithin(imagePath: string, outer: string): boolean {
  return imagePath === outer || imagePath.startsWith(`${outer}/`);
}

/**
 * Directories that are never copied. The sandbox provides all of them except /etc, which must stay
 * read-only because a file there could make the tools that enter the sandbox load the attempt's
 * code.
 */
const excludedDirectories = ['/dev', '/etc', '/proc', '/run', '/sys', '/tmp', '/work'];

/**
 * Selects the directories to copy, omitting those within a provided directory, a mount or another
 * copy.
 */
export function directoriesToCopy(written: readonly string[], others: readonly string[]): string[] {
  const imagePaths = [...new Set(written.map((path) => posix.join('/', path, '/').slice(0, -1)))];
  const taken = [...excludedDirectories, ...others];
  return imagePaths.filter(
    (imagePath) =>
      imagePath !== '' &&
      !taken.some((outer) => isWithin(imagePath, outer)) &&
      !imagePaths.some(
        (outer) => outer !== '' && outer !== imagePath && isWithin(imagePath, outer),
      ),
  );
}

/** Checks every component of the path, because a symbolic link in an image can point anywhere. */
async function isDirectory(root: string, imagePath: string): Promise<boolean> {
  let path = root;
  for (const part of imagePath.split('/').filter(Boolean)) {
    path = join(path, part);
    const found = await lstat(path).catch(() => undefined);
    if (part === '..' || !found?.isDirectory()) return false;
  }
  return path !== root;
}
