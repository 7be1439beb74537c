/** Lists that are followed: their rows are sent once, then only what changes, column by column. */

/** All rows of a list, as they travel. */
export interface TableSnapshot {
  /** Names of the values of a row, in their order. */
  readonly columns: readonly string[];
  /** A row stands at its number, by which updates name it; null: no row has this number. */
  readonly rows: readonly (readonly unknown[] | null)[];
}

/** New values of one column. */
interface ColumnUpdate {
  /** Numbers of the rows that they are for; absent: for all rows, in the order of their numbers. */
  readonly rows?: readonly number[];
  readonly values: readonly unknown[];
}

/** What has changed, in the order in which it is to be applied. */
export interface TableUpdate {
  /** Numbers of rows that are gone; a later row may get them. */
  readonly removed?: readonly number[];
  /** New rows by number, whole. */
  readonly added?: readonly (readonly [row: number, values: readonly unknown[]])[];
  readonly changed?: Readonly<Record<string, ColumnUpdate>>;
}

/** The data of an event of a followed list. */
export interface LiveListEvent<
  Table extends TableSnapshot | TableUpdate = TableSnapshot | TableUpdate,
> {
  readonly at: string;
  /** Name of the node that shows what it knows itself; absent: a controller tells. */
  readonly known_by?: string;
  /** By name. */
  readonly tables: Readonly<Record<string, Table>>;
}

/** Past this share of rows it is shorter to send a column whole than to name the rows. */
const wholeColumnShare = 0.5;

/** A list as its followers know it. Values are compared as JSON; rows are known by their key. */
export class LiveTable<Row extends object> {
  readonly #columns: readonly (keyof Row & string)[];
  readonly #keyOf: (row: Row) => string;
  readonly #numbers = new Map<string, number>();
  /** By number; null: free. */
  readonly #rows: (unknown[] | null)[] = [];
  readonly #free: number[] = [];

  constructor(columns: readonly (keyof Row & string)[], keyOf: (row: Row) => string) {
    this.#columns = columns;
    this.#keyOf = keyOf;
  }

  snapshot(): TableSnapshot {
    return { columns: this.#columns, rows: this.#rows };
  }

  /** Takes the list as it is now. Returns what is new in it; null: nothing. */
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
    // A copy: the row changes before everybody has read of it.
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
      if (rows.length < wholeColumnShare * this.#numbers.size) {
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

/** What the followers of live lists are sent: the same object for all of them, so that it is encoded once. */
export interface Frame {
  readonly event: string;
  /** For taking up the stream after it; empty: it cannot be taken up there. */
  readonly id: string;
  /** JSON on one line. */
  readonly data: string;
}

/** Whoever follows a live list. */
export interface FrameFollower {
  /** Called once, when nothing stands in the way any more. */
  begun(): void;
  /** Resolves when there is room for the next. */
  emit(frame: Frame): Promise<void>;
}
