/** Tests `muster store migrate`, and restores of a PostgreSQL store, with a real controller. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import {
  postgresSkipReason,
  startPostgres,
  type TestPostgres,
} from '../../tests/support/postgres.ts';
import { until } from '../../tests/support/until.ts';
import { runCli, startCli } from '../cli/testing.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { parsePostgresUrl } from '../platform/store/model.ts';
import { createPostgresStore } from '../platform/store/postgres/store.ts';
import { verifyBackup } from '../platform/store/sqlite/backup.ts';
import { put } from '../platform/store/testing/records.ts';
import type { MigratedStore } from './model/store-migration.ts';

/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.55.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const settings = '# A comment\nname = "migrant"\n';

// The tests run in order, and each continues from the state that the previous one left.
describe('muster store migrate', { skip: postgresSkipReason }, () => {
  let postgres: TestPostgres;
  let directory = '';
  let home = '';
  let database = '';
  let url = '';
  let sqliteAccess = {};

  const toPostgres = (target = url) => [
    'store',
    'migrate',
    target,
    '--password-file',
    postgres.passwordFile,
  ];
  const configText = () => readFile(join(home, 'muster.toml'), 'utf8');
  const sql = (statements: string) => postgres.sql(database, statements);

  async function accessOf(name: string) {
    const { uid, gid, mode } = await stat(join(home, name));
    return { uid, gid, mode };
  }

  async function succeed(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runCli(args, { home });
    assert.equal(code, 0, stderr);
    return stdout;
  }

  /** Asserts that the command fails, shows no password and leaves the settings unchanged. */
  async function assertRefused(args: readonly string[], message: RegExp): Promise<void> {
    const text = await configText();
    const { code, stderr } = await runCli(args, { home });
    assert.notEqual(code, 0);
    assert.match(stderr, message);
    assert.ok(!stderr.includes(postgres.password));
    assert.equal(await configText(), text);
  }

  async function openDatabase(target: string) {
    const address = { ...parsePostgresUrl(target), password: postgres.password };
    const store = createPostgresStore({ address, clock: createSystemClock() });
    await store.open();
    return store;
  }

  before(async () => {
    postgres = await startPostgres();
    database = await postgres.createDatabase();
    url = postgres.url(database);
    directory = await mkdtemp(join(tmpdir(), 'store-migrate-'));
    home = join(directory, 'home');
    await mkdir(home);
    await writeFile(join(home, 'muster.toml'), settings, { mode: 0o640 });
    await succeed('up', '--detach', '--bind', bind);
    // A task that is retried leaves records of its attempts.
    await runCli(['run', '--name', 'before', '--retries', '1', '--', 'false'], { home });
    sqliteAccess = await accessOf('store.sqlite');
  });

  after(async () => {
    await runCli(['down', '--kill-tasks'], { home });
    await postgres.stop();
    await rm(directory, { recursive: true, force: true });
  });

  test('a running controller, a password in the URL and a target with data are refused', async () => {
    await assertRefused(toPostgres(), /while the controller is running/);
    await succeed('down');
    await assertRefused(toPostgres(url.replace('@', `:${postgres.password}@`)), /--password-file/);
    await assertRefused(['store', 'migrate', url], /rejected the login/);
    await assertRefused(['store', 'migrate', 'sqlite'], /already uses SQLite/);
    const used = postgres.url(await postgres.createDatabase());
    const other = await openDatabase(used);
    await other.lease.acquire('other', 3_600_000);
    await other.commit([put('settings', 'cluster', { id: 'other' })]);
    await assertRefused(toPostgres(used), /node other holds the leader lease/);
    await other.close();
    await assertRefused(toPostgres(used), /target store is not empty/);
  });

  test('a copy that differs from the store is discarded', async () => {
    await (await openDatabase(url)).close();
    await sql(`create function tamper() returns trigger language plpgsql as 'begin new.actor := 1; return new; end';
      create trigger tamper before insert on muster.audit for each row execute function tamper()`);
    await assertRefused(toPostgres(), /copy differs from the store/);
    assert.equal(await sql('select count(*) from muster.documents'), '0');
  });

  test('Ctrl-C during the copy changes nothing', async () => {
    // The audit log is copied last. This trigger holds the copy there until the client disconnects.
    await sql(`alter database ${database} set client_connection_check_interval = 50;
      create or replace function tamper() returns trigger language plpgsql as 'begin perform pg_sleep(600); end'`);
    const command = startCli(toPostgres(), { home });
    const sleepers = `select count(*) from pg_stat_activity where wait_event = 'PgSleep'`;
    await until('the copy is nearly complete', async () => (await sql(sleepers)) === '1');
    command.kill('SIGINT');
    await once(command, 'close');
    await until('the copy has ended', async () => (await sql(sleepers)) === '0');
    await sql('drop function tamper cascade');
    assert.equal(await sql('select count(*) from muster.documents'), '0');
    assert.equal(await configText(), settings);
  });

  test('a migration updates the setting, keeps the old store, and can be resumed', async () => {
    const configAccess = await accessOf('muster.toml');
    const migrate = async (): Promise<MigratedStore> =>
      JSON.parse(await succeed(...toPostgres(), '--format', 'json'));
    const first = await migrate();
    // Recreate the state after an interruption between the copy and the update of the setting.
    await rename(first.old_store, join(home, 'store.sqlite'));
    await writeFile(join(home, 'muster.toml'), settings);
    const { old_store: kept, tasks, attempts } = await migrate();
    assert.deepEqual([tasks, attempts, existsSync(kept)], [1, 2, true]);
    assert.equal(await sql('select name from muster.tasks'), 'before');
    assert.equal(
      await configText(),
      `store_password_file = "${postgres.passwordFile}"\nstore = "${url}"\n${settings}`,
    );
    assert.deepEqual(await accessOf('muster.toml'), configAccess);
    assert.doesNotMatch((await runCli(['doctor'], { home })).stdout, /has lost/);
  });

  test('the controller refuses the database of another cluster', async () => {
    const other = postgres.url(await postgres.createDatabase());
    const store = await openDatabase(other);
    await store.lease.acquire('other', 3_600_000);
    await store.commit([put('settings', 'cluster', { id: 'other', name: 'office' })]);
    await store.close();
    const { code, stderr } = await runCli(['up', '--detach', '--bind', bind], {
      home,
      env: { MUSTER_STORE: other },
    });
    assert.equal(code, 3);
    assert.match(stderr, /belongs to another cluster.*office/s);
  });

  test('the store migrates back to SQLite, unless another controller could use the database', async () => {
    const toSqlite = ['store', 'migrate', 'sqlite'];
    const other = await openDatabase(url);
    await other.lease.acquire('other', 3_600_000);
    await assertRefused(toSqlite, /node other holds the leader lease/);
    await other.commit([
      put('nodes', 'other', { id: 'other', name: 'nas', state: 'active', roles: ['controller'] }),
    ]);
    await other.close();
    await assertRefused(toSqlite, /other controllers.*nas/s);
    await sql(`delete from muster.documents where id = 'other'`);
    await succeed(...toSqlite);
    assert.match(await configText(), /^store = "sqlite"$/m);
    assert.deepEqual(await accessOf('store.sqlite'), sqliteAccess);
    assert.deepEqual(
      (await readdir(home)).filter((name) => name.includes('unverified')),
      [],
    );
    assert.notEqual(await sql('select count(*) from muster.tasks'), '0');
    await succeed('up', '--detach', '--bind', bind);
    assert.match(await succeed('tasks', 'list'), /before/);
  });

  test('a backup whose settings name PostgreSQL is restored as a SQLite store', async () => {
    await writeFile(join(home, 'muster.toml'), `store = "${url}"\n${settings}`);
    const backup = join(directory, 'backup');
    await succeed('admin', 'backup', backup);
    const restored = join(directory, 'restored');
    const { code, stderr } = await runCli(['admin', 'restore', '--force', backup], {
      home: restored,
    });
    assert.equal(code, 0, stderr);
    assert.match(stderr, /the restored store is SQLite/);
    assert.equal(
      await readFile(join(restored, 'muster.toml'), 'utf8'),
      `store = "sqlite"\n${settings}`,
    );
    assert.equal(verifyBackup(join(restored, 'store.sqlite')).hasCluster, true);
    // No daemon has used this directory, so the command copies the store in its own process.
    const migrated = await runCli(toPostgres(postgres.url(await postgres.createDatabase())), {
      home: restored,
    });
    assert.equal(migrated.code, 0, migrated.stderr);
  });
});
