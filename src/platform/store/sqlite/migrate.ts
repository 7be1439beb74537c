/** Schema migrations for the SQLite store. */
import { createHash } from 'node:crypto';
import type { DatabaseSync } from 'node:sqlite';
import { MusterError } from '../../../lib/errors.ts';
import { transact } from './database.ts';
import baseline from './migrations/0001-baseline.sql' with { type: 'text' };

/**
 * Applies all pending migrations in one transaction, so that a crash leaves either the old schema
 * or the new one. Throws INVALID_CONFIG in the same cases as `pendingMigrations`.
 */
export function migrate(database: DatabaseSync, available: readonly Migration[]): void {
  const pending = pendingMigrations(available, appliedMigrations(database));
  if (pending.length === 0) return;
  transact(database, () => {
    for (const migration of pending) apply(database, migration);
  });
}

/** Whether `migrate` would change a database that is not new. Throws like `pendingMigrations`. */
export function needsMigration(database: DatabaseSync, available: readonly Migration[]): boolean {
  const applied = appliedMigrations(database);
  return applied.length > 0 && pendingMigrations(available, applied).length > 0;
}

/**
 * Throws INVALID_CONFIG if the database cannot be migrated, and INVALID_ARGUMENT if it is not
 * Muster's.
 */
export function checkMigrations(database: DatabaseSync, available: readonly Migration[]): void {
  const applied = appliedMigrations(database);
  pendingMigrations(available, applied);
  if (applied.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the file is not a Muster database', {
      suggestion: 'use a file written by muster admin backup',
    });
  }
}

function apply(database: DatabaseSync, migration: Migration): void {
  database.exec(`create table if not exists schema_migrations (
    number integer primary key, name text not null, sha256 text not null, applied_at integer not null
  ) strict`);
  database.exec(migration.sql);
  database
    .prepare('insert into schema_migrations values (?, ?, ?, unixepoch() * 1000)')
    .run(migration.number, migration.name, migration.sha256);
}

function appliedMigrations(database: DatabaseSync): readonly AppliedMigration[] {
  const exists = database
    .prepare("select 1 from sqlite_schema where name = 'schema_migrations'")
    .get();
  if (exists === undefined) return [];
  return database
    .prepare('select number, name, sha256 from schema_migrations order by number')
    .all()
    .map((row) => ({
      number: Number(row['number']),
      name: String(row['name']),
      sha256: String(row['sha256']),
    }));
}

/** One numbered schema migration, as read from its file. */
export interface Migration {
  /** Starts at 1, without gaps. */
  readonly number: number;
  /** The file name without its extension, such as `0001-baseline`. */
  readonly name: string;
  /** SHA-256 of the file, lower-case hex. */
  readonly sha256: string;
  readonly sql: string;
}

/** A migration recorded in the database's `schema_migrations` table. */
interface AppliedMigration {
  readonly number: number;
  readonly name: string;
  readonly sha256: string;
}

/**
 * Returns the migrations that have not been applied. Throws INVALID_CONFIG if a newer Muster wrote
 * the database, or if an applied migration's file has changed.
 */
export function pendingMigrations(
  available: readonly Migration[],
  applied: readonly AppliedMigration[],
): readonly Migration[] {
  for (const step of applied) {
    const bundled = available.find(({ number }) => number === step.number);
    if (bundled === undefined) {
      throw new MusterError('INVALID_CONFIG', 'the database is from a newer Muster', {
        details: `the database has migration ${step.name}, but the latest in this version is ${available.at(-1)?.name}`,
        suggestion:
          'use the newer Muster, or follow “Downgrade” in docs/guides/upgrade.md, which loses all changes since the upgrade, including revocations',
      });
    }
    if (bundled.sha256 !== step.sha256) {
      throw new MusterError(
        'INVALID_CONFIG',
        'the database is from an incompatible version of Muster',
        {
          details: `${step.name} was applied with SHA-256 ${step.sha256}, but this version has ${bundled.sha256}`,
          suggestion:
            'use the version that wrote it, or create a new cluster with an empty database; the database is unchanged, and each node keeps its volumes in MUSTER_HOME/attempts/volumes',
        },
      );
    }
  }
  const newest = Math.max(0, ...applied.map((step) => step.number));
  return available.filter((step) => step.number > newest);
}

/** The files in `migrations/`, by name without the extension. */
const files: Readonly<Record<string, string>> = {
  '0001-baseline': baseline,
};

/**
 * Returns the bundled migrations. Do not call this in the store's thread, where hashing them would
 * use an extra 1 MB of memory.
 */
export function bundledMigrations(): readonly Migration[] {
  return Object.entries(files).map(([file, sql]) => ({
    number: Number(file.slice(0, 4)),
    name: file,
    sha256: createHash('sha256').update(sql).digest('hex'),
    sql,
  }));
}
