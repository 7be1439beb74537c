import { randomBytes } from 'node:crypto';
import type { DatabaseSync } from 'node:sqlite';
import { createNonceSource, makeAesGcmKey } from '../../cluster/gossip/cipher.ts';
import type { CipherKey } from '../../cluster/gossip/model/wire/key-ring.ts';
import { MusterError } from '../../lib/errors.ts';
import { Reserve, withRoom } from '../../platform/store/sqlite/ballast.ts';
import { openDatabase, transact } from '../../platform/store/sqlite/database.ts';
import { transactionsBehindDamage } from '../../platform/store/sqlite/wal-corruption.ts';
import { pieceBytes, type StoredChange, type StoredRegion } from '../model/persistent-regions.ts';

export interface RegionsFile {
  readonly path: string;
  /** Of the node, which opens the keys of its regions. */
  readonly key: Uint8Array;
  /** What was stored by another node is nothing here. */
  readonly nodeId: string;
}

/** Pieces have the number of their region, then their own. */
const piecesPerRegion = 2 ** 20;
const nonceBytes = 12;
/** Regions or pieces at a time. */
const rowsMax = 128;
/** The write-ahead log is moved into the database when it has so many pages of 4 KiB. */
const logPagesMax = 4000;

/** What is known of a region beside its bytes, as it can be read after a reboot. */
export type PersistedRegion = Omit<StoredRegion, 'seconds'> & {
  /** When its lease ends, since 1970: no other clock goes on over a reboot. */
  readonly endWallMs: number;
};

type PieceChange = Extract<StoredChange, { kind: 'piece' }>;
type RegionChange = Extract<StoredChange, { kind: 'region' }>;
export type PersistedChange =
  | PieceChange
  | (Omit<RegionChange, 'region'> & { readonly region: PersistedRegion });

/** What is stored of a region, sealed for its node. */
type Facts = PersistedRegion & {
  /** What its pieces are sealed with. */
  readonly dataKey: string;
};

/** What survives a reboot of the regions of a node: what the thread does, one method at a time. */
export interface RegionsEngine {
  /** Regions from this row on. @returns `next`: null: that was all; `damaged`: how many cannot be read */
  regions(from: number): {
    readonly regions: readonly PersistedRegion[];
    readonly damaged: number;
    readonly next: number | null;
  };
  /** Pieces of a region from this number on; without bytes: it is damaged. None: that was all. */
  pieces(key: number, from: number): readonly (readonly [number, Uint8Array | null])[];
  /** All or nothing; on stable storage when it returns. */
  store(changes: readonly PersistedChange[]): void;
  /** The same for regions that are gone. Also on a full disk. */
  free(keys: readonly number[]): void;
  /** Gives back some of the space of regions that are gone. False: there is no more. */
  sweep(): boolean;
  close(): void;
}

/** Throws errors of SQLite, of the system, and MusterError. */
export function openRegions(file: RegionsFile): RegionsEngine {
  const { path } = file;
  const lost = transactionsBehindDamage(path);
  if (lost > 0) {
    // SQLite itself would go back to the time before the damage without a word.
    throw new MusterError('INTERNAL', 'the write-ahead log of remote memory is damaged', {
      details: `${path}-wal: at least ${lost} changes were stored behind the damage`,
      suggestion: 'to have what was stored before them: muster down --kill-tasks, and delete it',
    });
  }
  const reserve = new Reserve(path);
  const database = withRoom(() => openDatabase(path), [() => reserve.spend()]);
  try {
    // The key of a region is overwritten when it is freed: what is left of its pieces says nothing then.
    database.exec('pragma secure_delete = fast');
    withRoom(() => database.exec(tables), [() => reserve.spend()]);
    reserve.make();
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

/** Encrypts, with a nonce of its own in front each time. */
class Seal {
  readonly #cipher: CipherKey;

  constructor(key: Uint8Array) {
    this.#cipher = makeAesGcmKey(key);
  }

  /** @param name of the place: it opens nowhere else */
  close(name: string, plain: Uint8Array): Uint8Array {
    const nonce = newNonce();
    return Buffer.concat([nonce, ...this.#cipher.seal(nonce, plain, Buffer.from(name))]);
  }

  /** Null: that is not what was stored there. */
  open(name: string, sealed: unknown): Uint8Array | null {
    if (!(sealed instanceof Uint8Array)) return null;
    const nonce = sealed.subarray(0, nonceBytes);
    const rest = sealed.subarray(nonceBytes);
    return this.#cipher.open(nonce, rest, Buffer.from(name)) ?? null;
  }
}
const newNonce = createNonceSource();

/** A region in the database. */
interface Row {
  readonly id: number;
  readonly dataKey: string;
  readonly seal: Seal;
}

class SqliteRegions implements RegionsEngine {
  readonly #nodeId: string;
  readonly #seal: Seal;
  readonly #database: DatabaseSync;
  readonly #reserve: Reserve;
  readonly #sql: ReturnType<typeof statementsOf>;
  /** By the key of the region, which is its handle. */
  readonly #rows = new Map<number, Row>();

  constructor({ nodeId, key }: RegionsFile, database: DatabaseSync, reserve: Reserve) {
    this.#nodeId = nodeId;
    this.#seal = new Seal(key);
    this.#database = database;
    this.#reserve = reserve;
    this.#sql = statementsOf(database);
  }

  regions(from: number): ReturnType<RegionsEngine['regions']> {
    const rows = this.#sql.regions.all(from, rowsMax);
    const regions = rows.flatMap(({ id, sealed }) => {
      const text = this.#seal.open(`${this.#nodeId} ${id}`, sealed);
      if (text === null) return [];
      // Only `#describe` writes them, and only this node can seal them.
      const { dataKey, ...region } = JSON.parse(Buffer.from(text).toString()) as Facts;
      this.#learn(region.key, Number(id), dataKey);
      return [region];
    });
    const last = Number(rows.at(-1)?.['id']);
    const damaged = rows.length - regions.length;
    return { regions, damaged, next: rows.length < rowsMax ? null : last + 1 };
  }

  pieces(key: number, from: number): ReturnType<RegionsEngine['pieces']> {
    const row = this.#rows.get(key);
    if (!row) return [];
    const [first, last] = placesOf(row.id);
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
            this.#describe(change.region, change.keptBytes);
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
    const [first] = placesOf(row.id);
    this.#sql.put.run(first + piece, row.seal.close(String(piece), bytes));
  }

  #describe(region: PersistedRegion, keptBytes: number): void {
    const { id, dataKey } =
      this.#rows.get(region.key) ??
      this.#learn(region.key, Number(this.#sql.add.get()?.['id']), newDataKey());
    const facts: Facts = { ...region, dataKey };
    const text = Buffer.from(JSON.stringify(facts));
    this.#sql.describe.run(this.#seal.close(`${this.#nodeId} ${id}`, text), id);
    if (keptBytes === Number.POSITIVE_INFINITY) return;
    const [first, last] = placesOf(id);
    this.#sql.cut.run(first + Math.ceil(keptBytes / pieceBytes), last, -1);
  }

  #learn(key: number, id: number, dataKey: string): Row {
    const row = { id, dataKey, seal: new Seal(Buffer.from(dataKey, 'base64')) };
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
    withRoom(work, [() => this.#checkpoint('passive'), () => this.#reserve.spend()]);
    for (const key of keys) this.#rows.delete(key);
  }

  sweep(): boolean {
    const id = this.#sql.left.get()?.['id'];
    if (id === undefined) {
      // Also the log had the keys.
      this.#checkpoint('truncate');
      this.#reserve.make();
      return false;
    }
    transact(this.#database, () => {
      const { changes } = this.#sql.cut.run(...placesOf(Number(id)), rowsMax);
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
    this.#reserve.keep();
  }
}

function newDataKey(): string {
  return randomBytes(32).toString('base64');
}

/** The first and the last that the pieces of a region can have. */
function placesOf(id: number): readonly [number, number] {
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
