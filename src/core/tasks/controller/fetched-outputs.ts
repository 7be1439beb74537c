/** Records which outputs their owner has downloaded. The store has the only copy of every other output. */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { OutputFile } from '../../../domain/tasks/spec.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';

/** A document has the id of a task, and lists positions in its `outcome.outputs`. */
const collection = 'fetched_outputs';
/**
 * Tasks whose records wait for a commit. Beyond this limit, an output stays unfetched, which loses nothing.
 */
const pendingTasksMax = 100_000;
const writesMax = 1000;

interface Download {
  readonly owner: string;
  readonly outputs: readonly OutputFile[];
  readonly positions: Set<number>;
}

export interface FetchedOutputsDeps {
  readonly store: Pick<Store, 'commit' | 'document' | 'documents'>;
  /** Called once for each output, after its record has been stored. */
  onFetched(owner: string, files: readonly OutputFile[]): void;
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
   * @param positions Default: all outputs. Unknown positions are ignored.
   */
  record({ id, owner, outcome }: TaskRecord, positions?: readonly number[]): void {
    const { outputs = [] } = outcome ?? {};
    const known = positions?.filter((at) => outputs[at] !== undefined) ?? [...outputs.keys()];
    if (known.length === 0 || this.#pending.size >= pendingTasksMax) return;
    const download = this.#pending.get(id) ?? { owner, outputs, positions: new Set() };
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

  /** Like `positionsOf`, including the downloads whose records are still being stored. */
  async currentPositionsOf(id: string): Promise<ReadonlySet<number>> {
    await this.#writing;
    return await this.positionsOf(id);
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
    const news: (readonly [owner: string, files: readonly OutputFile[]])[] = [];
    for (const [id, { owner, outputs, positions }] of batch) {
      const before = await this.positionsOf(id);
      const added = [...positions.difference(before)];
      if (added.length === 0) continue;
      const body = [...before, ...added];
      writes.push({ kind: 'document.put', collection, id, body });
      news.push([owner, added.flatMap((at) => outputs[at] ?? [])]);
    }
    if (writes.length > 0) await store.commit(writes);
    for (const [owner, files] of news) this.#deps.onFetched(owner, files);
  }
}
