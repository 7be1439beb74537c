/** The PostgreSQL implementation of the store, which several controllers can share. */

import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { describeAddress, type PostgresAddress } from '../model.ts';
import type {
  AuditPage,
  CommitListener,
  ElementsQuery,
  Found,
  LeaderLease,
  Retention,
  SharedStore,
  TaskFilter,
  TaskPage,
  Write,
} from '../ports.ts';
import {
  decodeAttempt,
  decodeAudit,
  decodeDocument,
  decodeTask,
  encodeWrite,
  type StoredDocument,
} from '../rows.ts';
import { Connections, inTransaction, loadServer, type Server } from './connections.ts';
import { readContents } from './contents.ts';
import { type Deadlines, Leadership } from './leadership.ts';
import { migrate } from './migrate.ts';
import { createQueries, type Read } from './queries.ts';
import { selectExpired } from './retention.ts';

export interface PostgresStoreOptions {
  readonly address: PostgresAddress;
  readonly clock: Clock;
  /** If set, opening fails with INVALID_CONFIG when the database holds a different cluster. */
  readonly clusterId?: string | undefined;
  /** Opens the store even if a controller has found that it lost commits. Default: false. */
  readonly acceptsLoss?: boolean;
  readonly deadlines?: Partial<Deadlines>;
}

const defaultDeadlines: Deadlines = {
  leaseMs: 5000,
  commitMs: 10_000,
  settleMs: 10_000,
  readMs: 15_000,
};
const readConnections = 4;

/** Creates a store in the schema `muster` of a PostgreSQL database. Closing it releases the lease. */
export function createPostgresStore(options: PostgresStoreOptions): SharedStore {
  return new PostgresStore(options);
}

interface Running {
  readonly server: Server;
  readonly readers: Connections;
  readonly read: Read;
  readonly queries: ReturnType<typeof createQueries>;
  readonly leadership: Leadership;
}

class PostgresStore implements SharedStore {
  readonly #options: PostgresStoreOptions;
  readonly #listeners = new Set<CommitListener>();
  #running: Running | undefined;
  #opening: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  readonly lease: LeaderLease = {
    acquire: async (nodeId, durationMs) =>
      await this.#open().leadership.acquire(nodeId, durationMs),
    renew: async () => (await this.#running?.leadership.renew()) ?? false,
    release: async () => await this.#running?.leadership.release(),
    holder: async () => await this.#open().leadership.holder(),
  };

  constructor(options: PostgresStoreOptions) {
    this.#options = options;
  }

  async open(): Promise<void> {
    await this.#closing;
    this.#opening ??= this.#start().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    await this.#opening;
  }

  async close(): Promise<void> {
    this.#closing ??= this.#stop();
    await this.#closing;
  }

  async commit(writes: readonly Write[]): Promise<void> {
    await this.#open().leadership.commit(writes.map(encodeWrite));
    for (const listener of this.#listeners) listener(writes);
  }

  onCommit(listener: CommitListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  async task(id: string): Promise<TaskRecord | undefined> {
    return (await this.tasksOf([id]))[0];
  }

  async tasksOf(ids: readonly string[]): Promise<readonly TaskRecord[]> {
    return (await this.#open().queries.tasksOf(ids)).map(decodeTask);
  }

  async tasksByPrefix(prefix: string, limit: number): Promise<readonly TaskRecord[]> {
    return (await this.#open().queries.tasksByPrefix(prefix, limit)).map(decodeTask);
  }

  async tasks(filter: TaskFilter, page: TaskPage): Promise<Found<TaskRecord>> {
    const [rows, total] = await this.#open().queries.tasks(filter, page);
    return { items: rows.map(decodeTask), ...(page.isCounted && { total }) };
  }

  async elements(groupId: string, query: ElementsQuery): Promise<readonly TaskRecord[]> {
    return (await this.#open().queries.elements(groupId, query)).map(decodeTask);
  }

  async activeTasks(): Promise<readonly TaskRecord[]> {
    return await Array.fromAsync(this.#open().queries.activeTasks(), decodeTask);
  }

  async taskCounts(): Promise<Readonly<Partial<Record<TaskState, number>>>> {
    return await this.#open().queries.taskCounts();
  }

  async attempts(taskId: string): Promise<readonly AttemptRecord[]> {
    return (await this.#open().queries.attempts(taskId)).map(decodeAttempt);
  }

  async document(collection: string, id: string): Promise<unknown> {
    const body = await this.#open().queries.document(collection, id);
    return body === null ? undefined : JSON.parse(body);
  }

  async documents(collection: string): Promise<readonly StoredDocument[]> {
    return (await this.#open().queries.documents(collection)).map(decodeDocument);
  }

  async audit(page: AuditPage): Promise<Found<AuditRecord>> {
    const [rows, total] = await this.#open().queries.audit(page);
    return { items: rows.map(decodeAudit), ...(page.isCounted && { total }) };
  }

  async prune(retention: Retention): Promise<number> {
    const { leadership, read } = this.#open();
    return await leadership.prune(() => selectExpired(read, retention));
  }

  /** Writes a SQLite file, so that a backup has the same format for every store. */
  async backup(path: string): Promise<void> {
    const { server } = this.#open();
    const { writeSqliteFile } = await import('../sqlite/contents.ts');
    await inTransaction(server, 'isolation level repeatable read, read only', (statement) =>
      writeSqliteFile(path, readContents(statement)),
    );
  }

  #open(): Running {
    if (this.#running !== undefined) return this.#running;
    throw new MusterError('UNAVAILABLE', 'the store is not open');
  }

  async #start(): Promise<void> {
    const { address, clock, clusterId, acceptsLoss = false } = this.#options;
    const deadlines = { ...defaultDeadlines, ...this.#options.deadlines };
    const server = await loadServer(address, clock);
    const readers = new Connections(server, readConnections);
    const leadership = new Leadership(server, deadlines);
    const read: Read = (expression, values) => readers.value(expression, values, deadlines.readMs);
    const queries = createQueries(read);
    try {
      await migrate(readers, deadlines.readMs);
      if (clusterId !== undefined)
        assertCluster(address, await queries.document('settings', 'cluster'), clusterId);
      await leadership.open(acceptsLoss);
    } catch (error) {
      readers.close();
      await leadership.close();
      throw error;
    }
    this.#running = { server, readers, read, queries, leadership };
  }

  /** Rejects new calls immediately, waits for earlier commits, then closes. */
  async #stop(): Promise<void> {
    if (this.#running === undefined) await this.#opening?.catch(() => {});
    const running = this.#running;
    this.#running = undefined;
    this.#opening = undefined;
    await running?.leadership.close();
    running?.readers.close();
    this.#closing = undefined;
  }
}

/** @param record The stored cluster record as JSON, or null if there is none. */
function assertCluster(address: PostgresAddress, record: string | null, clusterId: string): void {
  if (record === null) {
    throw new MusterError('INVALID_CONFIG', 'the PostgreSQL database contains no cluster', {
      details: `${describeAddress(address)} is empty, but this node is a member of cluster ${clusterId}`,
      suggestion:
        'to move the cluster there, restore the previous store setting and run: muster store migrate URL',
    });
  }
  // Muster wrote the record.
  const { id, name } = JSON.parse(record) as { id: string; name: string };
  if (id === clusterId) return;
  throw new MusterError('INVALID_CONFIG', 'the PostgreSQL database belongs to another cluster', {
    details: `${describeAddress(address)} holds cluster ${name} (${id}), but this node is a member of ${clusterId}`,
    suggestion: 'correct the store setting; each cluster needs its own database',
  });
}
