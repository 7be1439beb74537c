/**
 * Sends the items of a batch in pages, while the earlier ones run. A page is sent when its files are stored.
 * The controller counts the items that it has, so any process with the list can continue from there.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../../client/muster-client.ts';
import type { JobArrayView } from '../../../core/tasks/arrays/api.ts';
import { aheadBytesOf } from '../../../core/tasks/arrays/model/awaited-items.ts';
import { type MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Cli } from '../../cli.ts';
import { type BatchPlan, extendPlan } from '../reuse/batch-plan.ts';
import type { DueItem, DueItems } from './due-items.ts';
import { retryPauseMs, uploadPage } from './upload-page.ts';

/** The files in one page. The first page is the smallest, so that the first item starts at once. */
export const pageFileBytes = { min: 1 << 20, max: 64 << 20 } as const;
export const pageListedBytesMax = 512 << 10;
/** A page should take this long, so that items start soon after their files arrive, on any link. */
const pageMs = 500;
const growthMax = 4;
/** The pause between requests for room doubles from `min` to `max`. */
const roomPauseMs = { min: 50, max: 1000 } as const;
/** With no item left to end, the controller gets this long to delete files before the upload is tried. */
const evictionMs = 6000;
/** How often an upload is tried if the store is full and nothing runs. */
const triesMax = 15;

interface StreamOptions {
  readonly plan: BatchPlan | undefined;
  /** No results are fetched, so waiting for room would not help. */
  readonly isDetached: boolean;
}

export class ItemStream {
  /** Set when the upload has stopped because of an error. */
  failure: MusterError | undefined;
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #list: DueItems;
  readonly #options: StreamOptions;
  #array: JobArrayView;
  #pageBytes: number = pageFileBytes.min;
  /** The files of the items before `position`, and the part of the next page that has been uploaded. */
  readonly #sent = { position: 0, bytes: 0, partBytes: 0 };
  #waitsForEviction = true;
  /** The latest free space in the store, and the most that it has had for this batch. */
  readonly #room = { freeBytes: 0, mostBytes: 0 };
  #adding: Promise<unknown> = Promise.resolve();

  constructor(
    cli: Cli,
    client: MusterClient,
    array: JobArrayView,
    list: DueItems,
    options: StreamOptions,
  ) {
    this.#cli = cli;
    this.#client = client;
    this.#array = array;
    this.#list = list;
    this.#options = options;
    this.#update(array);
  }

  /** The number of items that the controller does not have. */
  get awaitedCount(): number {
    return this.#array.awaited_items?.count ?? 0;
  }

  get totalBytes(): number {
    return this.#list.header.fileBytes;
  }

  get sentBytes(): number {
    return Math.min(this.totalBytes, this.#sent.bytes + this.#sent.partBytes);
  }

  /** Resolves when the plan has the inputs of every item that can have a result by now. */
  async untilPlanned(): Promise<void> {
    await this.#adding.catch(() => {});
  }

  /** Resolves when all items are sent, the job array has ended, or `failure` is set. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    try {
      for (let tries = 0; this.awaitedCount > 0 && this.#array.ended_at === null;) {
        const page = await this.#nextPage(tries > 0, signal);
        const error = page && (await this.#send(page, tries).then(() => undefined, toMusterError));
        if (error === undefined) {
          tries = 0;
          continue;
        }
        tries = this.#isBusy ? 1 : tries + 1;
        if (error.code !== 'STORAGE_FULL' || tries >= triesMax) throw error;
        this.#pageBytes = 0;
        await delay(retryPauseMs, undefined, { signal });
      }
      if (this.awaitedCount === 0) await this.#list.forget(this.#cli, this.#array);
    } catch (error) {
      this.failure = toMusterError(error);
    }
  }

  /** Whether items that have been sent will still end, and so make room. */
  get #isBusy(): boolean {
    const { done, failed, cancelled, is_paused: isPaused } = this.#array;
    const isStuck = isPaused && this.#options.isDetached;
    return done + failed + cancelled < this.#sent.position && !isStuck;
  }

  /** Waits for room. Resolves with undefined if no more items are wanted. */
  async #nextPage(isRetry: boolean, signal: AbortSignal): Promise<readonly DueItem[] | undefined> {
    const { isDetached } = this.#options;
    let idleMs = 0;
    for (
      let pauseMs: number = roomPauseMs.min;
      ;
      pauseMs = Math.min(2 * pauseMs, roomPauseMs.max)
    ) {
      signal.throwIfAborted();
      const [next] = this.#list.from(this.#sent.position);
      const neededBytes = next?.fileBytes ?? 0;
      const wantedBytes = isDetached && !isRetry ? 0 : Math.max(neededBytes, this.#pageBytes);
      const request = { id: this.#array.id, wanted_bytes: wantedBytes };
      const room = await this.#client.outlastOutage(() =>
        this.#client.request('POST /arrays/room', request),
      );
      this.#update(room.array ?? this.#array);
      this.#room.freeBytes = room.free_bytes;
      this.#room.mostBytes = Math.max(this.#room.mostBytes, room.free_bytes + room.held_bytes);
      if (this.awaitedCount === 0 || this.#array.ended_at !== null) return undefined;
      const aheadBytes = isDetached ? Number.POSITIVE_INFINITY : aheadBytesOf(room);
      // Several pages should fit, because only a whole page makes room again.
      const pageBytes = Math.min(this.#pageBytes, aheadBytes / 2);
      const fits = neededBytes <= aheadBytes;
      if (fits || idleMs >= evictionMs) this.#waitsForEviction = fits;
      // The file may be stored already, or fit without leaving room for others.
      if (fits || !(this.#isBusy || this.#waitsForEviction))
        return this.#list.page(this.#sent.position, pageBytes, pageListedBytesMax);
      idleMs = this.#isBusy ? 0 : idleMs + pauseMs;
      await delay(pauseMs, undefined, { signal });
    }
  }

  /** @param tries How often the page has been rejected while nothing ran. */
  async #send(page: readonly DueItem[], tries: number): Promise<void> {
    const { plan } = this.#options;
    const { freeBytes, mostBytes } = this.#room;
    // The download of results frees only the space that the batch has had before.
    const isFinal = tries + 1 >= triesMax || (tries > 0 && (page[0]?.fileBytes ?? 0) > mostBytes);
    const startMs = performance.now();
    this.#sent.partBytes = 0;
    const { items, inputs } = await uploadPage(this.#cli, this.#list, page, {
      isRecorded: plan !== undefined,
      finalFreeBytes: isFinal && !this.#isBusy ? freeBytes : undefined,
      onBytes: (count) => (this.#sent.partBytes += count),
    });
    const request = { id: this.#array.id, offset: this.#sent.position, items };
    const add = async () => {
      const { array, is_stored: isStored } = await this.#client.outlastOutage(() =>
        this.#client.request('POST /arrays/:id/items', request),
      );
      // Otherwise another process has sent these items, perhaps with other content.
      if (isStored && plan) await extendPlan(this.#cli, array, plan, inputs);
      this.#update(array);
    };
    await (this.#adding = add());
    const bytes = page.reduce((sum, item) => sum + item.fileBytes, 0);
    const fitting = bytes * Math.min(growthMax, pageMs / (performance.now() - startMs));
    this.#pageBytes = Math.max(pageFileBytes.min, Math.min(Math.floor(fitting), pageFileBytes.max));
  }

  #update(array: JobArrayView): void {
    this.#array = array;
    const sent = this.#sent;
    const addedCount = array.count - this.awaitedCount - sent.position;
    if (addedCount <= 0) return;
    for (const item of this.#list.from(sent.position).take(addedCount))
      sent.bytes += item.fileBytes;
    sent.position += addedCount;
    sent.partBytes = 0;
  }
}
