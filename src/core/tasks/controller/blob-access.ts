/**
 * Decides who may use a stored file. Files are shared by content, but knowing a hash is not a permission:
 * a principal must have uploaded the content, or own a task that produced it.
 */
import type { Actor, Authoriser } from '../../../cluster/access/controller.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import type { Store } from '../../../platform/store/ports.ts';

/** Maps a file's hash to the ids of the principals that have uploaded it. */
const collection = 'blob_uploaders';
/** At the limit, the earliest uploader has to upload the file again. */
const uploadersMax = 1000;
const deletionsPerCommit = 1000;

interface BlobAccessDeps {
  readonly access: Authoriser;
  readonly store: Pick<Store, 'commit' | 'document' | 'tasks'>;
  /** The size of a stored file. */
  stat(sha256: string): Promise<number | undefined>;
}

export class BlobAccess {
  readonly #deps: BlobAccessDeps;
  /** The last pending update of each file's uploaders. */
  readonly #updates = new Map<string, Promise<void>>();

  constructor(deps: BlobAccessDeps) {
    this.#deps = deps;
  }

  /** Whether the caller has uploaded the file, or may use every file. */
  async holds(caller: Actor, sha256: string): Promise<boolean> {
    if (this.#deps.access.may(caller, 'upload.useAny')) return true;
    return (await this.#uploadersOf(sha256)).includes(caller.principal.id);
  }

  /** Records durably that the caller has sent the content, so that a submission can follow a failover. */
  async record(caller: Actor, sha256: string): Promise<void> {
    if (this.#deps.access.may(caller, 'upload.useAny')) return;
    const add = async () => {
      const uploaders = await this.#uploadersOf(sha256);
      if (uploaders.includes(caller.principal.id)) return;
      const body = [...uploaders, caller.principal.id].slice(-uploadersMax);
      await this.#deps.store.commit([{ kind: 'document.put', collection, id: sha256, body }]);
    };
    const update = this.#updates.get(sha256)?.then(add, add) ?? add();
    this.#updates.set(sha256, update);
    try {
      await update;
    } finally {
      if (this.#updates.get(sha256) === update) this.#updates.delete(sha256);
    }
  }

  /** Deletes the records of deleted files. */
  async forget(hashes: readonly string[]): Promise<void> {
    const writes = hashes.map((id) => ({ kind: 'document.delete', collection, id }) as const);
    while (writes.length > 0) await this.#deps.store.commit(writes.splice(0, deletionsPerCommit));
  }

  /**
   * Returns the sizes of the files that the specs refer to, by hash, for admission. The result ends before
   * the first file that is missing or that the caller may not use, so an error does not reveal which applies.
   * @param options `stored` has the specs of the work that is being changed or retried, whose files stay
   *   usable. `sizes` has the known sizes, to which the new ones are added.
   */
  async sizesOf(
    caller: Actor,
    specs: readonly TaskSpec[],
    options: {
      readonly stored?: readonly TaskSpec[];
      readonly sizes?: Map<string, number> | undefined;
    } = {},
  ): Promise<ReadonlyMap<string, number>> {
    const { stored = [], sizes = new Map<string, number>() } = options;
    const own = [...stored, ...(caller.principal.batch ? [caller.principal.batch.spec] : [])];
    const inUse = new Set(own.flatMap(blobsOf).map(({ sha256 }) => sha256));
    for (const { sha256 } of specs.values().flatMap(blobsOf)) {
      if (sizes.has(sha256)) continue;
      const sizeBytes = await this.#deps.stat(sha256);
      if (sizeBytes === undefined) break;
      const mayUse =
        inUse.has(sha256) ||
        (await this.holds(caller, sha256)) ||
        (await this.#hasProduced(caller, sha256));
      if (!mayUse) break;
      sizes.set(sha256, sizeBytes);
    }
    return sizes;
  }

  /** Searching here is rare, whereas recording every output would slow down every task. */
  async #hasProduced(caller: Actor, outputSha256: string): Promise<boolean> {
    const filter = { owner: caller.principal.actor, outputSha256 };
    const { items } = await this.#deps.store.tasks(filter, { offset: 0, limit: 1 });
    return items.some(
      (task) =>
        this.#deps.access.owns(caller, task) &&
        task.outcome?.outputs?.some(({ sha256 }) => sha256 === outputSha256),
    );
  }

  async #uploadersOf(sha256: string): Promise<readonly string[]> {
    // Written by `record`.
    return ((await this.#deps.store.document(collection, sha256)) ?? []) as readonly string[];
  }
}
