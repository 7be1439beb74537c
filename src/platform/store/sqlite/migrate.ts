import { createHash } from 'node:crypto';
import type { DatabaseSync } from 'node:sqlite';
import { MusterError } from '../../../lib/errors.ts';
import { transact } from './database.ts';
import initial from './migrations/0001-initial.sql' with { type: 'text' };
import groups from './migrations/0002-groups.sql' with { type: 'text' };
import arrays from './migrations/0003-arrays.sql' with { type: 'text' };
import assigned from './migrations/0004-assigned.sql' with { type: 'text' };
import listed from './migrations/0005-listed.sql' with { type: 'text' };
import states from './migrations/0006-states.sql' with { type: 'text' };

/**
 * Brings the schema up to date: all pending steps in one transaction, so that a crash leaves either
 * the old schema or the new one. Rejects with INVALID_CONFIG as `pendingMigrations` says.
 */
export function migrate(database: DatabaseSync, available: readonly Migration[]): void {
  const pending = pendingMigrations(available, appliedMigrations(database));
  if (pending.length === 0) return;
  transact(database, () => {
    for (const migration of pending) apply(database, migration);
  });
}

/** Throws INVALID_CONFIG unless `migrate` could bring this database up to date. */
export function checkMigrations(database: DatabaseSync, available: readonly Migration[]): void {
  const applied = appliedMigrations(database);
  pendingMigrations(available, applied);
  if (applied.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'this is not a database of Muster', {
      suggestion: 'name a file that muster backup has written',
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

/** One numbered step of an engine's schema, as its file says. */
export interface Migration {
  /** From 1, without gaps. */
  readonly number: number;
  /** File name without the ending, e.g. `0001-initial`. */
  readonly name: string;
  /** SHA-256 of the file, lower-case hex. */
  readonly sha256: string;
  readonly sql: string;
}

/** A step that a database has behind it, as its table `schema_migrations` says. */
interface AppliedMigration {
  readonly number: number;
  readonly name: string;
  readonly sha256: string;
}

/**
 * What is still to be applied. Throws INVALID_CONFIG when the database is from a newer Muster, or
 * when a step that it has behind it was changed afterwards.
 */
export function pendingMigrations(
  available: readonly Migration[],
  applied: readonly AppliedMigration[],
): readonly Migration[] {
  for (const step of applied) {
    const ours = available.find(({ number }) => number === step.number);
    if (ours === undefined) {
      throw new MusterError('INVALID_CONFIG', 'the database is from a newer Muster', {
        details: `it has migration ${step.name}, the newest known here is ${available.at(-1)?.name}`,
        suggestion: 'install the newer Muster again, or restore a backup made with this one',
      });
    }
    if (ours.sha256 !== step.sha256) {
      throw new MusterError('INVALID_CONFIG', 'an applied database migration was changed', {
        details: `${step.name} was applied as ${step.sha256}, here it is ${ours.sha256}`,
        suggestion: 'install an unmodified release of Muster',
      });
    }
  }
  const newest = Math.max(0, ...applied.map((step) => step.number));
  return available.filter((step) => step.number > newest);
}

/** Every file of `migrations/`, by its name without the ending. */
const files: Readonly<Record<string, string>> = {
  '0001-initial': initial,
  '0002-groups': groups,
  '0003-arrays': arrays,
  '0004-assigned': assigned,
  '0005-listed': listed,
  '0006-states': states,
};

/** The steps of this engine's schema. Not for the store's thread, where their hashes would cost 1 MB. */
export function ownMigrations(): readonly Migration[] {
  return Object.entries(files).map(([file, sql]) => ({
    number: Number(file.slice(0, 4)),
    name: file,
    sha256: createHash('sha256').update(sql).digest('hex'),
    sql,
  }));
}
