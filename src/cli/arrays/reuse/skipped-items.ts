/** The items of a batch that `--reuse` skips. Their output is printed as if they had run. */
import type { BatchRecord, RecordEntry } from '../../../client/delivery/batch-record.ts';
import type { Cli } from '../../cli.ts';
import { printOutput } from '../item-output.ts';

export class SkippedItems {
  /** By index, in ascending order. */
  readonly entries: ReadonlyMap<number, RecordEntry>;
  readonly #print: (index: number, entry: RecordEntry) => Promise<void>;
  /** In descending order. */
  readonly #unprinted: (readonly [number, RecordEntry])[];

  constructor(
    cli: Cli,
    record: BatchRecord,
    entries: ReadonlyMap<number, RecordEntry>,
    tagOf: (index: number) => string,
  ) {
    this.entries = entries;
    this.#unprinted = [...entries].filter(([, { stdout }]) => stdout !== undefined).reverse();
    this.#print = (index, entry) =>
      printOutput(cli.out, [record.readStdout(entry) ?? Buffer.alloc(0)], { tag: tagOf(index) });
  }

  /** Prints the output of the remaining items with a lower index. */
  async printBefore(end: number): Promise<void> {
    for (let next = this.#unprinted.at(-1); next && next[0] < end; next = this.#unprinted.at(-1)) {
      this.#unprinted.pop();
      await this.#print(...next);
    }
  }
}
