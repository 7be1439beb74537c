/** Downloads small results in batches, for a caller that saves or prints them one after another. */
import { fitsInBatch, inBatches, readBlobBatch } from '../domain/tasks/blob-batch.ts';
import type { MusterClient } from './muster-client.ts';

export interface ExpectedResult {
  readonly taskId: string;
  /** The path of an output file. Absent for a stdout. */
  readonly path?: string | undefined;
  readonly sha256: string;
  readonly size_bytes: number;
}

type Contents = Promise<ReadonlyMap<string, Buffer>>;

export class ResultBatches {
  readonly #client: Pick<MusterClient, 'readBlobBatch'>;
  readonly #batches: readonly (readonly ExpectedResult[])[];
  readonly #places = new Map<string, { readonly at: number; readonly result: ExpectedResult }>();
  /** By position: the batch in use, and its neighbours. */
  readonly #requested = new Map<number, Contents>();

  /** @param results Of at most 100 tasks, in the order in which they will be taken. */
  constructor(client: Pick<MusterClient, 'readBlobBatch'>, results: readonly ExpectedResult[]) {
    const small = results.filter(({ size_bytes: sizeBytes }) => fitsInBatch(sizeBytes));
    this.#client = client;
    // A single result is not worth loading the parser.
    this.#batches = small.length > 1 ? inBatches(small, (it) => it.size_bytes) : [];
    for (const [at, batch] of this.#batches.entries())
      for (const result of batch)
        this.#places.set(keyOf(result.taskId, result.path), { at, result });
  }

  /**
   * Resolves with content of the expected size, whose hash is not verified. Resolves with undefined if no
   * batch has it. The caller then requests the result alone, which also reports any error.
   */
  async take(taskId: string, path?: string): Promise<Buffer | undefined> {
    const place = this.#places.get(keyOf(taskId, path));
    if (place === undefined) return undefined;
    const { at, result } = place;
    for (const other of this.#requested.keys()) if (other < at - 1) this.#requested.delete(other);
    for (const wanted of [at, at + 1])
      if (!this.#requested.has(wanted)) this.#requested.set(wanted, this.#download(wanted));
    const content = (await this.#requested.get(at))?.get(result.sha256);
    // A node reported the size, and may have named another blob.
    return content?.length === result.size_bytes ? content : undefined;
  }

  /** After a failure, it resolves with the blobs that have arrived. */
  async #download(at: number): Contents {
    const contents = new Map<string, Buffer>();
    const batch = this.#batches[at];
    if (batch === undefined) return contents;
    const distinct = (key: 'sha256' | 'taskId') => [...new Set(batch.map((it) => it[key]))];
    try {
      const body = await this.#client.readBlobBatch(distinct('sha256'), distinct('taskId'));
      for await (const { sha256, content } of readBlobBatch(body)) contents.set(sha256, content);
      return contents;
    } catch {
      return contents;
    }
  }
}

const keyOf = (taskId: string, path = '') => `${taskId} ${path}`;
