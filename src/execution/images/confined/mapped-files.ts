/**
 * Converts an unpacked image to the layout of QEMU's `mapped-file` 9p security model, so that a guest sees
 * the owners and modes of the image although the files on the node have neither.
 *
 * The attributes of `NAME` are in `.virtfs_metadata/NAME` beside it, and a symbolic link is a regular
 * file that contains its target.
 */
import * as fs from 'node:fs';
import type { ImageBounds } from '../image-bounds.ts';
import type { AttributeTable } from '../model/file-attributes.ts';

const metadataDirectory = '.virtfs_metadata';
/** Files with equal attributes share one inode, up to this many links. ext4 allows 65,000. */
const linksMax = 30_000;

/** Nothing else may write to `root` during the conversion. */
export function convertToMappedFiles(
  root: string,
  attributes: AttributeTable,
  bounds: Pick<ImageBounds, 'count'>,
): void {
  const shared = new Map<string, { readonly path: Buffer; links: number }>();
  const child = (parent: Buffer, name: Uint8Array | string) =>
    Buffer.concat([parent, Buffer.from('/'), Buffer.from(name)]);

  function record(path: Buffer, text: string): void {
    const first = shared.get(text);
    if (first && ++first.links < linksMax) return fs.linkSync(first.path, path);
    bounds.count(1, text.length);
    fs.writeFileSync(path, text, { flag: 'wx' });
    shared.set(text, { path, links: 1 });
  }

  function convert(directory: Buffer): void {
    const names = fs.readdirSync(directory, { encoding: 'buffer' });
    if (names.length === 0) return;
    if (names.some((name) => Buffer.from(name).toString().startsWith(metadataDirectory)))
      throw new Error(`a microVM cannot use an image that contains ${metadataDirectory}`);
    const metadata = child(directory, metadataDirectory);
    bounds.count(1, 0);
    fs.mkdirSync(metadata);
    for (const name of names) {
      const path = child(directory, name);
      const stats = fs.lstatSync(path);
      const { uid = 0, gid = 0, mode = stats.mode & 0o7777 } = attributes.get(stats.ino) ?? {};
      const typedMode = (stats.mode & fs.constants.S_IFMT) | mode;
      record(
        child(metadata, name),
        `virtfs.uid=${uid}\nvirtfs.gid=${gid}\nvirtfs.mode=${typedMode}\n`,
      );
      if (stats.isDirectory()) convert(path);
      if (!stats.isSymbolicLink()) continue;
      const target = fs.readlinkSync(path, 'buffer');
      bounds.count(0, target.length);
      fs.unlinkSync(path);
      fs.writeFileSync(path, target, { flag: 'wx' });
      fs.utimesSync(path, stats.mtime, stats.mtime);
    }
  }

  convert(Buffer.from(root));
}
