import type { Readable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { formatSize } from '../../lib/size.ts';
import type { BlobStored, Blobs } from '../ports/blobs.ts';

/** A small file takes a block of the disk all the same. */
const blockBytes = 4096;
/** Received between two looks at what is free. */
const uncheckedBytesMax = 1 << 20;

export interface UploadsDeps {
  readonly blobs: Blobs;
  readonly clock: Clock;
  /** What one account may take; null: as much as it leaves free. */
  readonly accountBytesMax: number | null;
  /** Hashes of the files that waiting and running tasks need. */
  neededFiles(): ReadonlySet<string>;
}

/** Who sends something. */
export interface Sender {
  /** As the owner of a task is written. */
  readonly account: string;
  /** An admin may fill the disk. */
  readonly isBounded: boolean;
}

interface Share {
  readonly account: string;
  bytes: number;
  /** Bytes since the last look at the disk. */
  uncheckedBytes: number;
  /** Monotonic ms. */
  usedMs: number;
}

/** How often an account has asked for a file, or sent it, without submitting a task with it. */
interface Awaited {
  count: number;
  /** Monotonic ms. */
  readonly askedMs: number;
}

/**
 * Who has sent the files that cannot be deleted yet, so that one account cannot fill the disk, and which of
 * them wait for their task. All of it is soft: a restart forgets it.
 */
export class Uploads {
  readonly #deps: UploadsDeps;
  /** By the hash of the file, or by what else is kept; the one that was used longest ago first. */
  readonly #shares = new Map<string, Share>();
  readonly #accountBytes = new Map<string, number>();
  /** By hash, then by account. */
  readonly #awaited = new Map<string, Map<string, Awaited>>();
  #comingCount = 0;

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  get isDiskLow(): boolean {
    return this.#deps.blobs.isDiskLow;
  }

  /** What an account that has sent nothing yet may take. */
  get accountBytesMax(): number {
    return this.#deps.accountBytesMax ?? Math.floor(this.#deps.blobs.usage.freeBytes / 2);
  }

  /** Size in bytes; undefined: it is not here. It stays for a while. */
  async stat(sha256: string): Promise<number | undefined> {
    const share = this.#shares.get(sha256);
    if (share !== undefined) this.#use(sha256, share);
    return await this.#deps.blobs.stat(sha256);
  }

  /** See `Blobs.put`; also rejects with STORAGE_FULL when the sender has taken too much. */
  async store(sender: Sender, sha256: string, content: Readable): Promise<BlobStored> {
    this.#comingCount += 1;
    const coming = `coming ${this.#comingCount}`;
    try {
      this.take(sender, coming, blockBytes);
      const stored = await this.#deps.blobs.put(sha256, content, limits.blobBytesMax, (bytes) =>
        this.take(sender, coming, bytes),
      );
      const share = this.#shares.get(coming);
      if (stored.created && share !== undefined) {
        this.release([sha256, coming]);
        this.#hold(sha256, share);
      }
      return stored;
    } finally {
      this.release([coming]);
    }
  }

  /** It is about to submit a task with this file, which until then is not deleted with another task. */
  expect(account: string, sha256: string): void {
    const awaited = this.#awaited.get(sha256) ?? new Map<string, Awaited>();
    const count = (awaited.get(account)?.count ?? 0) + 1;
    awaited.set(account, { count, askedMs: this.#deps.clock.now() });
    this.#awaited.delete(sha256);
    this.#awaited.set(sha256, awaited);
    const [oldest = sha256] = this.#awaited.keys();
    if (this.#awaited.size > limits.uploadsCountedMax) this.#awaited.delete(oldest);
  }

  /** It has submitted a task with these files. */
  submitted(account: string, files: ReadonlySet<string>): void {
    for (const sha256 of files) {
      const awaited = this.#awaited.get(sha256);
      const own = awaited?.get(account);
      if (own === undefined) continue;
      own.count -= 1;
      if (own.count === 0) awaited?.delete(account);
      if (awaited?.size === 0) this.#awaited.delete(sha256);
    }
  }

  /** Is somebody about to submit a task with this file? */
  isAwaited(sha256: string): boolean {
    const since = this.#deps.clock.now() - limits.filesSettleMs;
    return [...(this.#awaited.get(sha256)?.values() ?? [])].some(({ askedMs }) => askedMs > since);
  }

  /** The sender has written so many more bytes of it. Throws STORAGE_FULL. */
  take({ account, isBounded }: Sender, name: string, bytes: number): void {
    if (!isBounded) return;
    const share = this.#shares.get(name) ?? {
      account,
      bytes: 0,
      usedMs: 0,
      uncheckedBytes: uncheckedBytesMax,
    };
    this.release([name]);
    share.bytes += bytes;
    share.uncheckedBytes += bytes;
    this.#hold(name, share);
    if (share.uncheckedBytes < uncheckedBytesMax) return;
    share.uncheckedBytes = 0;
    this.#check(account);
  }

  /** They are gone from the disk. */
  release(names: Iterable<string>): void {
    for (const name of names) {
      const share = this.#shares.get(name);
      if (share === undefined) continue;
      this.#shares.delete(name);
      const left = (this.#accountBytes.get(share.account) ?? 0) - share.bytes;
      if (left > 0) this.#accountBytes.set(share.account, left);
      else this.#accountBytes.delete(share.account);
    }
  }

  #hold(name: string, share: Share): void {
    share.usedMs = this.#deps.clock.now();
    this.#shares.set(name, share);
    const before = this.#accountBytes.get(share.account) ?? 0;
    this.#accountBytes.set(share.account, before + share.bytes);
    const [oldest = name] = this.#shares.keys();
    if (this.#shares.size > limits.uploadsCountedMax) this.release([oldest]);
  }

  #use(name: string, share: Share): void {
    this.release([name]);
    this.#hold(name, share);
  }

  #check(account: string): void {
    if (this.#excess(account) === null) return;
    this.#forgetSettled();
    const excess = this.#excess(account);
    if (excess === null) return;
    throw new MusterError('STORAGE_FULL', 'your files take too much of the controller’s disk', {
      details: `${excess}; they count while a task needs them, and for half an hour after`,
      suggestion: 'wait, or have an admin raise files.account_max in its muster.toml',
    });
  }

  /** What it has taken, when that is too much. */
  #excess(account: string): string | null {
    const { blobs, accountBytesMax } = this.#deps;
    const taken = this.#accountBytes.get(account) ?? 0;
    const bytesMax = accountBytesMax ?? blobs.usage.freeBytes;
    if (taken <= bytesMax) return null;
    const bound = accountBytesMax === null ? 'more than is left for others' : 'the most is';
    return `${formatSize(taken)}, ${bound}: ${formatSize(bytesMax)}`;
  }

  /** What nobody needs and has used for a while goes when there is no room: it counts no more. */
  #forgetSettled(): void {
    const settledMs = this.#deps.clock.now() - limits.filesSettleMs;
    let needed: ReadonlySet<string> | undefined;
    for (const [name, share] of this.#shares) {
      if (share.usedMs > settledMs) return;
      needed ??= this.#deps.neededFiles();
      // What is no stored file yet is released by who takes it.
      const isFile = /^[0-9a-f]{64}$/.test(name);
      if (!isFile || needed.has(name)) this.#use(name, share);
      else this.release([name]);
    }
  }
}
