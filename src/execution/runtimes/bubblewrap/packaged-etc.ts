/** Finds the files in /etc that are as their Debian package installed them, and so hold no local secret. */

import { hash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

/** base-files copies this file to /etc/profile, which dpkg therefore does not list. */
const profileTemplate = '/usr/share/base-files/profile';
const fileBytesMax = 4 << 20;

const stampOf = (path: string) => statSync(path, { throwIfNoEntry: false })?.ctimeMs;

function digestOf(path: string): string | undefined {
  try {
    const stats = statSync(path);
    return stats.isFile() && stats.size <= fileBytesMax
      ? hash('md5', readFileSync(path))
      : undefined;
  } catch {
    return undefined;
  }
}

export class PackagedEtc {
  readonly #source: string;
  readonly #statusFile: string;
  #statusStamp: number | undefined;
  /** The MD5 digests that dpkg has recorded. Like all paths here, the keys are relative to /etc. */
  #digests = new Map<string, string>();
  #directories = new Set<string>();
  /** The last comparison of each file, which holds while the file's ctime stays the same. */
  readonly #compared = new Map<string, { stamp: number | undefined; isUnchanged: boolean }>();

  constructor(source = '/etc', statusFile = '/var/lib/dpkg/status') {
    this.#source = source;
    this.#statusFile = statusFile;
  }

  /** Identifies the version of dpkg's database that `refresh` has read. */
  get stamp(): number | undefined {
    return this.#statusStamp;
  }

  /** Reads dpkg's database again if it has changed. Without one, no file counts as packaged. */
  refresh(): void {
    const stamp = stampOf(this.#statusFile);
    if (stamp === undefined || stamp === this.#statusStamp) return;
    const conffiles = readFileSync(this.#statusFile, 'latin1').matchAll(
      /^ \/etc\/(\S+) (\w{32})\b/gm,
    );
    this.#digests = new Map(conffiles.map(([, path = '', digest = '']) => [path, digest]));
    this.#digests.set('profile', digestOf(profileTemplate) ?? '');
    this.#directories = new Set();
    for (const file of this.#digests.keys())
      for (let path = dirname(file); path !== '.'; path = dirname(path))
        this.#directories.add(path);
    this.#compared.clear();
    this.#statusStamp = stamp;
  }

  /** Whether the path is an unchanged file of a package, or a directory that may have one. */
  includes(path: string): boolean {
    const digest = this.#digests.get(path);
    const file = `${this.#source}/${path}`;
    try {
      if (digest === undefined) return this.#directories.has(path) && statSync(file).isDirectory();
      const stamp = stampOf(file);
      let known = this.#compared.get(path);
      if (known === undefined || known.stamp !== stamp)
        this.#compared.set(path, (known = { stamp, isUnchanged: digestOf(file) === digest }));
      return known.isUnchanged;
    } catch {
      return false;
    }
  }
}
