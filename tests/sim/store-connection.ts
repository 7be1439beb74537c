/** One controller process's access to the simulated store, with slow and failing commits. */
import { MusterError } from '../../src/lib/errors.ts';
import type { Store, Write } from '../../src/platform/store/ports.ts';
import type { Faults } from './faults.ts';
import type { Host } from './host.ts';
import type { Oracle } from './oracle.ts';
import { type SimStore, taskChangesOf } from './store.ts';
import type { World } from './world.ts';

interface StoreConnectionDeps {
  readonly world: World;
  readonly host: Host;
  readonly oracle: Oracle;
  readonly store: SimStore;
  faults(): Faults;
  isWritable(): boolean;
}

interface Commit extends PromiseWithResolvers<void> {
  readonly writes: readonly Write[];
}

/** Completes commits in the order of the calls, as the real stores do. */
export class StoreConnection {
  readonly store: Store;
  readonly #deps: StoreConnectionDeps;
  /** The first commit is in progress. */
  readonly #commits: Commit[] = [];

  constructor(deps: StoreConnectionDeps) {
    this.#deps = deps;
    const { world, host, store } = deps;
    const used: Pick<Store, 'commit' | 'task' | 'activeTasks' | 'documents'> = {
      commit: (writes) => this.#commit(writes),
      task: (id) =>
        new Promise((resolve) => {
          host.after(world.random.integer(0, 5), () => resolve(store.tasks.get(id)));
        }),
      activeTasks: async () => store.activeTasks(),
      documents: async (collection) => store.documents(collection),
    };
    // The simulated components call no other method. A call would throw and fail the run.
    this.store = used as Store;
  }

  /** Stores some of the unacknowledged commits, as a disk may have done before the process died. */
  crash(): void {
    for (const { writes } of this.#commits) {
      if (!this.#deps.isWritable() || this.#deps.world.random.chance(0.5)) return;
      this.#apply(writes);
    }
  }

  #commit(writes: readonly Write[]): Promise<void> {
    const commit = { writes, ...Promise.withResolvers<void>() };
    if (this.#commits.push(commit) === 1) this.#write(commit);
    return commit.promise;
  }

  #write({ writes, resolve, reject }: Commit): void {
    const { world, host } = this.#deps;
    const { random } = world;
    const commitMs = random.chance(0.9)
      ? random.integer(0, 5)
      : random.logarithmic(1, Math.max(2, this.#deps.faults().commitMs));
    host.after(commitMs, () => {
      if (this.#deps.isWritable() && !random.chance(this.#deps.faults().commitFails)) {
        this.#apply(writes);
        resolve();
      } else {
        world.note('controller', 'a commit fails');
        reject(new MusterError('STORAGE_FULL', 'the simulated commit failed'));
      }
      this.#commits.shift();
      if (this.#commits[0]) this.#write(this.#commits[0]);
    });
  }

  #apply(writes: readonly Write[]): void {
    this.#deps.oracle.commits(taskChangesOf(writes));
    this.#deps.store.apply(writes);
  }
}
