/**
 * Rotates the gossip encryption key after a node is removed.
 *
 * Steps: install the new key, make it the primary key, remove the old keys. A marker in the store
 * exists until a rotation completes, so an interrupted rotation starts again after a restart.
 */
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';

/** Time allowed for connected nodes to apply each step. */
const stepMs = 1000;
/** Delay before a failed rotation starts again from the first step. */
const retryMs = 30_000;

const collection = 'settings';
const id = 'gossip_key_change';

/**
 * A store write which records that the key must be rotated. Commit it together with a node's
 * removal, so that the rotation still happens if the controller crashes.
 */
export const keyRotationDue: Write = {
  kind: 'document.put',
  collection,
  id,
  body: { due: true },
};

export interface GossipKeyRotationDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * The current keys. Null if they cannot be rotated, because the configuration sets the key or
   * gossip is not encrypted.
   */
  keys(): readonly string[] | null;
  newKey(): string;
  /** Persists the keys and applies them on this node. The first is the primary key. */
  use(keys: readonly string[]): Promise<void>;
  /** Sends the keys to all connected nodes over their control links. */
  notifyNodes(): void;
}

/**
 * Rotates the gossip key. New keys are sent only over control links, and not in a gossip query as
 * `serf keys` does, because the removed member could decrypt that query. A disconnected node
 * receives the keys when it reconnects.
 */
export class GossipKeyRotation {
  readonly #deps: GossipKeyRotationDeps;
  #isRequested = false;
  #running: Promise<void> | null = null;
  #wake: () => void = () => {};
  #isStopped = false;

  constructor(deps: GossipKeyRotationDeps) {
    this.#deps = deps;
  }

  /** Resumes a rotation that a previous run left unfinished. */
  async start(): Promise<void> {
    if ((await this.#deps.store.document(collection, id)) !== undefined) this.begin();
  }

  /** Waits for the current step to finish. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#wake();
    await this.#running;
  }

  /** Starts a rotation. If one is in progress, another follows it. */
  begin(): void {
    this.#isRequested = true;
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
  }

  async #run(): Promise<void> {
    while (this.#isRequested && !this.#isStopped) {
      this.#isRequested = false;
      try {
        await this.#rotate();
      } catch (error) {
        const problem = toMusterError(error).message;
        this.#deps.log.warn('gossip key rotation failed', { problem });
        this.#isRequested = true;
        await this.#pause(retryMs);
      }
    }
  }

  async #rotate(): Promise<void> {
    const { keys, newKey, use, notifyNodes, store, log } = this.#deps;
    const old = keys();
    if (old === null) {
      log.warn(
        'gossip key not rotated (fixed key or no encryption); the removed node can still gossip',
        {},
      );
    } else {
      const next = newKey();
      // Install the new key, make it primary, then remove the old keys.
      for (const ring of [[...old, next], [next, ...old], [next]]) {
        await use(ring.slice(0, ringMax));
        notifyNodes();
        await this.#pause(stepMs);
        if (this.#isStopped) return;
      }
      log.info('gossip key rotated', {});
    }
    if (!this.#isRequested) await store.commit([{ kind: 'document.delete', collection, id }]);
  }

  async #pause(ms: number): Promise<void> {
    if (this.#isStopped) return;
    await new Promise<void>((resolve) => {
      const cancel = this.#deps.clock.after(ms, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }
}

/**
 * Maximum keyring size. After repeated interrupted rotations, the oldest keys are dropped first.
 */
const ringMax = 16;
