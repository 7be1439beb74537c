/**
 * A blob store in an S3 bucket. A file is the object `files/HASH`. S3 cannot update the time of an
 * object, so a later use is recorded by writing the empty object `used/HASH`.
 */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { forEachConcurrently } from '../../../lib/slots.ts';
import { verifiedStream } from '../../../lib/system/verified-stream.ts';
import { FileBlobs } from '../blob-store.ts';
import type {
  BlobAdded,
  BlobContent,
  BlobInfo,
  BlobStored,
  Blobs,
  BlobUsage,
  NewBlob,
} from '../ports/blobs.ts';
import type { Bucket } from './bucket.ts';

const concurrentUploads = 32;

/** A use is recorded in the bucket at most this often. Retention keeps used files for much longer. */
const useIntervalMs = 5 * 60_000;
const moveCheckMs = 60_000;
/** The number of files that are moved before their local copies are deleted. */
const moveBatchSize = 100;

export interface S3BlobsDeps {
  readonly bucket: Bucket;
  /** The controllers' own store. Its files stay readable until they have been moved to the bucket. */
  readonly previous: Blobs;
  /** The directory of this machine's files in `previous`. */
  readonly directory: string;
  readonly clock: Clock;
  readonly log: Log;
  /** Whether this controller holds the leader lease. Only the leader deletes files. */
  holdsLease(): boolean;
}

interface Entry {
  readonly sizeBytes: number;
  /** The last use, and the last use that the bucket has a record of, in wall-clock ms. */
  usedAt: number;
  recordedAt: number;
}

export class S3Blobs implements Blobs {
  readonly isRemote = true;
  readonly #deps: S3BlobsDeps;
  readonly #local: FileBlobs;
  /** Holds an upload until its hash is verified and the bucket has it. */
  readonly #staging: FileBlobs;
  /** The number of uploads that use each staged file. */
  readonly #stagedUses = new Map<string, number>();
  /** The known objects, by hash. */
  readonly #index = new Map<string, Entry>();
  /** The last operation on each file. Operations on one file run in order. */
  readonly #operations = new Map<string, Promise<unknown>>();
  #bytes = 0;
  #isListed = false;
  #isStopped = false;
  #mover: Repeater | null = null;

  constructor(deps: S3BlobsDeps) {
    const { directory, clock } = deps;
    this.#deps = deps;
    this.#local = new FileBlobs(directory, clock);
    this.#staging = new FileBlobs(
      join(directory, 'incoming', 's3'),
      clock,
      limits.blobsKeepFreeBytes,
    );
  }

  get isDiskLow(): boolean {
    return this.#deps.previous.isDiskLow;
  }

  get usage(): BlobUsage {
    const local = this.#deps.previous.usage;
    return { ...local, files: local.files + this.#index.size, bytes: local.bytes + this.#bytes };
  }

  /** Does not wait for the bucket, because a controller must be able to lead while S3 is down. */
  async start(): Promise<void> {
    const { clock, log } = this.#deps;
    await this.#staging.start();
    await this.#staging.sweep(Number.POSITIVE_INFINITY, () => false);
    this.#mover = repeat(
      clock,
      () => this.#moveLocalFiles(),
      (error) => {
        const { message: problem, details, suggestion } = toMusterError(error);
        log.error('task files cannot be stored in S3', { problem, details, suggestion });
        return moveCheckMs;
      },
    );
  }

  /** Does not wait for a transfer in progress, which cannot be aborted and is harmless. */
  stop(): void {
    this.#isStopped = true;
    void this.#mover?.stop();
  }

  stat(sha256: string): Promise<number | undefined> {
    const inBucket = () => this.#inOrder(sha256, async () => (await this.#use(sha256))?.sizeBytes);
    return this.#find(sha256, inBucket, () => this.#deps.previous.stat(sha256));
  }

  get(sha256: string): Promise<BlobContent | undefined> {
    const { bucket, previous } = this.#deps;
    const inBucket = async () => {
      const { sizeBytes } = (await this.#lookUp(sha256)) ?? {};
      if (sizeBytes === undefined) return undefined;
      const content = Readable.from(bucket.read(`files/${sha256}`, sizeBytes), {
        objectMode: false,
      });
      return { sizeBytes, stream: verifiedStream(content, sha256, `in ${bucket.url}`) };
    };
    return this.#find(sha256, inBucket, () => previous.get(sha256));
  }

  async put(
    sha256: string,
    content: Readable,
    bytesMax: number,
    onWrite?: (bytes: number) => void,
  ): Promise<BlobStored> {
    // This rejects a malformed hash.
    this.#staging.pathOf(sha256);
    const { sizeBytes, created } = await this.#store(onWrite, async (charge, hold) => {
      await hold(sha256);
      return { ...(await this.#staging.put(sha256, content, bytesMax, charge)), sha256 };
    });
    return { sizeBytes, created };
  }

  add(content: Readable, bytesMax: number, onWrite?: (bytes: number) => void): Promise<BlobAdded> {
    return this.#store(onWrite, (charge, hold) =>
      this.#staging.add(content, bytesMax, charge, hold),
    );
  }

  async putBatch(blobs: AsyncIterable<NewBlob>): Promise<readonly BlobAdded[]> {
    const added: BlobAdded[] = [];
    const entries = [...(await Array.fromAsync(blobs)).entries()];
    await forEachConcurrently(entries, concurrentUploads, async ([at, { sha256, content }]) => {
      const body = Readable.from([content]);
      added[at] =
        sha256 === undefined
          ? await this.add(body, content.length)
          : { ...(await this.put(sha256, body, content.length)), sha256 };
    });
    return added;
  }

  /**
   * Stages a file on the disk, and uploads it.
   * @param stage Must await `hold` before the staged file gets its name, so that no other upload removes it.
   */
  async #store(
    onWrite: ((bytes: number) => void) | undefined,
    stage: (
      charge: (bytes: number) => void,
      hold: (sha256: string) => Promise<void>,
    ) => Promise<BlobAdded>,
  ): Promise<BlobAdded> {
    await using held = new AsyncDisposableStack();
    const hold = async (sha256: string) => {
      this.#stagedUses.set(sha256, (this.#stagedUses.get(sha256) ?? 0) + 1);
      held.defer(() => this.#releaseStaged(sha256));
      // Wait for the removal of an earlier staged copy.
      await this.#operations.get(sha256);
    };
    let chargedBytes = 0;
    const charge = (bytes: number) => {
      chargedBytes += bytes;
      onWrite?.(bytes);
    };
    const staged = await stage(charge, hold);
    const { sha256, sizeBytes, created } = staged;
    // Also charge for the holes of a sparse file, which take no disk space but do take space in the
    // bucket.
    if (created && sizeBytes > chargedBytes) onWrite?.(sizeBytes - chargedBytes);
    const path = this.#staging.pathOf(sha256);
    return { ...staged, created: await this.#upload(sha256, path, sizeBytes) };
  }

  async #releaseStaged(sha256: string): Promise<void> {
    const remaining = (this.#stagedUses.get(sha256) ?? 1) - 1;
    if (remaining > 0) return void this.#stagedUses.set(sha256, remaining);
    this.#stagedUses.delete(sha256);
    await this.#inOrder(sha256, () => this.#staging.remove(sha256));
  }

  async list(): Promise<readonly BlobInfo[]> {
    await this.#listBucket();
    const unmoved = (await this.#deps.previous.list()).filter(
      ({ sha256 }) => !this.#index.has(sha256),
    );
    const stored = [...this.#index].map(([sha256, entry]) => infoOf(sha256, entry));
    return [...stored, ...unmoved].toSorted((a, b) => a.usedAt - b.usedAt);
  }

  async sweep(olderThan: number, keep: (sha256: string) => boolean): Promise<readonly BlobInfo[]> {
    const { bucket, previous, holdsLease } = this.#deps;
    if (!this.#isListed) await this.#listBucket();
    const deleted = [...(await previous.sweep(olderThan, keep))];
    for (const sha256 of [...this.#index.keys()].filter((each) => !keep(each))) {
      await this.#inOrder(sha256, async () => {
        const entry = this.#index.get(sha256);
        if (entry === undefined || entry.usedAt >= olderThan) return;
        if (this.#isStopped || !holdsLease())
          throw new MusterError('UNAVAILABLE', 'this controller is not the leader');
        await bucket.delete(`used/${sha256}`);
        await bucket.delete(`files/${sha256}`);
        this.#index.delete(sha256);
        this.#bytes -= entry.sizeBytes;
        deleted.push(infoOf(sha256, entry));
      });
    }
    return deleted;
  }

  /** Falls back to the previous store if the bucket lacks the file or fails. */
  async #find<Found>(
    sha256: string,
    inBucket: () => Promise<Found | undefined>,
    inPrevious: () => Promise<Found | undefined>,
  ): Promise<Found | undefined> {
    // This rejects a malformed hash before it becomes part of an object's name.
    this.#staging.pathOf(sha256);
    let failure: MusterError | undefined;
    const stored = await inBucket().catch(
      (error: unknown) => void (failure = toMusterError(error)),
    );
    const found = stored ?? (await inPrevious());
    if (found !== undefined) return found;
    if (failure) throw failure;
    // The file may have been moved between the two lookups.
    return this.#index.has(sha256) ? await inBucket() : undefined;
  }

  async #lookUp(sha256: string) {
    const { bucket } = this.#deps;
    const object = await bucket.stat(`files/${sha256}`);
    // Check the bucket, so that a missing bucket is not reported as a missing file.
    if (object === undefined && !this.#isListed) await bucket.check();
    return object;
  }

  /** Records a use of the file. Resolves with undefined if the bucket lacks it. */
  async #use(sha256: string): Promise<Entry | undefined> {
    const { bucket, clock } = this.#deps;
    const object = await this.#lookUp(sha256);
    if (object === undefined) return undefined;
    const entry = this.#remember(sha256, object.sizeBytes, object.writtenAt);
    entry.usedAt = clock.wallNow();
    if (entry.usedAt - entry.recordedAt < useIntervalMs) return entry;
    await bucket.writeEmpty(`used/${sha256}`);
    entry.recordedAt = entry.usedAt;
    return entry;
  }

  /** Resolves with false if the bucket already had the file. */
  #upload(sha256: string, path: string, sizeBytes: number): Promise<boolean> {
    const { bucket, clock } = this.#deps;
    return this.#inOrder(sha256, async () => {
      if ((await this.#use(sha256))?.sizeBytes === sizeBytes) return false;
      await bucket.upload(`files/${sha256}`, path);
      this.#remember(sha256, sizeBytes, clock.wallNow()).usedAt = clock.wallNow();
      return true;
    });
  }

  #remember(sha256: string, sizeBytes: number, usedAt: number): Entry {
    const known = this.#index.get(sha256);
    if (known?.sizeBytes === sizeBytes) return known;
    const entry = { sizeBytes, usedAt, recordedAt: usedAt };
    this.#index.set(sha256, entry);
    this.#bytes += sizeBytes - (known?.sizeBytes ?? 0);
    return entry;
  }

  /** Adds the objects that other leaders stored. For known objects, the index has the exact times. */
  async #listBucket(): Promise<void> {
    const { bucket } = this.#deps;
    const uses = await bucket.list('used/');
    for (const [sha256, { sizeBytes, writtenAt }] of await bucket.list('files/')) {
      if (/^[0-9a-f]{64}$/.test(sha256))
        this.#remember(sha256, sizeBytes, Math.max(writtenAt, uses.get(sha256)?.writtenAt ?? 0));
    }
    this.#isListed = true;
  }

  #inOrder<Result>(sha256: string, operation: () => Promise<Result>): Promise<Result> {
    const result = (this.#operations.get(sha256) ?? Promise.resolve()).then(operation);
    const done: Promise<unknown> = succeeds(result).then(
      () => this.#operations.get(sha256) === done && this.#operations.delete(sha256),
    );
    this.#operations.set(sha256, done);
    return result;
  }

  /** Moves one batch. Resolves with the delay before the next one. */
  async #moveLocalFiles(): Promise<number> {
    const { previous, log } = this.#deps;
    if (!this.#isListed) await this.#listBucket();
    const moved = new Set<string>();
    for (const { sha256 } of await previous.list()) {
      if (this.#isStopped || moved.size === moveBatchSize) break;
      const file = await this.#local.get(sha256);
      if (file === undefined) continue;
      if (
        await succeeds(finished(verifiedStream(file.stream, sha256, 'on this controller').resume()))
      ) {
        await this.#upload(sha256, this.#local.pathOf(sha256), file.sizeBytes);
        moved.add(sha256);
      } else log.warn('a corrupt or unreadable task file was not moved to S3', { sha256 });
    }
    if (this.#isStopped || moved.size === 0) return moveCheckMs;
    await previous.sweep(Number.POSITIVE_INFINITY, (sha256) => !moved.has(sha256));
    log.info('moved task files to S3', { files: moved.size });
    return 0;
  }
}

function infoOf(sha256: string, { sizeBytes, usedAt }: Entry): BlobInfo {
  return { sha256, diskBytes: sizeBytes, usedAt };
}
