import { constants } from 'node:fs';
import { copyFile, lstat, mkdir, readdir, readlink, symlink, writeFile } from 'node:fs/promises';
import { join, posix } from 'node:path';

/** In the folder of an attempt. */
export const ownDirectory = 'own';

/** What is larger, or has more in it, is shown as it is: programs write beside it. */
const fileBytesMax = 1 << 20;
const namesMax = 200;
/** Of all folders of one attempt together. */
const copiesMax = 2000;

/** What an attempt has instead of parts of its image, each by its place there. */
export interface OwnDirectories {
  /** Copies that it may write, in the folder for them. */
  readonly copied: readonly (readonly [directory: string, place: string])[];
  /** Files and folders in them that are still those of the image. */
  readonly shown: readonly string[];
}

/**
 * Programs of images write where nobody has given them a volume: what they keep in /var, at home, and where
 * the image says so. An engine lets them, and forgets it with the container. The files of an image are shared
 * by all who run it, so each attempt gets copies of these folders. They cost next to nothing, being almost
 * empty.
 *
 * @param root of the image; nobody writes there meanwhile
 * @param target where the copies are made
 */
export async function copyOwnDirectories(
  root: string,
  places: readonly string[],
  target: string,
): Promise<OwnDirectories> {
  const shown: string[] = [];
  const copied: (readonly [string, string])[] = [];
  await mkdir(target, { recursive: true });
  let copies = 0;
  const copy = async (place: string, to: string): Promise<void> => {
    const names = await readdir(join(root, place));
    await mkdir(to, { recursive: true });
    const isLarge = names.length > namesMax || copies + names.length > copiesMax;
    if (isLarge) return void shown.push(place);
    copies += names.length;
    // A name that is no text cannot be told to who makes the sandbox.
    for (const name of names.filter((each) => !each.includes('\ufffd'))) {
      const from = join(root, place, name);
      const at = join(to, name);
      const within = join(place, name);
      const found = await lstat(from);
      if (found.isDirectory()) await copy(within, at);
      else if (found.isSymbolicLink()) await symlink(await readlink(from), at);
      else if (found.size <= fileBytesMax) await copyFile(from, at, constants.COPYFILE_FICLONE);
      else {
        await writeFile(at, '');
        shown.push(within);
      }
    }
  };
  for (const [index, place] of places.entries()) {
    if (!(await isDirectory(root, place))) continue;
    await copy(place, join(target, String(index)));
    copied.push([String(index), place]);
  }
  return { copied, shown };
}

export function isWithin(place: string, outer: string): boolean {
  return place === outer || place.startsWith(`${outer}/`);
}

/**
 * What every sandbox has of its own; and /etc, which nobody may write: a file there would have code of the
 * attempt loaded by what leads into it.
 */
const given = ['/dev', '/etc', '/proc', '/run', '/sys', '/tmp', '/work'];

/** Those of the folders that an attempt has not anyway, or inside another one. */
export function placesToCopy(written: readonly string[], others: readonly string[]): string[] {
  const places = [...new Set(written.map((path) => posix.join('/', path, '/').slice(0, -1)))];
  const taken = [...given, ...others];
  return places.filter(
    (place) =>
      place !== '' &&
      !taken.some((outer) => isWithin(place, outer)) &&
      !places.some((outer) => outer !== '' && outer !== place && isWithin(place, outer)),
  );
}

/** Also of all folders on the way: a link of an image leads anywhere. */
async function isDirectory(root: string, place: string): Promise<boolean> {
  let path = root;
  for (const part of place.split('/').filter(Boolean)) {
    path = join(path, part);
    const found = await lstat(path).catch(() => undefined);
    if (part === '..' || !found?.isDirectory()) return false;
  }
  return path !== root;
}
