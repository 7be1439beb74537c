/** The worker's records of the replicas that it restarts while it has no controller. */
import { isDeepStrictEqual } from 'node:util';
import type { AttemptKey } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { SavedReplica } from '../model/local-restart.ts';
import type { ReplicaStore } from '../ports.ts';

/** Number of earlier port allocations that are remembered for each replica. */
const earlierPortsMax = 8;

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

/**
 * Keeps the records in memory, and writes each change to the store in order. A failed write is only
 * logged, so that a replica also runs on a full disk.
 */
export class SavedReplicas {
  readonly #store: ReplicaStore;
  readonly #log: Log;
  readonly #replicas = new Map<string, SavedReplica>();
  #writes: Promise<void> = Promise.resolve();

  constructor(store: ReplicaStore, log: Log) {
    this.#store = store;
    this.#log = log;
  }

  /** Never rejects. */
  async load(): Promise<void> {
    this.#enqueue('failed to read the saved replicas', async () => {
      for (const replica of await this.#store.load())
        this.#replicas.set(nameOf(replica.assignment), replica);
    });
    await this.idle();
  }

  get all(): readonly SavedReplica[] {
    return [...this.#replicas.values()];
  }

  find(key: AttemptKey): SavedReplica | undefined {
    return this.#replicas.get(nameOf(key));
  }

  /** Records a launch. */
  save(launched: Omit<SavedReplica, 'earlierPorts'>): void {
    const { assignment } = launched;
    const { earlierPorts = [], assignment: { ports } = assignment } = this.find(assignment) ?? {};
    const replaced =
      ports === undefined || isDeepStrictEqual(ports, assignment.ports) ? [] : [ports];
    const replica = {
      ...launched,
      earlierPorts: [...earlierPorts, ...replaced].slice(-earlierPortsMax),
    };
    this.#replicas.set(nameOf(assignment), replica);
    this.#enqueue('failed to save a replica; after a reboot it will wait for the controller', () =>
      this.#store.save(replica),
    );
  }

  /** Keeps the record of a stopped replica only for waking its service. */
  putToSleep(key: AttemptKey): void {
    const saved = this.find(key);
    if (saved && !saved.isAsleep) this.save({ ...saved, isAsleep: true });
  }

  remove(key: AttemptKey): void {
    if (!this.#replicas.delete(nameOf(key))) return;
    this.#enqueue('failed to delete a saved replica', () => this.#store.remove(key));
  }

  /** Resolves when all changes so far have been written. */
  idle(): Promise<void> {
    return this.#writes;
  }

  #enqueue(failure: string, write: () => Promise<void>): void {
    this.#writes = this.#writes.then(write).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#log.warn(failure, { problem, details });
    });
  }
}
