import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';

/** Until all that are connected have taken a step. */
const stepMs = 1000;
/** After a step that failed, the whole is begun again. */
const retryMs = 30_000;

const collection = 'settings';
const id = 'gossip_key_change';

/** Goes into the commit that removes a member: from then on the key has to be changed, come what may. */
export const keyChangeDue: Write = {
  kind: 'document.put',
  collection,
  id,
  body: { due: true },
};

export interface GossipKeyChangeDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  /** Null: they are not the cluster's to change, but given by a setting, or there are none. */
  keys(): readonly string[] | null;
  newKey(): string;
  /** Uses these keys here, the first one for sending, and keeps them. */
  use(keys: readonly string[]): Promise<void>;
  /** Tells all nodes that are connected now, over their links. */
  tell(): void;
}

/**
 * Changes the key of gossip after a member was removed. The new key goes over the links only: a query
 * by gossip, as `serf keys` sends it, would be read by the member that was removed. Who is not connected
 * gets it with its next link.
 */
export class GossipKeyChange {
  readonly #deps: GossipKeyChangeDeps;
  #isWanted = false;
  #running: Promise<void> | null = null;
  #wake: () => void = () => {};
  #isStopped = false;

  constructor(deps: GossipKeyChangeDeps) {
    this.#deps = deps;
  }

  /** Takes up what an earlier start left. */
  async start(): Promise<void> {
    if ((await this.#deps.store.document(collection, id)) !== undefined) this.begin();
  }

  /** Waits for the step under way. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#wake();
    await this.#running;
  }

  /** Changes the key now; once more afterwards when it is being changed already. */
  begin(): void {
    this.#isWanted = true;
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
  }

  async #run(): Promise<void> {
    while (this.#isWanted && !this.#isStopped) {
      this.#isWanted = false;
      try {
        await this.#change();
      } catch (error) {
        const problem = toMusterError(error).message;
        this.#deps.log.warn('the key of gossip could not be changed', { problem });
        this.#isWanted = true;
        await this.#pause(retryMs);
      }
    }
  }

  async #change(): Promise<void> {
    const { keys, newKey, use, tell, store, log } = this.#deps;
    const old = keys();
    if (old === null) {
      log.warn(
        'gossip is not encrypted, or by a key from the settings: a removed node stays in it',
        {},
      );
    } else {
      const next = newKey();
      // First all understand the new key, then all send with it, then none understands the old one.
      for (const ring of [[...old, next], [next, ...old], [next]]) {
        await use(ring.slice(0, ringMax));
        tell();
        await this.#pause(stepMs);
        if (this.#isStopped) return;
      }
      log.info('the key of gossip was changed', {});
    }
    if (!this.#isWanted) await store.commit([{ kind: 'document.delete', collection, id }]);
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

/** Keys that one ring holds. Of changes that were cut short, the oldest keys go first. */
const ringMax = 16;
