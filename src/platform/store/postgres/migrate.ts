/** Schema migrations for the PostgreSQL store. */
import { createHash } from 'node:crypto';
import { MusterError } from '../../../lib/errors.ts';
import { type Migration, pendingMigrations } from '../sqlite/migrate.ts';
import type { Connections } from './connections.ts';
import baseline from './migrations/0001-baseline.sql' with { type: 'text' };

/** The files in `migrations/`, by name without the extension. */
const files: Readonly<Record<string, string>> = {
  '0001-baseline': baseline,
};

const migrations: readonly Migration[] = Object.entries(files).map(([name, sql]) => ({
  number: Number(name.slice(0, 4)),
  name,
  sha256: createHash('sha256').update(sql).digest('hex'),
  sql,
}));

/** The number of the last migration that this version has. */
export const schemaVersion = migrations.length;

/** The oldest release of PostgreSQL that the store is tested with. */
const serverVersionMin = 15;
const migrationMs = 600_000;

/**
 * Applies all pending migrations in one transaction. Rejects with INVALID_CONFIG if the server is not
 * suitable, or in the same cases as `pendingMigrations`.
 */
export async function migrate(connections: Connections, deadlineMs: number): Promise<void> {
  const pending = await readPending(connections, deadlineMs);
  if (pending.length === 0) return;
  try {
    await connections.script(scriptOf(pending), migrationMs);
  } catch (error) {
    // Another controller may have applied the same migrations first.
    if ((await readPending(connections, deadlineMs)).length > 0) throw error;
  }
}

async function readPending(
  connections: Connections,
  deadlineMs: number,
): Promise<readonly Migration[]> {
  const [version, encoding, hasSchema] = await connections.value<[number, string, boolean]>(
    `json_build_array(current_setting('server_version_num')::int / 10000,
       current_setting('server_encoding'), to_regclass('muster.schema_migrations') is not null)`,
    [],
    deadlineMs,
  );
  if (version < serverVersionMin || encoding !== 'UTF8') {
    throw new MusterError('INVALID_CONFIG', 'the PostgreSQL database is not supported', {
      details: `it has version ${version} and the encoding ${encoding}`,
      suggestion: `use PostgreSQL ${serverVersionMin} or later, and a database with the encoding UTF8`,
    });
  }
  if (!hasSchema) return migrations;
  const applied = 'array(select m from muster.schema_migrations m order by number)';
  return pendingMigrations(migrations, await connections.value(applied, [], deadlineMs));
}

/**
 * Renders the SQL of the migrations. Each is recorded first, so the primary key stops a concurrent run
 * before it changes anything.
 */
function scriptOf(pending: readonly Migration[]): string {
  const setup = `create schema if not exists muster;
    create table if not exists muster.schema_migrations (number integer primary key, name text not null,
      sha256 text not null, applied_at timestamptz not null default now());`;
  const steps = pending.map(
    ({ number, name, sha256, sql }) =>
      `insert into muster.schema_migrations values (${number}, '${name}', '${sha256}');\n${sql}`,
  );
  return [setup, ...steps].join('\n');
}
