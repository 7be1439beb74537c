/**
 * Paths inside the root directory of an image.
 *
 * This module accepts only bytes. Callers encode a name first and it is validated afterwards, so the kernel
 * receives exactly the bytes that were validated.
 */

const slash = 0x2f;
/** PATH_MAX on Linux. */
const pathBytesMax = 4096;

/**
 * A path that cannot lexically leave the image root: `child` is the only way to extend one, and it validates
 * the component. The caller is responsible for symbolic links.
 */
export class ImagePath {
  static readonly root = new ImagePath('');

  /** Identifies the path in sets and maps. One character per byte: '' for the root, otherwise `/a/b`. */
  readonly key: string;

  private constructor(key: string) {
    this.key = key;
  }

  /** The parent of the root is the root. */
  get parent(): ImagePath {
    return new ImagePath(this.key.slice(0, Math.max(0, this.key.lastIndexOf('/'))));
  }

  /** @throws unless `name` is a single component other than `.` and `..` */
  child(name: Buffer): ImagePath {
    const text = name.toString('latin1');
    if (/^\.{0,2}$|[/\0]/.test(text)) {
      throw new Error(
        `the image contains an invalid file name: ${JSON.stringify(name.toString())}`,
      );
    }
    return new ImagePath(`${this.key}/${text}`);
  }

  /** The path to pass to system calls, given the image's root directory on the host. */
  onHost(root: string): Buffer {
    return Buffer.concat([Buffer.from(root), Buffer.from(this.key, 'latin1')]);
  }
}

/**
 * Splits a path into components. Empty and `.` components are dropped, and `..` is kept.
 *
 * @throws if the path is too long or contains a NUL byte
 */
export function splitPath(path: Buffer): Buffer[] {
  checkPathBytes(path);
  return path
    .toString('latin1')
    .split('/')
    .filter((name) => name !== '' && name !== '.')
    .map((name) => Buffer.from(name, 'latin1'));
}

/** @throws if the kernel cannot accept these bytes as a path */
export function checkPathBytes(path: Buffer): void {
  if (path.includes(0)) throw new Error('a path in the image contains a NUL byte');
  if (path.length > pathBytesMax) {
    throw new Error(`a path in the image is longer than ${pathBytesMax} bytes`);
  }
}

export function isAbsolutePath(path: Buffer): boolean {
  return path[0] === slash;
}

export function isDotDot(name: Buffer): boolean {
  return name.toString('latin1') === '..';
}
