/** Copies files from an image for one attempt: its writable directories, and the content of new volumes. */
import * as fs from 'node:fs';
import { join } from 'node:path';
import type { AttemptFiles } from '../protocol.ts';

/**
 * Size limits for copying. A file above `fileBytesMax`, or a directory with more than `namesMax`
 * entries, is mounted read-only instead.
 */
const fileBytesMax = 1 << 20;
const namesMax = 200;
/** Maximum number of entries copied for one attempt. */
const copiesMax = 2000;

/**
 * Copies directories from an image for one attempt. Programs in images write to /var, their home
 * directory and the image's declared volumes even if no volume is mounted there. A container engine
 * provides a writable layer for this, but a sandbox shares the image's files with other attempts.
 * The copies are cheap because these directories are usually almost empty.
 *
 * @param root The image's root directory, which must not change during the copy.
 * @param target The directory in which to create the copies.
 */
export function copyWritableDirectories(
  root: string,
  imagePaths: readonly string[],
  target: string,
): Pick<AttemptFiles, 'copied' | 'readOnlyPaths'> {
  const readOnlyPaths: string[] = [];
  const copied: string[] = [];
  let copies = 0;
  const copy = (imagePath: string, to: string): void => {
    const names = fs.readdirSync(join(root, imagePath));
    fs.mkdirSync(to, { recursive: true });
    const isLarge = names.length > namesMax || copies + names.length > copiesMax;
    if (isLarge) return void readOnlyPaths.push(imagePath);
    copies += names.length;
    // Skip names that are not valid UTF-8, which cannot be passed to the sandbox as arguments.
    for (const name of names.filter((each) => !each.includes('\ufffd'))) {
      const from = join(root, imagePath, name);
      const at = join(to, name);
      const within = join(imagePath, name);
      const found = fs.lstatSync(from);
      if (found.isDirectory()) copy(within, at);
      else if (found.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), at);
      else if (found.size <= fileBytesMax) fs.copyFileSync(from, at, fs.constants.COPYFILE_FICLONE);
      else {
        fs.writeFileSync(at, '');
        readOnlyPaths.push(within);
      }
      fs.lutimesSync(at, found.mtime, found.mtime);
    }
  };
  for (const imagePath of imagePaths) {
    if (!isDirectory(root, imagePath)) continue;
    copy(imagePath, join(target, String(copied.length)));
    copied.push(imagePath);
  }
  return { copied, readOnlyPaths };
}

/**
 * Copies a directory of the image into an empty one. Preserves modification times, and hard links, which
 * could otherwise multiply the size.
 */
export function copyDirectory(root: string, imagePath: string, target: string): void {
  const copiesByInode = new Map<bigint, Buffer>();
  const child = (parent: Buffer, name: Uint8Array) =>
    Buffer.concat([parent, Buffer.from('/'), name]);
  const copyContent = (source: Buffer, destination: Buffer): void => {
    for (const name of fs.readdirSync(source, { encoding: 'buffer' }))
      copy(child(source, name), child(destination, name));
  };
  const copy = (from: Buffer, to: Buffer): void => {
    const found = fs.lstatSync(from, { bigint: true });
    const earlier = copiesByInode.get(found.ino);
    if (earlier) return fs.linkSync(earlier, to);
    if (found.isSymbolicLink()) return fs.symlinkSync(fs.readlinkSync(from, 'buffer'), to);
    if (found.isDirectory()) {
      fs.mkdirSync(to);
      copyContent(from, to);
    } else {
      fs.copyFileSync(from, to, fs.constants.COPYFILE_FICLONE);
      if (found.nlink > 1n) copiesByInode.set(found.ino, to);
    }
    fs.utimesSync(to, found.mtime, found.mtime);
  };
  if (isDirectory(root, imagePath))
    copyContent(Buffer.from(join(root, imagePath)), Buffer.from(target));
}

/**
 * Whether the path is a directory in the image and contains no symbolic link, which could point
 * anywhere on the host.
 */
function isDirectory(root: string, imagePath: string): boolean {
  let path = root;
  for (const part of imagePath.split('/').filter(Boolean)) {
    path = join(path, part);
    const found = fs.lstatSync(path, { throwIfNoEntry: false });
    if (part === '..' || !found?.isDirectory()) return false;
  }
  return path !== root;
}
