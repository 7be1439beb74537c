/**
 * An empty file that exists while the memory process holds regions that are not persistent. If the
 * next process finds it, as after a reboot, those regions were lost and not freed.
 */
import { existsSync } from 'node:fs';
import { chmod, mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncPath } from '../../../lib/system/private-files.ts';

export class LossMarker {
  /** Whether the previous process ended while it held such regions. */
  readonly wasFound: boolean;
  readonly #path: string;
  #isSet: boolean;
  #writing = Promise.resolve();

  /** @param home The data directory (MUSTER_HOME). */
  constructor(home: string) {
    this.#path = join(home, 'memory', 'in-use');
    this.wasFound = existsSync(this.#path);
    this.#isSet = this.wasFound;
  }

  /** Creates or deletes the file. Never rejects, because regions must also work on a full disk. */
  update(isSet: boolean): Promise<void> {
    if (isSet !== this.#isSet)
      this.#writing = this.#writing.then(() => this.#write(isSet)).catch(() => {});
    this.#isSet = isSet;
    return this.#writing;
  }

  async #write(isSet: boolean): Promise<void> {
    const directory = dirname(this.#path);
    if (isSet) {
      await mkdir(directory, { recursive: true });
      // The umask of this process removes the execute permission.
      await chmod(directory, 0o700);
      await writeFile(this.#path, '', { mode: 0o600 });
    } else await rm(this.#path, { force: true });
    await syncPath(directory);
  }
}
