/**
 * In-memory collections of stored documents, audited commits, and errors shared by resource
 * endpoints.
 */

import type { CollectionName } from '../../../domain/cluster/collection-names.ts';
import type { AuditRecord } from '../../../domain/tasks/records.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import type { Store, Write } from '../ports.ts';

/** A change in memory, which is undone if its commit fails. */
interface Change<Row> {
  readonly id: string;
  /** The row that undoing the change restores. */
  before: Row | undefined;
  isUndone: boolean;
  /** The collection's next change. Links point forward, so that committed changes are garbage collected. */
  next?: Change<Row>;
}

/** An in-memory copy of one document collection. It must be the collection's only writer. */
export class Collection<Row> {
  readonly #name: CollectionName;
  readonly #onChange: (() => void) | undefined;
  readonly #rows = new Map<string, Row>();
  /** Incremented on each change. */
  #version = 0;
  #lastChange: Change<Row> | undefined;

  /** @param onChange Called after each change in memory, including one that is later undone. */
  constructor(name: CollectionName, onChange?: () => void) {
    this.#name = name;
    this.#onChange = onChange;
  }

  /** Loads the documents from the store. */
  async load(store: Store): Promise<void> {
    const documents = await store.documents(this.#name);
    // Natural order restores the insertion order of numbered ids: `g9` before `g10`.
    for (const { id, body } of documents.toSorted((a, b) => compareNames(a.id, b.id))) {
      // This class is the collection's only writer, so stored bodies have its type.
      this.#set(id, body as Row);
    }
  }

  get size(): number {
    return this.#rows.size;
  }

  get(id: string | null | undefined): Row | undefined {
    return this.#rows.get(id);
  }

  /** Returns the entries in insertion order. */
  all(): readonly (readonly [id: string, row: Row])[] {
    return [...this.#rows];
  }

  /**
   * Returns a function that finds the first row with a key. Its index is rebuilt lazily after
   * changes.
   */
  index(keyOf: (row: Row) => string): (key: string) => Row | undefined {
    let rows = new Map<string, Row[]>();
    let version = -1;
    return (key) => {
      if (version !== this.#version) rows = Map.groupBy(this.#rows.values(), keyOf);
      version = this.#version;
      return rows.get(key)?.[0];
    };
  }

  put(id: string, row: Row, { isBookkeeping = false } = {}): Step {
    const write = {
      kind: 'document.put',
      collection: this.#name,
      id,
      body: row,
      ...(isBookkeeping && { isBookkeeping }),
    } as const;
    return { write, apply: () => this.#swap(id, row) };
  }

  delete(id: string): Step {
    const write = { kind: 'document.delete', collection: this.#name, id } as const;
    return { write, apply: () => this.#swap(id, undefined) };
  }

  /** Sets the row and returns an undo function. Changes can be undone in any order. */
  #swap(id: string, row: Row | undefined): () => void {
    const change: Change<Row> = { id, before: this.#rows.get(id), isUndone: false };
    if (this.#lastChange) this.#lastChange.next = change;
    this.#lastChange = change;
    this.#set(id, row);
    return () => this.#undo(change);
  }

  #undo(change: Change<Row>): void {
    change.isUndone = true;
    let later = change.next;
    while (later && (later.id !== change.id || later.isUndone)) later = later.next;
    // A later change stays. If it fails too, it must not restore the row of this one.
    if (later) later.before = change.before;
    else this.#set(change.id, change.before);
  }

  #set(id: string, row: Row | undefined): void {
    this.#version += 1;
    if (row === undefined) this.#rows.delete(id);
    else this.#rows.set(id, row);
    this.#onChange?.();
  }
}

/** One write of a commit, with the corresponding in-memory change. */
export interface Step {
  readonly write: Write;
  /** Applies the change in memory, and returns a function that undoes it. */
  apply(): () => void;
}

interface CommitState {
  isDone: boolean;
  readonly actor?: string;
}

/**
 * Commits an operation's change atomically with its audit entry. The caller's authorisation is
 * checked again at commit time, because the operation may have waited for locks, password hashes or
 * other nodes.
 */
export class AuditedCommit {
  readonly #lines: readonly Write[];
  readonly #check: () => void;
  readonly #cascade: () => readonly Step[];
  /** Shared with the copies that `with` and `withAuditFields` return. */
  readonly #shared: CommitState;

  /**
   * @param check Throws if the caller is no longer authorised.
   * @param cascade Returns additional steps, such as revocations. Evaluated at commit time.
   */
  constructor(
    lines: readonly Write[],
    check: () => void = () => undefined,
    cascade: () => readonly Step[] = () => [],
    shared: CommitState = { isDone: false },
  ) {
    this.#lines = lines;
    this.#check = check;
    this.#cascade = cascade;
    this.#shared = shared;
  }

  /** The id of the request that makes the change. */
  get requestId(): string | undefined {
    return this.#lines.find((line) => line.kind === 'audit.append')?.audit.requestId;
  }

  /** The details of the audit entry. */
  get details(): string | undefined {
    return this.#lines.find((line) => line.kind === 'audit.append')?.audit.details ?? undefined;
  }

  /** The principal that makes the change. */
  get actor(): string | undefined {
    return (
      this.#lines.find((line) => line.kind === 'audit.append')?.audit.actor ?? this.#shared.actor
    );
  }

  /** Whether a change, and with it the audit entry, has been committed. */
  get isDone(): boolean {
    return this.#shared.isDone;
  }

  /** Returns a copy whose audit entry has details that only the operation knows. */
  withAuditFields(
    fields: Readonly<Partial<Pick<AuditRecord, 'action' | 'subject' | 'details'>>>,
  ): AuditedCommit {
    const lines = this.#lines.map((line) =>
      line.kind === 'audit.append' ? { ...line, audit: { ...line.audit, ...fields } } : line,
    );
    return new AuditedCommit(lines, this.#check, this.#cascade, this.#shared);
  }

  /** Returns a copy that also commits these steps, such as revocations that the change causes. */
  with(cascade: () => readonly Step[]): AuditedCommit {
    return new AuditedCommit(this.#lines, this.#check, cascade, this.#shared);
  }

  /**
   * Resolves when everything is durable. Steps are applied in memory immediately, and undone if the
   * commit fails. Rejects with the error of `store.commit` or of the authorisation check.
   */
  async commit(store: Store, writes: readonly Write[], own: readonly Step[] = []): Promise<void> {
    this.#check();
    const steps = [...own, ...this.#cascade()];
    const undo = steps.map((step) => step.apply());
    try {
      await store.commit([...writes, ...steps.map(({ write }) => write), ...this.#lines]);
      this.#shared.isDone = true;
    } catch (error) {
      for (const rollBack of undo.toReversed()) rollBack();
      throw error;
    }
  }
}

/**
 * Returns a commit without an authorisation check. Use it for changes that the controller makes
 * itself, and for callers that are authorised by presenting a secret.
 */
export function commitWith(...lines: readonly Write[]): AuditedCommit {
  return new AuditedCommit(lines);
}

/** Like `commitWith`, for a change that follows long after the audited request of `actor`. */
export function commitBy(actor: string): AuditedCommit {
  return new AuditedCommit([], undefined, undefined, { isDone: false, actor });
}

/**
 * Returns a NOT_FOUND error.
 * @param names The existing names, from which a close match is suggested.
 */
export function noSuch(
  what:
    | 'certificate'
    | 'array'
    | 'key'
    | 'node'
    | 'pool'
    | 'project'
    | 'schedule'
    | 'service'
    | 'session'
    | 'user'
    | 'volume',
  nameOrId: string,
  names: readonly string[],
): MusterError {
  return new MusterError('NOT_FOUND', `there is no such ${what}`, {
    details: `no ${what} has the name or id ${JSON.stringify(nameOrId.slice(0, 64))}`,
    suggestion: suggestionFor(nameOrId, names, `see: muster ${what}s list`),
  });
}

/**
 * Throws RESOURCE_EXHAUSTED if the total limit is reached or the owner already has half of it. The
 * per-owner limit prevents one owner from starving the others.
 * @param what The plural noun, which is also the CLI command.
 */
export function checkOwnerQuota(
  what: 'projects' | 'schedules' | 'secrets' | 'services' | 'volumes',
  all: readonly { readonly owner: string }[],
  owner: string,
  countMax: number,
): void {
  if (isBelowOwnerQuota(all, owner, countMax)) return;
  const own = all.filter((one) => one.owner === owner).length;
  throw new MusterError('RESOURCE_EXHAUSTED', `there are too many ${what}`, {
    details: `${all.length} ${what} exist and you own ${own}; the limit is ${countMax} in total and half of that per owner`,
    suggestion: `remove one: muster ${what} remove NAME`,
  });
}

/** Whether `checkOwnerQuota` would pass. */
export function isBelowOwnerQuota(
  all: readonly { readonly owner: string }[],
  owner: string,
  countMax: number,
): boolean {
  return all.length < countMax && all.filter((one) => one.owner === owner).length < countMax / 2;
}
