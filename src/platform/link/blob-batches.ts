/**
 * Combines a node's concurrent transfers of small blobs into batches. A transfer that a batch does not
 * complete resolves with undefined. The caller then repeats it alone, which waits for a failover and reports
 * the error to the one task that it concerns.
 */
import { hash } from 'node:crypto';
import type { Readable } from 'node:stream';
import {
  type BatchedBlob,
  blobBatchLimits,
  inBatches,
  readBlobBatch,
  writeBlobBatch,
} from '../../domain/tasks/blob-batch.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { readWhole } from '../../lib/read-whole.ts';
import { forEachConcurrently } from '../../lib/slots.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import type { OwnController } from './ports.ts';

/** In each direction. Transfers that begin meanwhile form the next batch, so batches grow with the load. */
const concurrentBatches = 2;
const concurrentReads = 8;
/**
 * The results of short tasks would otherwise travel, and be flushed, one by one. A task's slot is free during
 * its uploads, so the pause delays no other task.
 */
const uploadIntervalMs = 40;

interface Deps {
  readonly clock: Clock;
  readonly log: Log | undefined;
  /** Returns the leader if it runs in this process. */
  ownController(): OwnController | undefined;
  /** Sends a POST request to the leader, and resolves with the response's body. */
  post(path: string, contentType: string, body: Buffer): Promise<Readable>;
}

interface Download {
  readonly sha256: string;
  readonly sizeBytes: number;
}

interface Upload {
  readonly taskId: string;
  readonly sizeBytes: number;
  read(): Promise<Readable>;
}

type Waiting<Transfer, Result> = Transfer & { resolve(result: Result | undefined): void };

export class BlobBatches {
  readonly #deps: Deps;
  /** Resolves with the verified content. */
  readonly download = batched<Download, Buffer>(nextTurn, (batch) =>
    this.#download(batch).catch(this.#onError),
  );
  /** Resolves with the hash. */
  readonly upload = batched<Upload, string>(
    () => this.#untilUploadIsDue(),
    (batch) => this.#upload(batch).catch(this.#onError),
  );
  #uploadDueMs = Number.NEGATIVE_INFINITY;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  readonly #onError = (error: unknown): void => {
    const { message: problem, details } = toMusterError(error);
    this.#deps.log?.info('a batch of files failed; transferring them separately', {
      problem,
      details,
    });
  };

  async #download(batch: readonly Waiting<Download, Buffer>[]): Promise<void> {
    const byHash = Map.groupBy(batch, ({ sha256 }) => sha256);
    for await (const { sha256, content } of this.#request([...byHash.keys()])) {
      if (hash('sha256', content) !== sha256) continue;
      for (const it of byHash.get(sha256) ?? [])
        if (content.length <= it.sizeBytes) it.resolve(content);
    }
  }

  async *#request(hashes: readonly string[]): AsyncGenerator<BatchedBlob> {
    const own = this.#deps.ownController();
    if (own) {
      for await (const group of own.readInputs(hashes)) yield* group;
      return;
    }
    const request = Buffer.from(JSON.stringify({ hashes }));
    const body = await this.#deps.post('/api/v1/blobs/download', 'application/json', request);
    try {
      yield* readBlobBatch(body);
    } finally {
      body.destroy();
    }
  }

  #untilUploadIsDue(): Promise<void> {
    const { clock } = this.#deps;
    const delayMs = this.#uploadDueMs - clock.now();
    return delayMs > 0 ? new Promise((resolve) => clock.after(delayMs, resolve)) : nextTurn();
  }

  async #upload(batch: readonly Waiting<Upload, string>[]): Promise<void> {
    this.#uploadDueMs = this.#deps.clock.now() + uploadIntervalMs;
    const outputs: (Waiting<Upload, string> & { readonly content: Buffer })[] = [];
    await forEachConcurrently(batch, concurrentReads, async (upload) => {
      const content = await upload
        .read()
        .then(readWhole)
        .catch(() => undefined);
      if (content?.length === upload.sizeBytes) outputs.push({ ...upload, content });
    });
    const stored = await (this.#deps.ownController()?.storeOutputs(outputs) ?? this.#send(outputs));
    for (const [at, output] of outputs.entries()) output.resolve(stored[at]?.sha256);
  }

  async #send(outputs: readonly Omit<BatchedBlob, 'sha256'>[]): Promise<readonly BatchedBlob[]> {
    const blobs = outputs.map((it) => ({ ...it, sha256: hash('sha256', it.content) }));
    await readWhole(
      await this.#deps.post('/api/v1/blobs/batch', 'application/x-tar', writeBlobBatch(blobs)),
    );
    return blobs;
  }
}

/**
 * @param gather Awaited before a batch that is not full.
 * @param send It must not reject.
 */
function batched<Transfer extends { readonly sizeBytes: number }, Result>(
  gather: () => Promise<unknown>,
  send: (batch: readonly Waiting<Transfer, Result>[]) => Promise<void>,
): (transfer: Transfer) => Promise<Result | undefined> {
  const waiting: Waiting<Transfer, Result>[] = [];
  let senderCount = 0;
  const nextBatch = () =>
    inBatches(waiting.slice(0, blobBatchLimits.blobsMax), (it) => it.sizeBytes)[0] ?? [];
  /** Never rejects. */
  async function sendAll(): Promise<void> {
    senderCount += 1;
    while (waiting.length > 0) {
      if (nextBatch().length === waiting.length) await gather();
      const batch = nextBatch();
      if (batch.length === 0) break;
      waiting.splice(0, batch.length);
      await send(batch);
      for (const transfer of batch) transfer.resolve(undefined);
    }
    senderCount -= 1;
  }
  return (transfer) =>
    new Promise((resolve) => {
      waiting.push({ ...transfer, resolve });
      if (senderCount < concurrentBatches) void sendAll();
    });
}
