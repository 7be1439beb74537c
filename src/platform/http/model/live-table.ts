/**
 * Delta encoding for live lists: all rows are sent once, then only the changes, column by column.
 */

/** The wire format of a complete table. */
export interface TableSnapshot {
  /** The column names, in the order of the values in a row. */
  readonly columns: readonly string[];
  /** Indexed by row number, which updates refer to. Null marks an unused number. */
  readonly rows: readonly (readonly unknown[] | null)[];
}

/** New values of one column. */
interface ColumnUpdate {
  /** The row number of each value. If absent, there is a value for every row, in row order. */
  readonly rows?: readonly number[];
  readonly values: readonly unknown[];
}

/** Changes to a table. Apply the fields in the order in which they are declared. */
export interface TableUpdate {
  /** The numbers of removed rows. They may be reused. */
  readonly removed?: readonly number[];
  /** New rows, each with its number and all of its values. */
  readonly added?: readonly (readonly [row: number, values: readonly unknown[]])[];
  readonly changed?: Readonly<Record<string, ColumnUpdate>>;
}

/** The payload of a live list event. */
export interface LiveListEvent<
  Table extends TableSnapshot | TableUpdate = TableSnapshot | TableUpdate,
> {
  readonly at: string;
  /**
   * The name of the node that sent the event, if the data is only that node's local view of the
   * cluster. Absent if a controller sent the event.
   */
  readonly known_by?: string;
  /** Keyed by table name. */
  readonly tables: Readonly<Record<string, Table>>;
}

/**
 * If this fraction of the rows changed, sending the whole column is shorter than listing the rows.
 */
const wholeColumnFraction = 0.5;

/**
 * Tracks a table and computes its updates. Rows are identified by key; values are compared as JSON.
 */
export class LiveTable<Row extends object> {
  readonly #columns: readonly (keyof Row & string)[];
  readonly #keyOf: (row: Row) => string;
  readonly #numbers = new Map<string, number>();
  /** Indexed by row number. Null marks an unused number. */
  readonly #rows: (unknown[] | null)[] = [];
  readonly #free: number[] = [];

  constructor(columns: readonly (keyof Row & string)[], keyOf: (row: Row) => string) {
    this.#columns = columns;
    this.#keyOf = keyOf;
  }

  snapshot(): TableSnapshot {
    return { columns: this.#columns, rows: this.#rows };
  }

  /** Replaces the rows and returns the changes, or null if there are none. */
  update(rows: readonly Row[]): TableUpdate | null {
    const found = new Map(rows.map((row) => [this.#keyOf(row), row]));
    const removed = this.#remove(found);
    const added: [number, unknown[]][] = [];
    const changed = this.#columns.map((): number[] => []);
    for (const [key, row] of found) {
      const number = this.#numbers.get(key);
      const known = number === undefined ? undefined : this.#rows[number];
      if (number === undefined || !known) added.push(this.#add(key, row));
      else this.#compare(known, row, (column) => changed[column]?.push(number));
    }
    const columns = this.#columnUpdates(changed);
    if (removed.length + added.length + columns.length === 0) return null;
    return {
      ...(removed.length > 0 && { removed }),
      ...(added.length > 0 && { added }),
      ...(columns.length > 0 && { changed: Object.fromEntries(columns) }),
    };
  }

  #remove(found: ReadonlyMap<string, Row>): number[] {
    const removed: number[] = [];
    for (const [key, number] of this.#numbers) {
      if (found.has(key)) continue;
      this.#numbers.delete(key);
      this.#rows[number] = null;
      this.#free.push(number);
      removed.push(number);
    }
    return removed;
  }

  #add(key: string, row: Row): [number, unknown[]] {
    const number = this.#free.pop() ?? this.#rows.length;
    const values = this.#columns.map((column) => row[column]);
    this.#numbers.set(key, number);
    this.#rows[number] = values;
    // Copy the values, because the stored row may change before the update has been read.
    return [number, [...values]];
  }

  #compare(known: unknown[], row: Row, changed: (column: number) => void): void {
    this.#columns.forEach((column, at) => {
      const value = row[column];
      if (isSame(known[at], value)) return;
      known[at] = value;
      changed(at);
    });
  }

  #columnUpdates(changed: readonly (readonly number[])[]): (readonly [string, ColumnUpdate])[] {
    return this.#columns.flatMap((column, at) => {
      const rows = changed[at] ?? [];
      if (rows.length === 0) return [];
      if (rows.length < wholeColumnFraction * this.#numbers.size) {
        return [[column, { rows, values: rows.map((row) => this.#rows[row]?.[at]) }] as const];
      }
      const present = this.#rows.filter((row) => row !== null);
      return [[column, { values: present.map((row) => row[at]) }] as const];
    });
  }
}

function isSame(left: unknown, right: unknown): boolean {
  if (left === right) return true;
  if (typeof left !== 'object' || typeof right !== 'object') return false;
  return JSON.stringify(left) === JSON.stringify(right);
}

/** One event of a live list. All followers receive the same object, so that it is encoded once. */
export interface Frame {
  readonly event: string;
  /** The event ID for resuming after this frame. Empty if the stream cannot resume here. */
  readonly id: string;
  /** JSON on one line. */
  readonly data: string;
}

/** A subscriber to a live list. */
export interface FrameFollower {
  /** Called once, when the subscription has been accepted. */
  onSubscribed(): void;
  /** Resolves when the follower is ready for the next frame. */
  emit(frame: Frame): Promise<void>;
}
