/**
 * Connections to PostgreSQL. Every statement has a deadline, because the client library waits
 * indefinitely when packets are dropped. No statement depends on session state, so that a pooler in
 * transaction mode works.
 */
import { readFile } from 'node:fs/promises';
import { errorText, MusterError, succeeds } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { describeAddress, type PostgresAddress } from '../model.ts';
import type { Cell } from '../rows.ts';
import { fromPostgresError } from './errors.ts';

/** A server address, the CA certificates that it names, and a clock for deadlines. */
export interface Server extends PostgresAddress {
  readonly caPem: string | null;
  readonly clock: Clock;
}

/** Rejects with INVALID_CONFIG if the CA certificates cannot be read. */
export async function loadServer(address: PostgresAddress, clock: Clock): Promise<Server> {
  if (address.sslRootCert === null) return { ...address, clock, caPem: null };
  try {
    return { ...address, clock, caPem: await readFile(address.sslRootCert, 'utf8') };
  } catch (error) {
    throw new MusterError('INVALID_CONFIG', 'the sslrootcert file cannot be read', {
      details: errorText(error),
      suggestion: 'check the path, and make the file readable by all users',
    });
  }
}

/** Runs one statement, and resolves with the parsed JSON text in the first column of each row. */
export type Statement = <Value>(sql: string, values?: readonly Cell[]) => Promise<Value[]>;

/** A fixed number of connections, which are opened on demand. Each runs one statement at a time. */
export class Connections {
  readonly #server: Server;
  /** A null entry is a connection that is not open. */
  readonly #idle: (Bun.SQL | null)[];
  readonly #busy = new Set<Bun.SQL>();
  readonly #waiting = new Set<(client: Bun.SQL | null) => void>();
  #isClosed = false;

  constructor(server: Server, count: number) {
    this.#server = server;
    this.#idle = Array.from({ length: count }, () => null);
  }

  /**
   * Evaluates an SQL expression, and resolves with its value converted to JSON. The deadline includes
   * the wait for a connection.
   */
  async value<Value>(
    expression: string,
    values: readonly Cell[],
    deadlineMs: number,
  ): Promise<Value> {
    const sql = `select coalesce(to_json(${expression})::text, 'null')`;
    const [value] = await this.#use(deadlineMs, (client) => run<Value>(client, sql, values));
    // A select without a from clause returns exactly one row.
    return value as Value;
  }

  /** Runs several statements as one transaction. The server receives all of them before it starts. */
  async script(sql: string, deadlineMs: number): Promise<void> {
    await this.#use(deadlineMs, async (client) => void (await client.unsafe(sql).simple()));
  }

  /** Closes all connections. Statements in progress reject. */
  close(): void {
    this.#isClosed = true;
    for (const client of [...this.#idle, ...this.#busy]) discard(client);
  }

  async #use<Result>(
    deadlineMs: number,
    work: (client: Bun.SQL) => Promise<Result>,
  ): Promise<Result> {
    const { promise: turn, resolve: start } = Promise.withResolvers<Bun.SQL | null>();
    if (this.#idle.length > 0) start(this.#idle.pop() ?? null);
    else this.#waiting.add(start);
    let client: Bun.SQL | null = null;
    const inTurn = async () => {
      client = await turn;
      if (this.#isClosed) throw new MusterError('UNAVAILABLE', 'the store is not open');
      client ??= connect(this.#server);
      this.#busy.add(client);
      return await work(client);
    };
    try {
      const result = await withDeadline(this.#server, deadlineMs, inTurn());
      this.#handOver(client, client);
      return result;
    } catch (error) {
      // The state of the connection is unknown, so replace it.
      discard(client);
      if (!this.#waiting.delete(start)) this.#handOver(client, null);
      throw error;
    }
  }

  #handOver(used: Bun.SQL | null, next: Bun.SQL | null): void {
    if (used !== null) this.#busy.delete(used);
    const [start] = this.#waiting;
    if (start === undefined) return void this.#idle.push(next);
    this.#waiting.delete(start);
    start(next);
  }
}

/** Deadline of each statement in a transaction that copies a whole store. */
const transactionStatementMs = 120_000;

/**
 * Runs `work` in a transaction on a new connection. The transaction is rolled back if `work` rejects
 * or the process exits.
 * @param mode The options of the `begin` statement.
 */
export async function inTransaction<Result>(
  server: Server,
  mode: string,
  work: (statement: Statement) => Promise<Result>,
): Promise<Result> {
  const client = connect(server);
  try {
    // Reserve a connection. The pool would reopen a failed one, and later statements would then run
    // outside the transaction.
    const reserved = await withDeadline(server, transactionStatementMs, client.reserve());
    const statement: Statement = (sql, values = []) =>
      withDeadline(server, transactionStatementMs, run(reserved, sql, values));
    await statement(`begin ${mode}`);
    // Set a timeout, so that the server releases the locks if this machine fails during the
    // transaction.
    await statement(`set local idle_in_transaction_session_timeout = ${transactionStatementMs}`);
    const result = await work(statement);
    await statement('commit');
    return result;
  } finally {
    discard(client);
  }
}

/**
 * Makes the server close a session about 25 seconds after its machine has disappeared. By default that
 * takes two hours, so repeated power cuts would use up `max_connections`. PgBouncer rejects these
 * settings as startup parameters.
 */
const enableKeepalives = `select set_config('tcp_keepalives_idle', '10', false),
  set_config('tcp_keepalives_interval', '5', false), set_config('tcp_keepalives_count', '3', false),
  set_config('tcp_user_timeout', '25000', false)`;

function connect({ host, port, database, user, password, sslMode, caPem }: Server): Bun.SQL {
  const isVerified = sslMode.startsWith('verify');
  // The client falls back to the PG* environment variables for every option that is not set.
  const client: Bun.SQL = new Bun.SQL({
    url: `postgres://${host.includes(':') ? `[${host}]` : host}:${port}/?sslmode=${sslMode}`,
    database,
    username: user,
    password: () => password ?? '',
    ...(isVerified && { tls: { rejectUnauthorized: true, ...(caPem !== null && { ca: caPem }) } }),
    max: 1,
    prepare: false,
    connection: { application_name: 'muster', client_encoding: 'UTF8' },
    // The client reconnects by itself. If this statement fails, the caller's statement fails too.
    onconnect: (error) => {
      if (!error) void succeeds(client.unsafe(enableKeepalives).simple());
    },
  });
  return client;
}

function discard(client: Bun.SQL | null): void {
  client?.close({ timeout: 0 }).catch(() => {});
}

async function run<Value>(
  client: Bun.Queries,
  sql: string,
  values: readonly Cell[],
): Promise<Value[]> {
  // PostgreSQL rejects text that contains NUL. No stored text contains it, and null matches nothing.
  const texts = values.map((value) =>
    value === null || String(value).includes('\0') ? null : String(value),
  );
  const rows = await client.unsafe(sql, texts).values();
  // The caller's statement determines the shape.
  return Array.from(rows, ([json]) => JSON.parse(String(json)) as Value);
}

async function withDeadline<Result>(
  server: Server,
  deadlineMs: number,
  work: Promise<Result>,
): Promise<Result> {
  const { promise: expired, reject } = Promise.withResolvers<never>();
  const expire = () =>
    reject(
      new MusterError('UNAVAILABLE', 'PostgreSQL did not respond in time', {
        details: `${describeAddress(server)}: no response within ${Math.round(deadlineMs)} ms`,
        suggestion: 'check the database server and the network',
      }),
    );
  const cancel = server.clock.after(deadlineMs, expire);
  try {
    return await Promise.race([work, expired]);
  } catch (error) {
    throw fromPostgresError(error, server);
  } finally {
    cancel();
  }
}
