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

interface BatchDownload {
  /** By hash. Each settles when its blob arrives, or with undefined when the download ends without it. */
  readonly blobs: ReadonlyMap<string, PromiseWithResolvers<Buffer | undefined>>;
  readonly ended: Promise<void>;
}

export class ResultBatches {
  readonly #client: Pick<MusterClient, 'readBlobBatch'>;
  readonly #batches: readonly (readonly ExpectedResult[])[];
  readonly #places = new Map<string, { readonly at: number; readonly result: ExpectedResult }>();
  /** By position: the batch in use, and its neighbours. */
  readonly #requested = new Map<number, BatchDownload>();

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
      if (!this.#requested.has(wanted)) this.#requested.set(wanted, this.#request(wanted));
    const content = await this.#requested.get(at)?.blobs.get(result.sha256)?.promise;
    // A node reported the size, and may have named another blob.
    return content?.length === result.size_bytes ? content : undefined;
  }

  /** A batch waits for the one before it, so that the blobs that are needed first arrive first. */
  #request(at: number): BatchDownload {
    const batch = this.#batches[at] ?? [];
    const blobs = new Map(
      batch.map(({ sha256 }) => [sha256, Promise.withResolvers<Buffer | undefined>()]),
    );
    const download = async () => {
      await this.#requested.get(at - 1)?.ended;
      if (batch.length === 0) return;
      const tasks = new Set(batch.map(({ taskId }) => taskId));
      const body = await this.#client.readBlobBatch([...blobs.keys()], [...tasks]);
      for await (const { sha256, content } of readBlobBatch(body))
        blobs.get(sha256)?.resolve(content);
    };
    const end = () => {
      for (const { resolve } of blobs.values()) resolve(undefined);
    };
    return { blobs, ended: download().then(end, end) };
  }
}

const keyOf = (taskId: string, path = '') => `${taskId} ${path}`;
