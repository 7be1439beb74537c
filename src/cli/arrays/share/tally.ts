/** Counts the results of a batch over all of its job arrays, and lists the files that they write. */
import { posix } from 'node:path';
import type { Delivered } from '../../../client/delivery/delivery.ts';
import type { JobArrayResultView } from '../../../core/tasks/arrays/api.ts';
import { textOfPath } from '../../../lib/byte-names.ts';
import type { DownloadObserver } from '../array-download.ts';
import type { OwnResults } from './own-results.ts';

type Words = readonly string[];

/** An item is known by its values, because its index changes when files are added. */
const keyOf = (values: Words) => values.join('\0');

export class Tally implements DownloadObserver {
  /** `completed` means that the results were saved. A later outcome replaces an earlier one. */
  readonly #outcomes = new Map<string, 'completed' | 'failed'>();
  readonly #own: Pick<OwnResults, 'add' | 'addContents'>;
  readonly #contents: Delivered['files'] = [];
  cpuMs = 0;

  constructor(own: Pick<OwnResults, 'add' | 'addContents'>) {
    this.#own = own;
  }

  get isEmpty(): boolean {
    return this.#outcomes.size === 0;
  }

  outcomeOf(values: Words): 'completed' | 'failed' | undefined {
    return this.#outcomes.get(keyOf(values));
  }

  fail(values: Words): void {
    this.#outcomes.set(keyOf(values), 'failed');
  }

  /** Lists the content of the results that have arrived since the last call. Each call costs a flush. */
  saveContents(): void {
    this.#own.addContents(this.#contents.splice(0));
  }

  expect(results: readonly JobArrayResultView[]): void {
    this.saveContents();
    this.#own.add(
      results.flatMap((result) =>
        newPaths(
          result,
          result.task.outputs.filter((file) => !file.packed_files),
        ),
      ),
    );
  }

  add(result: JobArrayResultView, saved: Delivered | undefined): void {
    const { task, values = [] } = result;
    const paths = newPaths(result, saved?.files ?? []);
    // Files that clash are moved to the directory of the job array, also those of earlier items.
    const clashes = `${task.array}/`;
    // A result with the name of its item may be a copy of it, and must not hide that item.
    const names = values.map((value) => textOfPath(posix.basename(value)));
    const distinct = (saved?.files ?? []).filter(
      ({ path }) => !names.includes(posix.basename(path)),
    );
    this.#own.add(paths.map((path) => (path.startsWith(clashes) ? clashes : path)));
    this.#contents.push(...distinct);
    this.cpuMs += task.usage?.cpu_ms ?? 0;
    const isWhole =
      saved?.withheld.every(({ isFailure }) => !isFailure) &&
      task.changed_files?.problem === undefined;
    if (task.state === 'completed' && isWhole) this.#outcomes.set(keyOf(values), 'completed');
    else if (task.state !== 'completed' && task.state !== 'cancelled') this.fail(values);
  }
}

/** A file that its item edits in place remains an item. */
function newPaths({ values = [] }: JobArrayResultView, files: readonly { path: string }[]): Words {
  const inputs = values.map((value) => textOfPath(posix.normalize(value)));
  return files.map(({ path }) => path).filter((path) => !inputs.includes(path));
}
