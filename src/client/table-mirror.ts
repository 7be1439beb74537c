/** Maintains the client's copy of a live table from a snapshot and incremental updates. */
import type { TableSnapshot, TableUpdate } from '../platform/http/model/live-table.ts';

/**
 * The client's copy of a live table. Changed rows become new objects and unchanged rows keep their
 * identity, so that a UI can detect changes by reference.
 */
export class TableMirror<Row extends object> {
  readonly #columns: readonly string[];
  readonly #rows: (Row | null)[];

  constructor({ columns, rows }: TableSnapshot) {
    this.#columns = columns;
    this.#rows = rows.map((values) => values && this.#rowOf(values));
  }

  /** The rows, ordered by row number. */
  get rows(): readonly Row[] {
    return this.#rows.filter((row) => row !== null);
  }

  apply({ removed = [], added = [], changed = {} }: TableUpdate): void {
    for (const number of removed) this.#rows[number] = null;
    for (const [number, values] of added) this.#rows[number] = this.#rowOf(values);
    const changes = new Map<number, Record<string, unknown>>();
    for (const [column, { rows = this.#numbers(), values }] of Object.entries(changed)) {
      rows.forEach((number, index) => {
        if (Object.is(this.#valueOf(number, column), values[index])) return;
        const change = changes.get(number) ?? {};
        change[column] = values[index];
        changes.set(number, change);
      });
    }
    for (const [number, change] of changes) {
      const row = this.#rows[number];
      if (row) this.#rows[number] = { ...row, ...change };
    }
  }

  #numbers(): number[] {
    return this.#rows.flatMap((row, number) => (row === null ? [] : [number]));
  }

  #valueOf(number: number, column: string): unknown {
    const row = this.#rows[number];
    // The server sends only columns that belong to `Row`.
    return row?.[column as keyof Row];
  }

  #rowOf(values: readonly unknown[]): Row {
    // The server's rows match `Row`.
    return Object.fromEntries(this.#columns.map((column, index) => [column, values[index]])) as Row;
  }
}
