/**
 * Stores the writable layers of containers that outlive their attempts. See `Launch.containerId`.
 *
 * A layer is a directory that only root can enter. The runtime defines its content.
 */
import { join } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';

export class ContainerLayers {
  readonly #path: string;
  /** Maps the path of each layer in use to its attempt, or to null while it is being deleted. */
  readonly #users = new Map<string, string | null>();

  constructor(attemptsDirectory: string) {
    this.#path = join(attemptsDirectory, 'layers');
  }

  /** Returns the path of the first idle layer with this id. Each replica on the node needs its own. */
  async claim(id: string, attempt: string): Promise<string> {
    let copy = 0;
    while (this.#users.has(join(this.#path, `${id}.${copy}`))) copy += 1;
    const path = join(this.#path, `${id}.${copy}`);
    this.adopt(path, attempt);
    using layers = await Directory.create(this.#path, 0o700);
    await layers.makeDirectory(`${id}.${copy}`, 0o700);
    return path;
  }

  /** See `Housekeeping.containerLevel`. An engine writes `container`, and runc creates `overlay`. */
  levelOf(id: string): 'container' | 'sandbox' | null {
    using layer = Directory.find(join(this.#path, `${id}.0`));
    if (layer?.stat('container')) return 'container';
    return layer?.stat('overlay') ? 'sandbox' : null;
  }

  adopt(path: string | undefined, attempt: string): void {
    if (path !== undefined) this.#users.set(path, attempt);
  }

  release(attempt: string): void {
    for (const [path, user] of this.#users) if (user === attempt) this.#users.delete(path);
  }

  /**
   * See `Housekeeping.pruneContainers`.
   * @param free Deletes what belongs to a layer outside its directory. If it rejects, the layer stays.
   */
  async prune(kept: readonly string[], free?: (path: string) => Promise<void>): Promise<boolean> {
    using layers = Directory.find(this.#path);
    const obsolete = async () =>
      ((await layers?.list()) ?? []).filter((name) => !kept.includes(name.replace(/\.\d+$/, '')));
    for (const name of await obsolete()) {
      const path = join(this.#path, name);
      if (this.#users.has(path)) continue;
      this.#users.set(path, null);
      await Promise.resolve(free?.(path))
        .then(
          () => layers?.removeTreeSafely(name),
          () => undefined,
        )
        .finally(() => this.#users.delete(path));
    }
    return (await obsolete()).length === 0;
  }
}
