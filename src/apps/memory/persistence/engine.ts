/**
 * Stores persistent regions in an encrypted SQLite database. Runs in a worker thread.
 *
 * Each region's chunks are encrypted with its own data key. The data key and the region's metadata
 * are encrypted with the node's key. Freeing a region erases the data key, and its chunks are
 * deleted later.
 */
import { randomBytes } from 'node:crypto';
import type { DatabaseSync } from 'node:sqlite';
import { createNonceSource, makeAesGcmKey } from '../../../cluster/membership/gossip/cipher.ts';
import type { CipherKey } from '../../../cluster/membership/gossip/model/wire/key-ring.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Ballast, retryOnDiskFull } from '../../../platform/store/sqlite/ballast.ts';
import { openDatabase, transact } from '../../../platform/store/sqlite/database.ts';
import { transactionsAfterCorruption } from '../../../platform/store/sqlite/wal-corruption.ts';
import {
  type StoredChange,
  type StoredRegion,
  storedChunkBytes,
} from '../model/persistent-regions.ts';

export interface RegionsFile {
  readonly path: string;
  /** The node's key, which encrypts the metadata and data keys of its regions. */
  readonly key: Uint8Array;
  /** Part of the authenticated data, so that another node's rows cannot be decrypted. */
  readonly nodeId: string;
}

/** A chunk's row id is the region's row id times this number, plus the chunk index. */
const piecesPerRegion = 2 ** 20;
const nonceBytes = 12;
/** Maximum number of regions or chunks per call. */
const rowsMax = 128;
/** The write-ahead log is checkpointed when it reaches this many 4 KiB pages. */
const logPagesMax = 4000;

/** A region's metadata in the form that is valid across reboots. */
export type PersistedRegion = Omit<StoredRegion, 'seconds'> & {
  /**
   * When a timed lease expires, in milliseconds since the Unix epoch. Monotonic time restarts on
   * reboot.
   */
  readonly endWallMs: number;
};

type PieceChange = Extract<StoredChange, { kind: 'piece' }>;
type RegionChange = Extract<StoredChange, { kind: 'region' }>;
export type PersistedChange =
  PieceChange | (Omit<RegionChange, 'region'> & { readonly region: PersistedRegion });

/** The record that is encrypted with the node's key. */
type RegionRecord = PersistedRegion & {
  /** The key that encrypts the region's chunks, in Base64. */
  readonly dataKey: string;
};

/** The methods of the storage thread. They run one at a time. */
export interface RegionsEngine {
  /**
   * Returns a page of regions, starting at row `from`. `damaged` counts the rows that cannot be
   * decrypted, and `next` is null after the last page.
   */
  regions(from: number): {
    readonly regions: readonly PersistedRegion[];
    readonly damaged: number;
    readonly next: number | null;
  };
  /**
   * Returns a page of a region's chunks, starting at index `from`. A corrupt chunk has null bytes.
   * Empty at the end.
   */
  pieces(key: number, from: number): readonly (readonly [number, Uint8Array | null])[];
  /** Writes the changes atomically. They are durable when the method returns. */
  store(changes: readonly PersistedChange[]): void;
  /** Deletes regions atomically and durably. Works even if the disk is full. */
  free(keys: readonly number[]): void;
  /** Reclaims some of the space of freed regions. Returns false when nothing is left. */
  sweep(): boolean;
  close(): void;
}

/** Opens or creates the database. Throws SQLite errors, system errors and MusterError. */
export function openRegions(file: RegionsFile): RegionsEngine {
  const { path } = file;
  const lost = transactionsAfterCorruption(path);
  if (lost > 0) {
    // Refuse to open the database, because SQLite would silently roll back to the last transaction
    // before the corruption.
    throw new MusterError('INTERNAL', 'the write-ahead log of persistent regions is corrupt', {
      details: `${path}-wal: at least ${lost} transactions were committed after the corrupt part`,
      suggestion:
        'to recover the earlier state, run muster system down --kill-tasks and delete that file',
    });
  }
  const reserve = new Ballast(path);
  const database = retryOnDiskFull(() => openDatabase(path), [() => reserve.release()]);
  try {
    // Overwrite the data key when a region is freed, so that leftover chunks cannot be decrypted.
    database.exec('pragma secure_delete = fast');
    retryOnDiskFull(() => database.exec(tables), [() => reserve.release()]);
    reserve.ensure();
    return new SqliteRegions(file, database, reserve);
  } catch (error) {
    database.close();
    throw error;
  }
}

const tables = `
  create table if not exists regions (id integer primary key autoincrement, sealed blob not null) strict;
  create table if not exists pieces (id integer primary key, sealed blob not null) strict;
  create table if not exists freed (id integer primary key) strict`;

/** AES-GCM encryption with a fresh nonce before each ciphertext. */
class RowCipher {
  readonly #cipher: CipherKey;

  constructor(key: Uint8Array) {
    this.#cipher = makeAesGcmKey(key);
  }

  /**
   * Encrypts `plain`. The name is authenticated, so the result cannot be decrypted under another
   * name.
   */
  close(name: string, plain: Uint8Array): Uint8Array {
    const nonce = newNonce();
    return Buffer.concat([nonce, ...this.#cipher.seal(nonce, plain, Buffer.from(name))]);
  }

  /** Decrypts a stored value. Returns null if authentication fails. */
  open(name: string, sealed: unknown): Uint8Array | null {
    if (!(sealed instanceof Uint8Array)) return null;
    const nonce = sealed.subarray(0, nonceBytes);
    const rest = sealed.subarray(nonceBytes);
    return this.#cipher.open(nonce, rest, Buffer.from(name)) ?? null;
  }
}
const newNonce = createNonceSource();

/** A region's row id and data key. */
interface Row {
  readonly id: number;
  readonly dataKey: string;
  readonly seal: RowCipher;
}

class SqliteRegions implements RegionsEngine {
  readonly #nodeId: string;
  readonly #seal: RowCipher;
  readonly #database: DatabaseSync;
  readonly #reserve: Ballast;
  readonly #sql: ReturnType<typeof statementsOf>;
  /** The row of each region, by the region's key, which is the last 48 bits of its handle. */
  readonly #rows = new Map<number, Row>();

  constructor({ nodeId, key }: RegionsFile, database: DatabaseSync, reserve: Ballast) {
    this.#nodeId = nodeId;
    this.#seal = new RowCipher(key);
    this.#database = database;
    this.#reserve = reserve;
    this.#sql = statementsOf(database);
  }

  regions(from: number): ReturnType<RegionsEngine['regions']> {
    const rows = this.#sql.regions.all(from, rowsMax);
    const regions = rows.flatMap(({ id, sealed }) => {
      const text = this.#seal.open(`${this.#nodeId} ${id}`, sealed);
      if (text === null) return [];
      // Only `#writeMetadata` writes these rows, and only this node can encrypt them.
      const { dataKey, ...region } = JSON.parse(Buffer.from(text).toString()) as RegionRecord;
      this.#cacheRow(region.key, Number(id), dataKey);
      return [region];
    });
    const last = Number(rows.at(-1)?.['id']);
    const damaged = rows.length - regions.length;
    return { regions, damaged, next: rows.length < rowsMax ? null : last + 1 };
  }

  pieces(key: number, from: number): ReturnType<RegionsEngine['pieces']> {
    const row = this.#rows.get(key);
    if (!row) return [];
    const [first, last] = chunkIdRange(row.id);
    return this.#sql.pieces.all(first + from, last, rowsMax).map(({ id, sealed }) => {
      const piece = Number(id) - first;
      return [piece, row.seal.open(String(piece), sealed)];
    });
  }

  store(changes: readonly PersistedChange[]): void {
    const added: number[] = [];
    try {
      transact(this.#database, () => {
        for (const change of changes) {
          if (change.kind === 'piece') this.#put(change);
          else {
            if (!this.#rows.has(change.region.key)) added.push(change.region.key);
            this.#writeMetadata(change.region, change.keptBytes);
          }
        }
      });
    } catch (error) {
      for (const key of added) this.#rows.delete(key);
      throw error;
    }
    this.#checkpointWhenLong();
  }

  #put({ key, piece, bytes }: PieceChange): void {
    const row = this.#rows.get(key);
    if (!row) return;
    const [first] = chunkIdRange(row.id);
    this.#sql.put.run(first + piece, row.seal.close(String(piece), bytes));
  }

  #writeMetadata(region: PersistedRegion, keptBytes: number): void {
    const { id, dataKey } =
      this.#rows.get(region.key) ??
      this.#cacheRow(region.key, Number(this.#sql.add.get()?.['id']), newDataKey());
    const record: RegionRecord = { ...region, dataKey };
    const text = Buffer.from(JSON.stringify(record));
    this.#sql.describe.run(this.#seal.close(`${this.#nodeId} ${id}`, text), id);
    if (keptBytes === Number.POSITIVE_INFINITY) return;
    const [first, last] = chunkIdRange(id);
    this.#sql.cut.run(first + Math.ceil(keptBytes / storedChunkBytes), last, -1);
  }

  #cacheRow(key: number, id: number, dataKey: string): Row {
    const row = { id, dataKey, seal: new RowCipher(Buffer.from(dataKey, 'base64')) };
    this.#rows.set(key, row);
    return row;
  }

  free(keys: readonly number[]): void {
    const ids = [...new Set(keys)].flatMap((key) => this.#rows.get(key)?.id ?? []);
    if (ids.length === 0) return;
    const work = () =>
      transact(this.#database, () => {
        for (const id of ids) {
          this.#sql.forget.run(id);
          this.#sql.leave.run(id);
        }
      });
    retryOnDiskFull(work, [() => this.#checkpoint('passive'), () => this.#reserve.release()]);
    for (const key of keys) this.#rows.delete(key);
  }

  sweep(): boolean {
    const id = this.#sql.left.get()?.['id'];
    if (id === undefined) {
      // Truncate the write-ahead log, because it still contains the data keys of freed regions.
      this.#checkpoint('truncate');
      this.#reserve.ensure();
      return false;
    }
    transact(this.#database, () => {
      const { changes } = this.#sql.cut.run(...chunkIdRange(Number(id)), rowsMax);
      if (Number(changes) < rowsMax) this.#sql.swept.run(id);
    });
    this.#database.exec(`pragma incremental_vacuum(${rowsMax * 8})`);
    this.#checkpointWhenLong();
    return true;
  }

  #checkpointWhenLong(): void {
    if (Number(this.#sql.log.get()?.['log']) >= logPagesMax) this.#checkpoint('passive');
  }

  #checkpoint(kind: 'passive' | 'truncate'): void {
    this.#database.exec(`pragma wal_checkpoint(${kind})`);
  }

  close(): void {
    this.#database.close();
    this.#reserve.reclaim();
  }
}

function newDataKey(): string {
  return randomBytes(32).toString('base64');
}

/** Returns the first and last row id that the region's chunks can have. */
function chunkIdRange(id: number): readonly [number, number] {
  return [id * piecesPerRegion, (id + 1) * piecesPerRegion - 1];
}

function statementsOf(database: DatabaseSync) {
  const sql = (text: string) => database.prepare(text);
  return {
    regions: sql('select id, sealed from regions where id >= ? order by id limit ?'),
    add: sql('insert into regions (sealed) values (zeroblob(0)) returning id'),
    describe: sql('update regions set sealed = ? where id = ?'),
    forget: sql('delete from regions where id = ?'),
    pieces: sql('select id, sealed from pieces where id between ? and ? order by id limit ?'),
    put: sql('insert or replace into pieces (id, sealed) values (?, ?)'),
    cut: sql(
      'delete from pieces where id in (select id from pieces where id between ? and ? limit ?)',
    ),
    leave: sql('insert into freed (id) values (?)'),
    left: sql('select id from freed limit 1'),
    swept: sql('delete from freed where id = ?'),
    log: sql('pragma wal_checkpoint(noop)'),
  };
}
