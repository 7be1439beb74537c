/** Tracks the input files that the pages of one streamed job array keep in the store. */
import { blobsOf } from '../../../../domain/tasks/storage-spec.ts';
import type { ElementResult } from '../model/array.ts';
import type { ArrayItem } from '../model/template.ts';
import type { ItemPage } from './item-pages.ts';

interface Hold {
  /** Each file once. Two lists need less memory than a list of objects. */
  readonly hashes: readonly string[];
  readonly sizes: readonly number[];
  hasFailures: boolean;
}

export class HeldFiles {
  readonly #holds = new Map<ItemPage, Hold>();
  /** The number of held pages that have each file. */
  readonly #counts = new Map<string, number>();
  /** The total size of the files. */
  bytes = 0;

  get hashes(): Iterable<string> {
    return this.#counts.keys();
  }

  has(sha256: string): boolean {
    return this.#counts.has(sha256);
  }

  /** Replaces an earlier hold of the same page. */
  hold(page: ItemPage, items: readonly ArrayItem[]): void {
    this.#drop(page);
    const files = new Map(items.flatMap(blobsOf).map((file) => [file.sha256, file.size_bytes]));
    if (files.size === 0) return;
    const hold = { hashes: [...files.keys()], sizes: [...files.values()], hasFailures: false };
    this.#holds.set(page, hold);
    for (const [sha256, sizeBytes] of files) {
      const count = this.#counts.get(sha256) ?? 0;
      this.#counts.set(sha256, count + 1);
      if (count === 0) this.bytes += sizeBytes;
    }
  }

  /**
   * Releases the pages whose items have all ended, and returns the files that no other page has.
   * @param next The first position that has never had a task.
   * @param keepsFailed Whether a page with a failed item stays held, for a retry.
   */
  release(
    next: number,
    resultAt: (position: number) => ElementResult,
    keepsFailed: boolean,
  ): readonly string[] {
    return [...this.#holds].flatMap(([page, hold]) => {
      if (page.end > next || (hold.hasFailures && keepsFailed)) return [];
      let hasFailures = false;
      for (let position = page.start; position < page.end; position++) {
        const result = resultAt(position);
        if (result === 'unknown') return [];
        hasFailures ||= result === 'failed';
      }
      hold.hasFailures = hasFailures;
      return hasFailures && keepsFailed ? [] : this.#drop(page);
    });
  }

  #drop(page: ItemPage): readonly string[] {
    const { hashes = [], sizes = [] } = this.#holds.get(page) ?? {};
    this.#holds.delete(page);
    return hashes.filter((sha256, at) => {
      const count = (this.#counts.get(sha256) ?? 1) - 1;
      if (count > 0) this.#counts.set(sha256, count);
      else if (this.#counts.delete(sha256)) this.bytes -= sizes[at] ?? 0;
      return count === 0;
    });
  }
}
