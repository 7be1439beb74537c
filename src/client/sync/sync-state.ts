/** The client's cache for `--sync`. If it is missing or cannot be written, everything is sent again. */
import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { link, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';

export interface SyncState {
  /** A secret of this user, which makes the hashes of their archives unguessable. */
  readonly salt: string;
  /** The hash and trailer of each archive of the last sync, by the fingerprint of its entries. */
  readonly digests: ReadonlyMap<string, ArchiveDigest>;
  /** Replaces `digests` for the next sync. Never rejects. */
  save(digests: ReadonlyMap<string, ArchiveDigest>): Promise<void>;
}

export interface ArchiveDigest {
  readonly sha256: string;
  /** The text that follows the end-of-archive marker. */
  readonly trailer: string;
}

export function defaultCacheDirectory(env: Readonly<NodeJS.Dict<string>> = {}): string {
  return join(env['XDG_CACHE_HOME'] || join(env['HOME'] || homedir(), '.cache'), 'muster', 'sync');
}

/** @param root Identifies the synced directory. */
export async function loadSyncState(cacheDirectory: string, root: string): Promise<SyncState> {
  const read = (name: string) => readFile(join(cacheDirectory, name), 'latin1').catch(() => '');
  /** Writes a file atomically. With `link`, an existing file is kept. */
  async function write(name: string, text: string, publish: typeof rename): Promise<void> {
    const temporary = join(cacheDirectory, randomUUID());
    try {
      await mkdir(cacheDirectory, { recursive: true, mode: 0o700 });
      await writeFile(temporary, text, { mode: 0o600 });
      await publish(temporary, join(cacheDirectory, name));
    } catch {
      // The cache is optional.
    }
    await rm(temporary, { force: true }).catch(() => {});
  }

  const newSalt = randomBytes(32).toString('hex');
  if ((await read('salt')) === '') await write('salt', newSalt, link);
  const salt = (await read('salt')) || newSalt;
  const name = createHash('sha256').update(`${salt} ${root}`).digest('hex');
  const digests = new Map<string, ArchiveDigest>();
  for (const line of (await read(name)).matchAll(/^(\w{64}) (\w{64}) (\w{64})$/gm)) {
    const [, fingerprint = '', sha256 = '', trailer = ''] = line;
    digests.set(fingerprint, { sha256, trailer });
  }
  return {
    salt,
    digests,
    save(next) {
      const lines = [...next].map(([key, { sha256, trailer }]) => `${key} ${sha256} ${trailer}\n`);
      return write(name, lines.join(''), rename);
    },
  };
}
