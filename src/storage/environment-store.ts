/** Stores the environments that setup commands have built, as archives that the daemon never parses. */
import { createHash, randomUUID } from 'node:crypto';
import { mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import type { Clock } from '../lib/ports/clock.ts';
import type { Environments } from './ports/environments.ts';
import { writeWithHoles } from './sparse-files.ts';

const incomplete = '.incomplete';

export class FileEnvironments implements Environments {
  readonly #root: string;
  readonly #clock: Clock;

  constructor(root: string, clock: Clock) {
    this.#root = root;
    this.#clock = clock;
  }

  async start(): Promise<void> {
    await mkdir(this.#root, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.#root))
      if (name.endsWith(incomplete)) await rm(join(this.#root, name));
  }

  async open(identity: string): Promise<Readable | undefined> {
    const file = await open(this.#pathOf(identity)).catch((error: unknown) => {
      if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
      throw error;
    });
    const now = new Date(this.#clock.wallNow());
    await file?.utimes(now, now).catch(() => {});
    return file?.createReadStream({ highWaterMark: 1 << 20 });
  }

  async save(identity: string, archive: Readable): Promise<void> {
    const temporary = join(this.#root, randomUUID() + incomplete);
    try {
      await using file = await open(temporary, 'wx', 0o600);
      await writeWithHoles(file, archive);
      await file.sync();
      await rename(temporary, this.#pathOf(identity));
    } finally {
      await rm(temporary, { force: true });
    }
  }

  async sweep(olderThan: number): Promise<void> {
    for (const name of await readdir(this.#root)) {
      if (name.endsWith(incomplete)) continue;
      const path = join(this.#root, name);
      const stats = await stat(path).catch(() => undefined);
      if (stats && stats.mtimeMs < olderThan) await rm(path, { force: true });
    }
  }

  #pathOf(identity: string): string {
    return join(this.#root, `${createHash('sha256').update(identity).digest('hex')}.tar`);
  }
}
