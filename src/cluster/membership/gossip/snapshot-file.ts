/** Stores the Serf snapshot in a file. */
import { appendFile, open, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { toMusterError } from '../../../lib/errors.ts';
import type { SnapshotFile } from './ports.ts';

/** Path of the snapshot of known gossip members in the data directory. */
export function snapshotPath(home: string): string {
  return join(home, 'members.snapshot');
}

/** A snapshot file with mode 0600. */
export class TextSnapshot implements SnapshotFile {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  async read(): Promise<string> {
    try {
      return await readFile(this.#path, 'utf8');
    } catch (error) {
      if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
      throw toMusterError(error);
    }
  }

  async append(text: string): Promise<void> {
    try {
      await appendFile(this.#path, text, { mode: 0o600 });
    } catch (error) {
      throw toMusterError(error);
    }
  }

  async replace(text: string): Promise<void> {
    const tempPath = `${this.#path}.compact`;
    try {
      const file = await open(tempPath, 'w', 0o600);
      try {
        await file.writeFile(text);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(tempPath, this.#path);
    } catch (error) {
      throw toMusterError(error);
    }
  }
}
