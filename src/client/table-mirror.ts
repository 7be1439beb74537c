import type { TableSnapshot, TableUpdate } from '../platform/http/model/live-table.ts';

/**
 * A followed list at the receiving end. A row whose values changed is a new object, others stay the same
 * object, so that who draws them can tell.
 */
export class TableMirror<Row extends object> {
  readonly #columns: readonly string[];
  readonly #rows: (Row | null)[];

  constructor({ columns, rows }: TableSnapshot) {
    this.#columns = columns;
    this.#rows = rows.map((values) => values && this.#rowOf(values));
  }

  /** In the order of their numbers. */
  get rows(): readonly Row[] {
    return this.#rows.filter((row) => row !== null);
  }

  apply({ removed = [], added = [], changed = {} }: TableUpdate): void {
    for (const number of removed) this.#rows[number] = null;
    for (const [number, values] of added) this.#rows[number] = this.#rowOf(values);
    const changes = new Map<number, Record<string, unknown>>();
    for (const [column, { rows = this.#numbers(), values }] of Object.entries(changed)) {
      rows.forEach((number, at) => {
        if (Object.is(this.#valueOf(number, column), values[at])) return;
        const change = changes.get(number) ?? {};
        change[column] = values[at];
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
    // Columns are named by the sender, which sends no others than those of the type.
    return row?.[column as keyof Row];
  }

  #rowOf(values: readonly unknown[]): Row {
    // What the sender calls a row is one of the type.
    return Object.fromEntries(this.#columns.map((column, at) => [column, values[at]])) as Row;
  }
}
