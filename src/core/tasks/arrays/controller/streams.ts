/**
 * Keeps the items of streamed job arrays, and decides how long their input files stay in the store.
 *
 * A page holds its files from its arrival until all of its items have ended. A page with a failed item holds
 * them until the job array ends, unless further items need the space.
 */
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { blobsOf } from '../../../../domain/tasks/storage-spec.ts';
import type { Owned } from '../../../../lib/principals.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import { type ArrayRecord, type ArrayTurn, indexOf, positionOfIndex } from '../model/array.ts';
import type { ArrayItem } from '../model/template.ts';
import { HeldFiles } from './held-files.ts';
import { type ItemPage, ItemPages } from './item-pages.ts';

/** The controller's file store, as the uploads of a streamed job array see it. */
export interface InputStorage {
  /** How many more bytes fit on the disk and in the quota of the work's owner. */
  freeBytesFor(work: Owned): number;
  /** Reports that the owner has submitted work with these uploads. */
  onSubmitted(owner: string, hashes: ReadonlySet<string>): void;
  /** Reports that the items with these inputs have ended, so the files no longer count in the quota. */
  onSpent(owner: string, hashes: readonly string[]): void;
  /** Deletes spent inputs and fetched outputs soon, as far as that helps the work. */
  makeRoom(work: Owned): void;
}

interface StreamsDeps {
  readonly store: Store;
  readonly storage: Pick<InputStorage, 'onSpent'> | undefined;
  find(id: string): ArrayRecord | undefined;
  turnOf(array: ArrayRecord): ArrayTurn;
  /** Called when items are ready to become tasks. */
  onReady(this: void, id: string): void;
}

export class ArrayStreams {
  readonly pages: ItemPages;
  readonly #deps: StreamsDeps;
  readonly #held = new Map<string, HeldFiles>();

  constructor(deps: StreamsDeps) {
    this.#deps = deps;
    this.pages = new ItemPages(deps.store, deps.onReady);
  }

  /** Call this after the job arrays have been loaded. */
  async start(): Promise<void> {
    await this.pages.start();
    for (const id of this.pages.arrayIds) {
      const array = this.#deps.find(id);
      if (array) await this.holdUnfinished(array);
    }
    this.deleteOrphans();
  }

  /** Deletes the pages of evicted job arrays in the background. A restart repeats a failed deletion. */
  deleteOrphans(): void {
    for (const id of this.pages.arrayIds)
      if (this.#deps.find(id) === undefined) this.pages.delete(id).catch(() => {});
  }

  /** The number of elements whose items the controller has. */
  receivedCountOf({ id, isStreamed, count }: ArrayRecord): number {
    return isStreamed ? this.pages.countOf(id) : count;
  }

  /** Resolves with the items at these positions, by position. Ascending positions read each page once. */
  async itemsAt(
    array: ArrayRecord,
    positions: Iterable<number>,
  ): Promise<ReadonlyMap<number, ArrayItem>> {
    const found = new Map<number, ArrayItem>();
    for (const position of positions) {
      const page = array.isStreamed ? this.pages.pageAt(array.id, position) : undefined;
      const items = page ? await this.pages.read(page) : array.items;
      const item = items?.[position - (page?.start ?? 0)];
      if (item) found.set(position, item);
    }
    return found;
  }

  /** Replaces the items at some positions. */
  async replace({ id }: ArrayRecord, changed: ReadonlyMap<number, ArrayItem>): Promise<void> {
    for (const page of new Set(changed.keys().map((at) => this.pages.pageAt(id, at)))) {
      if (page === undefined) continue;
      const items = await this.pages.read(page);
      await this.pages.rewrite(
        page,
        items.map((item, at) => changed.get(page.start + at) ?? item),
      );
    }
  }

  hold(page: ItemPage, items: readonly ArrayItem[]): void {
    const held = this.#held.get(page.arrayId) ?? new HeldFiles();
    this.#held.set(page.arrayId, held);
    held.hold(page, items);
  }

  /** Holds the files of the elements that may still run. Call this after storing a retry. */
  async holdUnfinished(array: ArrayRecord): Promise<void> {
    const turn = this.#deps.turnOf(array);
    const { endedAt, repeats, next } = turn.progress;
    if (!array.isStreamed || (endedAt !== null && repeats === array.repeats)) return;
    const { indexes: lost = [] } = array.lost ?? {};
    const repeated = new Set(
      lost.map((index) => this.pages.pageAt(array.id, positionOfIndex(array, index))),
    );
    // An element with a live task looks completed here, but the queue protects its files.
    const isCompleted = ({ start, end }: ItemPage) =>
      end <= next &&
      Array.from({ length: end - start }).every(
        (_, at) => turn.resultOf(indexOf(array, start + at)) === 'completed',
      );
    for (const page of this.pages.pagesOf(array.id))
      if (repeated.has(page) || !isCompleted(page)) this.hold(page, await this.pages.read(page));
  }

  heldBytesOf(id: string): number {
    return this.#held.get(id)?.bytes ?? 0;
  }

  isNeeded(sha256: string): boolean {
    return this.#held.values().some((held) => held.has(sha256));
  }

  neededFiles(): readonly string[] {
    return [...this.#held.values()].flatMap(({ hashes }) => [...hashes]);
  }

  /** Releases the pages that have ended, in every job array. */
  releaseAll(tasks: DispatcherView): void {
    for (const id of this.#held.keys()) {
      const array = this.#deps.find(id);
      if (array) this.release(array, tasks);
      else this.#held.delete(id);
    }
  }

  /** @param isSpaceWanted Also releases the pages with failed items. A retry uploads their files again. */
  release(array: ArrayRecord, tasks: DispatcherView, isSpaceWanted = false): void {
    const turn = this.#deps.turnOf(array);
    const { next, endedAt, repeats } = turn.progress;
    const held = this.#held.get(array.id);
    if (held === undefined || repeats !== array.repeats) return;
    const live = new Set(tasks.tasksInGroup(array.id).map(({ record }) => record.group?.index));
    const resultAt = (position: number) => {
      const index = indexOf(array, position);
      return live.has(index) ? 'unknown' : turn.resultOf(index);
    };
    const spent = held.release(next, resultAt, endedAt === null && !isSpaceWanted);
    this.#deps.storage?.onSpent(array.owner, spent);
    if (endedAt !== null) this.#held.delete(array.id);
  }

  /** Returns the hashes of a task's own inputs, if it is an item of a streamed job array. */
  itemFilesOf({ group, spec }: TaskRecord): readonly string[] {
    const array = group?.kind === 'array' ? this.#deps.find(group.id) : undefined;
    if (!array?.isStreamed) return [];
    const common = new Set(blobsOf(array.spec).map(({ sha256 }) => sha256));
    return blobsOf(spec).flatMap(({ sha256 }) => (common.has(sha256) ? [] : sha256));
  }
}
