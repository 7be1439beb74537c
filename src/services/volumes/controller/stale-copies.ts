/**
 * Deletes the files that a volume has left on its previous node, which may have been offline.
 *
 * Invariant: no volume of that name is placed on the node or written there until the node has confirmed
 * the deletion. It would expose the old files, and a late deletion would destroy it.
 */

import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import type { NodeDirectory } from '../../../nodes/controller/directory.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { Queue } from '../../../tasks/controller/queue.ts';
import type { StaleCopy, Volumes } from '../controller.ts';

const retryMs = 10_000;
const unusedRetryMs = 3_600_000;

interface StaleCopiesDeps {
  readonly volumes: Volumes;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly queue: Pick<Queue, 'volumesChanged'>;
}

export class StaleCopies {
  readonly #deps: StaleCopiesDeps;
  /** The deletions in progress, by the record that `Volumes` holds. */
  readonly #deletions = new Map<StaleCopy, Promise<void>>();
  #loop: Repeater | undefined;

  constructor(deps: StaleCopiesDeps) {
    this.#deps = deps;
  }

  start(clock: Clock): void {
    const step = async () => {
      const { staleCopies } = this.#deps.volumes;
      for (const copy of staleCopies) this.delete(copy).catch(() => undefined);
      return staleCopies.length > 0 ? retryMs : unusedRetryMs;
    };
    this.#loop = repeat(clock, step, () => retryMs);
  }

  async stop(): Promise<void> {
    await this.#loop?.stop();
  }

  /** Retries all deletions now. */
  wake(): void {
    this.#loop?.wake();
  }

  /** Resolves when the node has no stale copy of the volume. Rejects with UNAVAILABLE. */
  async delete({ name, nodeId }: StaleCopy): Promise<void> {
    const copy = this.#deps.volumes.staleCopies.find(
      (it) => it.name === name && it.nodeId === nodeId,
    );
    if (copy === undefined) return;
    const deletion =
      this.#deletions.get(copy) ?? this.#request(copy).finally(() => this.#deletions.delete(copy));
    this.#deletions.set(copy, deletion);
    await deletion;
  }

  async #request(copy: StaleCopy): Promise<void> {
    const { name, nodeId } = copy;
    const { nodeDirectory, links, queue } = this.#deps;
    try {
      if (nodeDirectory.list().some(({ id, state }) => id === nodeId && state !== 'removed'))
        await links.request(nodeId, 'volume_deleted', { name });
    } catch (error) {
      throw new MusterError('UNAVAILABLE', `the node has not yet deleted its old copy of ${name}`, {
        details: toMusterError(error).message,
        suggestion: 'try again later',
      });
    }
    await this.#deps.volumes.forgetStaleCopy(copy);
    queue.volumesChanged();
  }
}
