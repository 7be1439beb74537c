/**
 * The files of a batch that are never part of its project: the items, other files of their kind, and their
 * results. Each item gets only its own, so a project stays small beside any number of photos or samples.
 */
import { posix } from 'node:path';
import { listOfPaths } from '../../client/sync/sync-directory.ts';
import type { Element } from '../../core/tasks/arrays/model/placeholders.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { type Named, withinTest } from '../tasks/snapshot/named-files.ts';
import { codeFile } from '../tasks/snapshot/runs-local-code.ts';
import type { ItemSource } from './item-files.ts';

interface Batch {
  readonly elements: readonly Element[];
  readonly isCode: boolean;
  /** The texts of the scripts that the command runs. */
  readonly scripts: readonly string[];
  /** What the command names for all items. */
  readonly named: Named;
  sourcesOf(element: Element): readonly Pick<ItemSource, 'local' | 'isDirectory'>[];
  resultsOf(element: Element): readonly string[];
  /** See `EarlierResults.itemResults`. */
  itemResults(): ReadonlySet<string> | undefined;
}

/** Files are of one kind if they have the same directory and extension. */
const kindOf = (path: string) => `${posix.dirname(path)}/*${posix.extname(path).toLowerCase()}`;

export class Collection {
  readonly #batch: Batch;
  readonly #isNamed: (path: string) => boolean;
  readonly #others = new Set<string>();
  #members: Record<'own' | 'results' | 'kinds', Set<string>> | undefined;
  #itemResults: ReadonlySet<string> | undefined;

  constructor(batch: Batch) {
    this.#batch = batch;
    this.#isNamed = withinTest(new Set(batch.named.directories));
  }

  has(path: string): boolean {
    const { own, results, kinds } = (this.#members ??= this.#findMembers());
    if (results.has(path)) return true;
    if (this.#isNamed(path)) return false;
    if (own.has(path) || (this.#itemResults ??= this.#batch.itemResults())?.has(path)) return true;
    const isOther =
      kinds.has(kindOf(path)) &&
      !this.#batch.scripts.some((it) => it.includes(posix.basename(path)));
    if (isOther) this.#others.add(path);
    return isOther;
  }

  /** Names the files that `has` has left out, although they are not items. */
  async noteOthers(cli: Cli): Promise<void> {
    if (this.#others.size === 0) return;
    const names = printable(listOfPaths([...this.#others]));
    await cli.note(
      `muster: not sending other files of the items’ kind: ${names}; add one with --input`,
    );
  }

  #findMembers() {
    const batch = this.#batch;
    const members = {
      own: new Set<string>(),
      results: new Set<string>(),
      kinds: new Set<string>(),
    };
    for (const element of batch.elements) {
      for (const path of batch.resultsOf(element)) members.results.add(path);
      // One item's code can import another's.
      if (batch.isCode) continue;
      const values = new Set(element.values.map((value) => posix.normalize(value)));
      for (const { local, isDirectory } of batch.sourcesOf(element)) {
        const path = posix.normalize(local);
        if (codeFile.test(path)) continue;
        members.own.add(path);
        if (values.has(path) && !isDirectory && posix.extname(path) !== '')
          members.kinds.add(kindOf(path));
      }
    }
    return members;
  }
}
