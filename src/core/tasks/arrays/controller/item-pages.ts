/**
 * Stores the items of streamed job arrays, in the pages in which they have arrived. Only the size of each
 * page, and the pages that were used last, stay in memory.
 */
import { MusterError } from '../../../../lib/errors.ts';
import type { Step } from '../../../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../../../platform/store/ports.ts';
import { cachedPagesBytesMax, pageBytesMin } from '../limits.ts';
import type { ArrayItem } from '../model/template.ts';

/** Both collections have keys such as `g12/2000`, with the position of the page's first item. */
const headers = 'array-pages';
const bodies = 'array-items';
const deletionsPerCommit = 100;

/** The items from position `start` up to, but not including, `end`. */
export interface ItemPage {
  readonly arrayId: string;
  readonly start: number;
  readonly end: number;
  /** The size as JSON, and at least `pageBytesMin`. */
  readonly bytes: number;
}

type Items = readonly ArrayItem[];

const keyOf = ({ arrayId, start }: ItemPage) => `${arrayId}/${start}`;

export function pageOf(arrayId: string, start: number, items: Items): ItemPage {
  const bytes = Math.max(pageBytesMin, JSON.stringify(items).length);
  return { arrayId, start, end: start + items.length, bytes };
}

export class ItemPages {
  readonly #store: Store;
  readonly #onLoaded: (arrayId: string) => void;
  readonly #arrays = new Map<string, { readonly pages: ItemPage[]; bytes: number }>();
  /** Least recently used first. */
  readonly #cache = new Map<ItemPage, Items>();
  #cachedBytes = 0;
  readonly #loads = new Map<ItemPage, Promise<Items>>();

  /** @param onLoaded Called when a page that `cachedItem` has missed is in memory. */
  constructor(store: Store, onLoaded: (arrayId: string) => void) {
    this.#store = store;
    this.#onLoaded = onLoaded;
  }

  async start(): Promise<void> {
    // Only this class writes the collection.
    const pages = (await this.#store.documents(headers)).map(({ body }) => body as ItemPage);
    for (const page of pages.toSorted((a, b) => a.start - b.start)) this.#register(page);
  }

  get arrayIds(): readonly string[] {
    return [...this.#arrays.keys()];
  }

  /** In the order of their positions. */
  pagesOf(arrayId: string): readonly ItemPage[] {
    return this.#arrays.get(arrayId)?.pages ?? [];
  }

  bytesOf(arrayId: string): number {
    return this.#arrays.get(arrayId)?.bytes ?? 0;
  }

  /** The number of items that are stored. */
  countOf(arrayId: string): number {
    return this.pagesOf(arrayId).at(-1)?.end ?? 0;
  }

  pageAt(arrayId: string, position: number): ItemPage | undefined {
    const pages = this.pagesOf(arrayId);
    let low = 0;
    for (let high = pages.length; low < high;) {
      const middle = (low + high) >> 1;
      if ((pages[middle]?.end ?? 0) <= position) low = middle + 1;
      else high = middle;
    }
    return pages[low];
  }

  /** Returns the steps that store the next page. Commit them before asking for those of another page. */
  stepsToAdd(page: ItemPage, items: Items): readonly Step[] {
    const apply = () => {
      const own = this.#register(page);
      this.#remember(page, items);
      return () => {
        own.pages.pop();
        own.bytes -= page.bytes;
      };
    };
    const header = { kind: 'document.put', collection: headers, id: keyOf(page) } as const;
    return [
      { write: writeOf(page, items), apply: () => () => {} },
      { write: { ...header, body: page }, apply },
    ];
  }

  /** Replaces the items of a page with as many others of about the same size. */
  async rewrite(page: ItemPage, items: Items): Promise<void> {
    await this.#store.commit([writeOf(page, items)]);
    this.#remember(page, items);
  }

  /** Returns undefined if the item has not arrived, or if it must be read first, which this starts. */
  cachedItem(arrayId: string, position: number): ArrayItem | undefined {
    const page = this.pageAt(arrayId, position);
    if (page === undefined) return undefined;
    const items = this.#cache.get(page);
    // After a failure, the next change in the job array starts another read.
    if (items === undefined)
      this.read(page).then(
        () => this.#onLoaded(arrayId),
        () => {},
      );
    return items?.[position - page.start];
  }

  async read(page: ItemPage): Promise<Items> {
    const cached = this.#cache.get(page);
    if (cached) return this.#remember(page, cached);
    const load = this.#loads.get(page) ?? this.#load(page).finally(() => this.#loads.delete(page));
    this.#loads.set(page, load);
    return await load;
  }

  async #load(page: ItemPage): Promise<Items> {
    // Only this class writes the collection.
    const stored = (await this.#store.document(bodies, keyOf(page))) as Items | undefined;
    if (stored === undefined)
      throw new MusterError(
        'NOT_FOUND',
        `the items of job array ${page.arrayId} have been deleted`,
      );
    // `rewrite` may have stored newer items meanwhile.
    return this.#remember(page, this.#cache.get(page) ?? stored);
  }

  /** Deletes the pages of a job array that no longer exists. `start` finds those that a failure leaves. */
  async delete(arrayId: string): Promise<void> {
    const keys = this.pagesOf(arrayId).map(keyOf);
    this.#arrays.delete(arrayId);
    while (keys.length > 0)
      await this.#store.commit(
        keys.splice(-deletionsPerCommit).flatMap((id): Write[] => [
          { kind: 'document.delete', collection: bodies, id },
          { kind: 'document.delete', collection: headers, id },
        ]),
      );
  }

  #register(page: ItemPage) {
    const own = this.#arrays.get(page.arrayId) ?? { pages: [], bytes: 0 };
    this.#arrays.set(page.arrayId, own);
    own.pages.push(page);
    own.bytes += page.bytes;
    return own;
  }

  #remember(page: ItemPage, items: Items): Items {
    if (!this.#cache.delete(page)) this.#cachedBytes += page.bytes;
    for (const oldest of this.#cache.keys()) {
      if (this.#cachedBytes <= cachedPagesBytesMax) break;
      this.#cache.delete(oldest);
      this.#cachedBytes -= oldest.bytes;
    }
    this.#cache.set(page, items);
    return items;
  }
}

function writeOf(page: ItemPage, body: Items): Write {
  return { kind: 'document.put', collection: bodies, id: keyOf(page), body };
}
