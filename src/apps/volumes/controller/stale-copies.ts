/**
 * Clears the files that a volume has left on its previous node, which may have been offline. They are deleted
 * only if another node has all of them, and are otherwise set aside as a new volume.
 *
 * Invariant: no volume of that name is placed on the node or written there until the node has confirmed
 * the change. It would expose the old files, and a late deletion would destroy it.
 */

import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import { copiesFeature } from '../../../execution/volumes/model/jobs.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { StaleCopy, VolumeRecord, Volumes } from '../controller.ts';
import type { NodeJobs } from './node-jobs.ts';

const retryMs = 10_000;
const unusedRetryMs = 3_600_000;

interface StaleCopiesDeps {
  readonly volumes: Volumes;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly jobs: NodeJobs;
  readonly stopping: AbortSignal;
  readonly queue: Pick<Queue, 'volumesChanged'>;
}

export class StaleCopies {
  readonly #deps: StaleCopiesDeps;
  /** The requests in progress, by name and node. */
  readonly #requests = new Map<string, Promise<void>>();
  /** The ids of the consistent copies that an operation still needs. */
  readonly inUse = new Set<string>();
  #loop: Repeater | undefined;

  constructor(deps: StaleCopiesDeps) {
    this.#deps = deps;
  }

  start(clock: Clock): void {
    const step = async () => {
      const { staleCopies } = this.#deps.volumes;
      for (const copy of staleCopies)
        if (!this.#isNeeded(copy)) this.clear(copy).catch(() => undefined);
      return staleCopies.length > 0 ? retryMs : unusedRetryMs;
    };
    this.#loop = repeat(clock, step, () => retryMs);
  }

  /** After a promotion, the previous files stay until the new node has sent a copy back, or is removed. */
  #isNeeded({ name, nodeId, moved }: StaleCopy): boolean {
    const { volumes, nodeDirectory } = this.#deps;
    if (this.inUse.has(name) || volumes.activations.get(name)) return true;
    if (!moved || !nodeDirectory.live(moved.toId)) return false;
    return (
      volumes.activations.all().some(([, it]) => it.nodeId === moved.toId) ||
      volumes.replications
        .all()
        .some(
          ([, { fromId, toId, copy }]) => copy === null && toId === nodeId && fromId === moved.toId,
        )
    );
  }

  async stop(): Promise<void> {
    await this.#loop?.stop();
  }

  /** Retries all requests now. */
  wake(): void {
    this.#loop?.wake();
  }

  #find({ name, nodeId }: StaleCopy): StaleCopy | undefined {
    return this.#deps.volumes.staleCopies.find(
      (it) => [it.name, it.keepAs].includes(name) && it.nodeId === nodeId,
    );
  }

  /** Resolves when the node has no stale copy of the volume. Rejects with UNAVAILABLE. */
  async clear(volume: StaleCopy): Promise<void> {
    const copy = this.#find(volume);
    if (copy === undefined) return;
    const key = `${copy.name}@${copy.nodeId}`;
    const request =
      this.#requests.get(key) ?? this.#request(copy).finally(() => this.#requests.delete(key));
    this.#requests.set(key, request);
    await request;
  }

  /**
   * Prepares a node to receive a volume that is not on it. It can have files of that name without a record,
   * such as after the controller was restored from a backup.
   */
  async makeRoom(volume: VolumeRecord): Promise<void> {
    const { volumes, nodeDirectory } = this.#deps;
    if (!this.#find(volume) && nodeDirectory.live(volume.nodeId)?.features.has(copiesFeature))
      await volumes.commit(volumes.stepsToSetAside(volume));
    await this.clear(volume).finally(() => this.wake());
  }

  async #request(copy: StaleCopy): Promise<void> {
    const { name, nodeId, disposal, keepAs } = copy;
    const { volumes, nodeDirectory, links, queue, jobs, stopping } = this.#deps;
    // The previous node may have the only files if the new one was removed, or has not put them into use.
    if (copy.moved && (!nodeDirectory.live(copy.moved.toId) || this.#isNeeded(copy))) {
      const { owner, ownerId } = copy.moved;
      await volumes.commit(volumes.stepsToSetAside({ name, nodeId, owner, ownerId }));
      return await this.#request(this.#find(copy) ?? copy);
    }
    let isMissing = !nodeDirectory
      .list()
      .some(({ id, state }) => id === nodeId && state !== 'removed');
    const job = keepAs
      ? ({ action: 'rename', name, to: keepAs } as const)
      : ({ action: 'discard', id: name } as const);
    try {
      if (!isMissing)
        await (disposal === 'moved' || disposal === 'surplus'
          ? links.request(nodeId, 'volume_deleted', { name })
          : jobs.run({ nodeId, job }, stopping));
    } catch (error) {
      const { code, message } = toMusterError(error);
      isMissing = code === 'NOT_FOUND';
      if (!isMissing) {
        throw new MusterError(
          'UNAVAILABLE',
          `the node has not yet cleared its old copy of ${name}`,
          {
            details: message,
            suggestion: 'try again when the node is online',
          },
        );
      }
    }
    await volumes.forgetStaleCopy(copy, isMissing);
    queue.volumesChanged();
  }
}
