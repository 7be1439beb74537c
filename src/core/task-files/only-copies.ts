/**
 * The directories of finished attempts whose results could not be stored on the controller. No limit applies
 * to them. A marker file identifies them after a restart.
 */
import { basename, join } from 'node:path/posix';
import type { AttemptKey } from '../../execution/ports.ts';
import type { AttemptStorage } from './attempt-storage.ts';

const markerName = 'only-copy';

export class OnlyCopyDirectories {
  readonly #storage: AttemptStorage;
  readonly #directories = new Set<string>();

  constructor(storage: AttemptStorage) {
    this.#storage = storage;
  }

  /** Loads the marked subdirectories of `place`. */
  async start(place: string): Promise<void> {
    using parent = this.#storage.open(place);
    for (const name of await parent.list())
      if (parent.stat(`${name}/${markerName}`)) this.#directories.add(join(place, name));
  }

  get directories(): readonly string[] {
    return [...this.#directories];
  }

  get keys(): readonly AttemptKey[] {
    return this.directories.map((directory) => {
      const [taskId = '', attempt] = basename(directory).split('.');
      return { taskId, attempt: Number(attempt) };
    });
  }

  has(directory: string): boolean {
    return this.#directories.has(directory);
  }

  /** Never rejects. If the marker cannot be written, the directory is protected until the next start. */
  async add(directory: string): Promise<void> {
    this.#directories.add(directory);
    try {
      using attempt = this.#storage.open(directory);
      await attempt.writeFile(markerName, '', 0o600);
      await attempt.sync(markerName);
    } catch {
      // The disk has no free inode, or is faulty.
    }
  }

  /** Removes the protection of a directory. Resolves with whether it had any. */
  async remove(directory: string): Promise<boolean> {
    if (!this.#directories.delete(directory)) return false;
    using attempt = this.#storage.find(directory);
    if (attempt?.stat(markerName)) await attempt.remove(markerName);
    return true;
  }
}
