/** Records which results their owner has downloaded. The cluster has the only copy of every other result. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { resultsOf, type TaskResult } from '../../../domain/tasks/results.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';

/** A document has the id of a task, and lists the positions of its results. */
const collection = 'fetched_outputs';
/**
 * Tasks whose records wait for a commit. Beyond this limit, an output stays unfetched, which loses nothing.
 */
const pendingTasksMax = 100_000;
const writesMax = 1000;

interface Download {
  readonly owner: string;
  readonly results: readonly TaskResult[];
  readonly positions: Set<number>;
}

type ResultBlob = NonNullable<TaskResult['blob']>;

export interface FetchedOutputsDeps {
  readonly store: Pick<Store, 'commit' | 'document' | 'documents'>;
  /** Called once for each output, after its record has been stored. */
  onFetched(owner: string, files: readonly ResultBlob[]): void;
  onError(this: void, error: unknown): void;
}

export class FetchedOutputs {
  readonly #deps: FetchedOutputsDeps;
  readonly #pending = new Map<string, Download>();
  #writing: Promise<void> | undefined;

  constructor(deps: FetchedOutputsDeps) {
    this.#deps = deps;
  }

  /**
   * Stores the record in the background, so that concurrent downloads share a commit.
   * @param positions Default: all results. Unknown positions are ignored.
   */
  record({ id, owner, outcome }: TaskRecord, positions?: readonly number[]): void {
    const results = resultsOf(outcome);
    const all = new Set(results.map(({ position }) => position));
    const known = positions?.filter((at) => all.has(at)) ?? [...all];
    if (known.length === 0 || this.#pending.size >= pendingTasksMax) return;
    const download = this.#pending.get(id) ?? { owner, results, positions: new Set() };
    for (const position of known) download.positions.add(position);
    this.#pending.set(id, download);
    this.#writing ??= this.#writeAll();
  }

  /** Resolves with the positions of the fetched outputs, by task id. */
  async read(): Promise<Map<string, readonly number[]>> {
    await this.#writing;
    const documents = await this.#deps.store.documents(collection);
    // Only this class writes the collection.
    return new Map(documents.map(({ id, body }) => [id, body as readonly number[]]));
  }

  /** Resolves with the positions of one task's fetched outputs. */
  async positionsOf(id: string): Promise<ReadonlySet<number>> {
    // Only this class writes the collection.
    return new Set((await this.#deps.store.document(collection, id)) as number[] | undefined);
  }

  /** Resolves with the task's results that no client has confirmed. It waits for pending records. */
  async unfetchedOf({ id, outcome }: TaskRecord): Promise<readonly TaskResult[]> {
    await this.#writing;
    const fetched = await this.positionsOf(id);
    return resultsOf(outcome).filter(({ position }) => !fetched.has(position));
  }

  /** Marks the task's other outputs as unfetched, because their owner has no copy any more. */
  async keepOnly(id: string, positions: ReadonlySet<number>): Promise<void> {
    await this.#writing;
    const before = await this.positionsOf(id);
    const body = [...before.intersection(positions)];
    if (body.length < before.size)
      await this.#deps.store.commit([{ kind: 'document.put', collection, id, body }]);
  }

  /** Deletes the records of tasks that have left the history. */
  async forget(ids: readonly string[]): Promise<void> {
    await this.#writing;
    for (let at = 0; at < ids.length; at += writesMax) {
      const some = ids.slice(at, at + writesMax);
      await this.#deps.store.commit(
        some.map((id) => ({ kind: 'document.delete', collection, id })),
      );
    }
  }

  /** Never rejects. */
  async #writeAll(): Promise<void> {
    do {
      const batch = [...this.#pending.entries().take(writesMax)];
      for (const [id] of batch) this.#pending.delete(id);
      await this.#write(batch).catch(this.#deps.onError);
    } while (this.#pending.size > 0);
    this.#writing = undefined;
  }

  async #write(batch: readonly (readonly [id: string, Download])[]): Promise<void> {
    const { store } = this.#deps;
    const writes: Write[] = [];
    const news: (readonly [owner: string, files: readonly ResultBlob[]])[] = [];
    for (const [id, { owner, results, positions }] of batch) {
      const before = await this.positionsOf(id);
      const added = positions.difference(before);
      if (added.size === 0) continue;
      const body = [...before, ...added];
      writes.push({ kind: 'document.put', collection, id, body });
      news.push([owner, results.flatMap((it) => (added.has(it.position) && it.blob) || [])]);
    }
    if (writes.length > 0) await store.commit(writes);
    for (const [owner, files] of news) this.#deps.onFetched(owner, files);
  }
}
