/** Tests what is specific to the PostgreSQL store: bad input, TLS, lost commits, locks and backups. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, type TestContext, test } from 'node:test';
import { inspect } from 'node:util';
import { FaultyProxy } from '../../../../tests/support/faulty-proxy.ts';
import {
  pgbouncerSkipReason,
  postgresSkipReason,
  startPostgres,
  type TestPostgres,
} from '../../../../tests/support/postgres.ts';
import { createThrowawayAuthority } from '../../../../tests/support/throwaway-authority.ts';
import { timeoutMs, until } from '../../../../tests/support/until.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { platformLimits } from '../../limits.ts';
import { type PostgresAddress, parsePostgresUrl } from '../model.ts';
import { verifyBackup } from '../sqlite/backup.ts';
import {
  finishedTask,
  insert,
  newAttempt,
  newAudit,
  newTask,
  put,
  taskId,
  update,
} from '../testing/records.ts';
import { afterTest, storeAt, temporaryDirectory } from '../testing/sqlite-store.ts';
import { Connections, inTransaction, loadServer } from './connections.ts';
import { createPostgresStore, type PostgresStoreOptions } from './store.ts';

const longMs = 3_600_000;
const deadlines = { leaseMs: timeoutMs, commitMs: timeoutMs, readMs: timeoutMs };

describe('the PostgreSQL store', { skip: postgresSkipReason }, () => {
  let postgres: TestPostgres;
  let directory = '';

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'store-postgres-'));
    const certify = async (name: string) => {
      const { credentials } = await (await createThrowawayAuthority()).certify('db');
      writeFileSync(join(directory, name), credentials.caPem);
      return credentials;
    };
    await certify('other-ca.pem');
    postgres = await startPostgres({ tls: await certify('ca.pem') });
  });

  after(async () => {
    await postgres.stop();
    rmSync(directory, { recursive: true });
  });

  async function newDatabase(): Promise<PostgresAddress> {
    return {
      ...parsePostgresUrl(postgres.url(await postgres.createDatabase())),
      password: postgres.password,
    };
  }

  async function open(
    context: TestContext,
    address: PostgresAddress,
    options: Partial<PostgresStoreOptions> = {},
  ) {
    const store = createPostgresStore({
      clock: createSystemClock(),
      address,
      deadlines,
      ...options,
    });
    afterTest(context, () => store.close());
    await store.open();
    return store;
  }

  async function lead(context: TestContext, address: PostgresAddress) {
    const store = await open(context, address);
    assert.ok(await store.lease.acquire('leader', longMs));
    return store;
  }

  test('the server probes idle sessions, also after the client has reconnected', async (context) => {
    const connections = new Connections(
      await loadServer(await newDatabase(), createSystemClock()),
      1,
    );
    afterTest(context, async () => connections.close());
    const value = (expression: string) => connections.value(expression, [], timeoutMs);
    const hasKeepalives = async () =>
      (await value("current_setting('tcp_keepalives_idle')")) === '10';
    await until('the first session has keepalives', hasKeepalives);
    await value('pg_terminate_backend(pg_backend_pid())').catch(() => {});
    await until('the second session has keepalives', hasKeepalives);
  });

  test('a wrong login, database or port gives a clear error without the password', async (context) => {
    const address = await newDatabase();
    const cases = [
      [{ password: 'hunter2' }, 'INVALID_CONFIG', /rejected the login/],
      [{ password: null }, 'INVALID_CONFIG', /rejected the login/],
      [{ user: 'nobody' }, 'INVALID_CONFIG', /rejected the login/],
      [{ database: 'missing' }, 'INVALID_CONFIG', /does not exist/],
      [{ database: 'postgres' }, 'INVALID_CONFIG', /lacks a privilege/],
      [{ port: 1 }, 'UNAVAILABLE', /is unavailable/],
    ] as const;
    for (const [changes, code, message] of cases) {
      const opened = open(context, { ...address, ...changes });
      await assert.rejects(opened, { code, message });
      const shown = inspect(await opened.catch((error: unknown) => error));
      assert.ok(!shown.includes('hunter2') && !shown.includes(postgres.password), shown);
    }
  });

  test('sslmode encrypts the connection and verifies the server', async (context) => {
    const address = await newDatabase();
    const sslRootCert = join(directory, 'ca.pem');
    const otherCa = join(directory, 'other-ca.pem');
    await open(context, { ...address, sslMode: 'require' });
    // The certificate is valid for the proxy's address, but not for the server's own.
    const proxy = await FaultyProxy.start({ host: address.host, port: address.port });
    afterTest(context, () => proxy.close());
    const certified = { host: '127.0.0.1', port: proxy.port };
    await open(context, { ...address, ...certified, sslMode: 'verify-full', sslRootCert });
    await open(context, { ...address, sslMode: 'verify-ca', sslRootCert });
    const encrypted = `select bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid)
      where datname = '${address.database}' and usename = 'muster'`;
    assert.equal(await postgres.sql('postgres', encrypted), 't');
    const rejected: readonly Partial<PostgresAddress>[] = [
      { ...certified, sslMode: 'verify-full' },
      { ...certified, sslMode: 'verify-full', sslRootCert: otherCa },
      { sslMode: 'verify-ca', sslRootCert: otherCa },
      { sslMode: 'verify-full', sslRootCert },
    ];
    for (const changes of rejected) {
      await assert.rejects(
        open(context, { ...address, ...changes }),
        /verified TLS connection/,
        inspect(changes),
      );
    }
  });

  test('a server without TLS is not used in plain text when TLS is required', {
    skip: pgbouncerSkipReason,
  }, async (context) => {
    const address = await newDatabase();
    const plain = await postgres.startPgBouncer();
    for (const sslMode of ['require', 'verify-full'] as const)
      await assert.rejects(
        open(context, { ...address, port: plain.port, sslMode }),
        /verified TLS connection/,
      );
    await assert.rejects(
      open(context, { ...address, port: plain.port, password: 'wrong' }),
      /rejected the login/,
    );
  });

  test('a newer schema stops both a new controller and a running standby', async (context) => {
    const address = await newDatabase();
    const standby = await open(context, address);
    await postgres.sql(
      address.database,
      `insert into muster.schema_migrations values (999, '0999-next', '')`,
    );
    const newer = { code: 'INVALID_CONFIG', message: /newer Muster/ };
    await assert.rejects(open(context, address), newer);
    await assert.rejects(standby.lease.acquire('standby', longMs), newer);
    assert.equal(await standby.lease.holder(), null);
  });

  test('a database with another baseline is rejected as incompatible', async (context) => {
    const address = await newDatabase();
    await open(context, address);
    await postgres.sql(address.database, `update muster.schema_migrations set sha256 = 'other'`);
    await assert.rejects(open(context, address), {
      message: /incompatible version/,
      suggestion: /attempts\/volumes/,
    });
  });

  test('a member opens only the database of its own cluster', async (context) => {
    const address = await newDatabase();
    await assert.rejects(open(context, address, { clusterId: 'one' }), /contains no cluster/);
    await (await lead(context, address)).commit([
      put('settings', 'cluster', { id: 'one', name: 'home' }),
    ]);
    await open(context, address, { clusterId: 'one' });
    await assert.rejects(
      open(context, address, { clusterId: 'two' }),
      /belongs to another cluster/,
    );
  });

  test('a commit counter that decreased stops every controller until the loss is accepted', async (context) => {
    const address = await newDatabase();
    const leader = await lead(context, address);
    const standby = await open(context, address);
    await leader.commit([insert(newTask(1))]);
    await postgres.sql(
      address.database,
      'delete from muster.tasks; update muster.fence set counter = 0',
    );
    await assert.rejects(leader.commit([insert(newTask(2))]), { code: 'UNAVAILABLE' });
    assert.equal(await leader.lease.renew(), false);
    const lost = {
      code: 'INVALID_CONFIG',
      message: /lost acknowledged commits/,
      details: /from 1 .* to 0/,
    };
    await assert.rejects(leader.lease.acquire('leader', longMs), lost);
    await assert.rejects(standby.lease.acquire('standby', longMs), lost);
    await assert.rejects(open(context, address), lost);
    await open(context, address, { acceptsLoss: true });
    assert.ok(await leader.lease.acquire('leader', longMs));
    await leader.commit([insert(newTask(3))]);
    assert.deepEqual(await standby.activeTasks(), [newTask(3)]);
  });

  test('lost commits are detected even after a new leader has raised the counter again', async (context) => {
    const address = await newDatabase();
    const old = await lead(context, address);
    await old.commit([insert(newTask(1))]);
    await postgres.sql(
      address.database,
      `update muster.fence set counter = 0; update muster.lease set expires_at = '-infinity'`,
    );
    const next = await lead(context, address);
    for (const n of [2, 3]) await next.commit([insert(newTask(n))]);
    assert.equal(await old.lease.renew(), false);
    assert.equal(await next.lease.renew(), false);
    await assert.rejects(next.lease.acquire('next', longMs), /lost acknowledged commits/);
  });

  test('a blocked commit delays no renewal, and an abandoned transaction no takeover', async (context) => {
    const address = await newDatabase();
    const leader = await lead(context, address);
    const next = await open(context, address);
    const abandoned = inTransaction(
      await loadServer(address, createSystemClock()),
      '',
      async (statement) => {
        await statement('update muster.fence set counter = counter');
        // The commit may be applied or rejected, depending on which session ends first.
        const blocked = Promise.allSettled([leader.commit([insert(newTask(1))])]);
        const waiting = 'select count(*) from pg_locks where not granted';
        await until(
          'the commit waits',
          async () => (await postgres.sql('postgres', waiting)) !== '0',
        );
        assert.equal(await leader.lease.renew(), true);
        await leader.lease.release();
        assert.ok(await next.lease.acquire('next', longMs));
        await blocked;
        await next.commit([insert(newTask(2))]);
      },
    );
    await assert.rejects(abandoned, { code: 'UNAVAILABLE' });
    assert.deepEqual(await next.task(taskId(2)), newTask(2));
  });

  test('the leader continues after the server has closed its connections', async (context) => {
    const address = await newDatabase();
    const store = await lead(context, address);
    await store.commit([insert(newTask(1))]);
    await postgres.sql(
      'postgres',
      `select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = '${address.database}'`,
    );
    await until('the lease is renewed', () => store.lease.renew());
    await store.commit([insert(newTask(2))]);
    assert.deepEqual(await store.taskCounts(), { queued: 2 });
  });

  test('long keys are stored, and NUL in a query matches nothing', async (context) => {
    const store = await lead(context, await newDatabase());
    const name = randomBytes(10_000).toString('hex');
    await store.commit([
      put('nodes', name, 1),
      insert(newTask(1, { spec: { name, command: ['true'] } })),
    ]);
    assert.equal(await store.document('nodes', name), 1);
    assert.equal((await store.tasks({ name }, { offset: 0, limit: 1, isCounted: true })).total, 1);
    assert.equal(
      (await store.tasks({ name: 'a\0' }, { offset: 0, limit: 1, isCounted: true })).total,
      0,
    );
    assert.equal(await store.task('a\0'), undefined);
    assert.equal(await store.document('a\0', 'b\ud800'), undefined);
  });

  test('the history is limited by size and by the number of attempts', async (context) => {
    const store = await lead(context, await newDatabase());
    const spec = { command: ['x'.repeat(10_000)] };
    const { retainedAttemptsMax } = platformLimits;
    await store.commit([
      insert(finishedTask(0)),
      ...Array.from({ length: 100 }, (_, n) =>
        insert(finishedTask(n + 1, { owner: 'large', spec })),
      ),
      ...Array.from(
        { length: retainedAttemptsMax + 2 },
        (_, n) => ({ kind: 'attempt.put', attempt: newAttempt(0, n + 1) }) as const,
      ),
    ]);
    while ((await store.prune({ finishedTasksMax: 1000, auditMax: 0, bytesMax: 700_000 })) > 0);
    assert.deepEqual(await store.taskCounts(), { completed: 51 });
    assert.ok(await store.task(taskId(100)));
    const attempts = await store.attempts(taskId(0));
    assert.deepEqual([attempts.length, attempts[0]?.attempt], [retainedAttemptsMax, 3]);
  });

  test('a backup is a private SQLite file with a consistent snapshot', async (context) => {
    const store = await lead(context, await newDatabase());
    const tasks = Array.from({ length: 450 }, (_, n) => newTask(n));
    const attempt = newAttempt(7, 1);
    await store.commit([
      ...tasks.map(insert),
      { kind: 'attempt.put', attempt },
      { kind: 'audit.append', audit: newAudit(1) },
    ]);
    const write = (n: number) =>
      store.commit([put('settings', 'n', n), update(newTask(449, { retries: n }))]);
    await write(0);
    const target = temporaryDirectory(context);
    const path = join(target, 'backup.sqlite');
    const isDone = { value: false };
    const backup = store.backup(path).finally(() => {
      isDone.value = true;
    });
    for (let n = 1; !isDone.value; n++) await write(n);
    await backup;
    assert.deepEqual(readdirSync(target), ['backup.sqlite']);
    assert.equal(statSync(path).mode & 0o777, 0o600);
    assert.equal(verifyBackup(path).tasks, 450);
    await assert.rejects(store.backup(path), { code: 'CONFLICT' });
    const copy = storeAt(context, path);
    await copy.open();
    assert.deepEqual((await copy.activeTasks()).slice(0, -1), tasks.slice(0, -1));
    assert.equal((await copy.task(taskId(449)))?.retries, await copy.document('settings', 'n'));
    assert.deepEqual(await copy.attempts(taskId(7)), [attempt]);
    assert.deepEqual((await copy.audit({ offset: 0, limit: 9 })).items, [newAudit(1)]);
  });
});
