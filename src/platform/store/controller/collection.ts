import { compareNames, suggestionFor } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuditRecord } from '../../../tasks/model/records.ts';
import type { Store, Write } from '../ports.ts';

/** Small documents of one kind, in memory and in the store. Whoever has one writes it alone. */
export class Collection<Row> {
  readonly #name: string;
  readonly #rows = new Map<string, Row>();
  readonly #read: (body: unknown) => Row;
  /** Grows with each change. */
  #version = 0;

  /** @param read takes up what an earlier version of Muster has stored */
  constructor(
    name: string,
    // Nobody else writes the collection.
    read = (body: unknown) => body as Row,
  ) {
    this.#name = name;
    this.#read = read;
  }

  /** Takes up what the store holds. */
  async load(store: Store): Promise<void> {
    const documents = await store.documents(this.#name);
    // Numbered ones come back in the order in which they were added: `g9` before `g10`.
    for (const { id, body } of documents.toSorted((a, b) => compareNames(a.id, b.id))) {
      this.#set(id, this.#read(body));
    }
  }

  get size(): number {
    return this.#rows.size;
  }

  get(id: string): Row | undefined {
    return this.#rows.get(id);
  }

  /** In the order in which they were added. */
  all(): readonly (readonly [id: string, row: Row])[] {
    return [...this.#rows];
  }

  /** Returns how to find the first row with a key, without a look at all others: for what is asked often. */
  index(keyOf: (row: Row) => string): (key: string) => Row | undefined {
    let rows = new Map<string, Row[]>();
    let version = -1;
    return (key) => {
      if (version !== this.#version) rows = Map.groupBy(this.#rows.values(), keyOf);
      version = this.#version;
      return rows.get(key)?.[0];
    };
  }

  put(id: string, row: Row): Step {
    const write = { kind: 'document.put', collection: this.#name, id, body: row } as const;
    return { write, apply: () => this.#swap(id, row) };
  }

  delete(id: string): Step {
    const write = { kind: 'document.delete', collection: this.#name, id } as const;
    return { write, apply: () => this.#swap(id, undefined) };
  }

  /** Returns how to take it back; what a later change has put in its place stays. */
  #swap(id: string, row: Row | undefined): () => void {
    const before = this.#rows.get(id);
    this.#set(id, row);
    return () => {
      if (this.#rows.get(id) === row) this.#set(id, before);
    };
  }

  #set(id: string, row: Row | undefined): void {
    this.#version += 1;
    if (row === undefined) this.#rows.delete(id);
    else this.#rows.set(id, row);
  }
}

/** Part of a change of what is kept in memory, too. */
export interface Step {
  readonly write: Write;
  /** Lets it be seen in memory. Returns how to take it back. */
  apply(): () => void;
}

/**
 * How an operation makes its change: in one commit with its line of the audit log, and only while who asked
 * for it still may. Services wait for locks, for hashes and for other machines before they come to it.
 */
export class AuditedCommit {
  readonly #lines: readonly Write[];
  readonly #check: () => void;
  readonly #others: () => readonly Step[];
  /** Shared by all that were made of one. */
  readonly #progress: { isDone: boolean };

  /**
   * @param check throws when the caller may not (any more)
   * @param others what ends by the change, as it is then
   */
  constructor(
    lines: readonly Write[],
    check: () => void = () => undefined,
    others: () => readonly Step[] = () => [],
    progress = { isDone: false },
  ) {
    this.#lines = lines;
    this.#check = check;
    this.#others = others;
    this.#progress = progress;
  }

  /** Something was committed by it, and its lines with that. */
  get isDone(): boolean {
    return this.#progress.isDone;
  }

  /** The same, whose line says what only the operation knows. */
  saying(more: Readonly<Partial<Pick<AuditRecord, 'subject' | 'details'>>>): AuditedCommit {
    const lines = this.#lines.map((line) =>
      line.kind === 'audit.append' ? { ...line, audit: { ...line.audit, ...more } } : line,
    );
    return new AuditedCommit(lines, this.#check, this.#others, this.#progress);
  }

  /** The same, with what ends by the change. */
  with(others: () => readonly Step[]): AuditedCommit {
    return new AuditedCommit(this.#lines, this.#check, others, this.#progress);
  }

  /**
   * Resolves when all of it is durable; steps are seen at once, and taken back if it cannot be stored.
   * Rejects like `store.commit`, and as the check does.
   */
  async commit(store: Store, writes: readonly Write[], own: readonly Step[] = []): Promise<void> {
    this.#check();
    const steps = [...own, ...this.#others()];
    const undo = steps.map((step) => step.apply());
    try {
      await store.commit([...writes, ...steps.map(({ write }) => write), ...this.#lines]);
      this.#progress.isDone = true;
    } catch (error) {
      for (const takeBack of undo.toReversed()) takeBack();
      throw error;
    }
  }
}

/** For what needs nobody's rights: what the cluster does by itself, and who shows a secret. */
export function commitWith(...lines: readonly Write[]): AuditedCommit {
  return new AuditedCommit(lines);
}

/** @param names that there are, one of which may have been meant */
export function noSuch(
  what:
    | 'certificate'
    | 'group'
    | 'key'
    | 'node'
    | 'schedule'
    | 'service'
    | 'session'
    | 'user'
    | 'volume',
  asked: string,
  names: readonly string[],
): MusterError {
  return new MusterError('NOT_FOUND', `there is no such ${what}`, {
    details: `nothing has the name or id ${JSON.stringify(asked.slice(0, 64))}`,
    suggestion: suggestionFor(asked, names, `see: muster ${what}s list`),
  });
}

/**
 * One owner has half of them at most, or could keep all others from having any. Throws RESOURCE_EXHAUSTED.
 * @param what as people call them, and the command for them
 */
export function refuseTooMany(
  what: 'schedules' | 'secrets' | 'services' | 'volumes',
  all: readonly { readonly owner: string }[],
  owner: string,
  countMax: number,
): void {
  const own = all.filter((one) => one.owner === owner).length;
  if (all.length < countMax && own < countMax / 2) return;
  throw new MusterError('RESOURCE_EXHAUSTED', `there are too many ${what}`, {
    details: `${all.length}, ${own} of them yours; at most ${countMax}, half of them of one owner`,
    suggestion: `remove one: muster ${what} remove NAME`,
  });
}
