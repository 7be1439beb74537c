/** Starts temporary PostgreSQL and PgBouncer servers for tests and benchmarks. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, globSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { until } from './until.ts';

const run = promisify(execFile);
const initdb = globSync('/usr/lib/postgresql/*/bin/initdb').toSorted().at(-1);
const pgbouncer = ['/usr/sbin/pgbouncer', '/usr/bin/pgbouncer'].find(existsSync);
const isRoot = process.getuid?.() === 0;

/** The reason to skip tests that need PostgreSQL, or false. */
export const postgresSkipReason = initdb === undefined && 'the postgresql package is not installed';
export const pgbouncerSkipReason =
  postgresSkipReason || (pgbouncer === undefined && 'the pgbouncer package is not installed');

export interface PostgresOptions {
  /** The address to listen on. Default: a loopback address that is unique to this server. */
  readonly host?: string;
  /** Default: 15432, because the system's own server may listen on 5432. */
  readonly port?: number;
  /** A command that runs the server, such as `nsenter` to enter a network namespace. */
  readonly wrapper?: readonly string[];
  /** A directory of the server's user, as `wrapper` sees it. Default: a temporary one. */
  readonly data?: string;
  /** Keeps fsync enabled. Default: false. */
  readonly isDurable?: boolean;
  /** Enables TLS with this certificate. */
  readonly tls?: { readonly keyPem: string; readonly certificatePem: string };
}

/** A server that accepts TCP connections from the user `muster`, who is not a superuser. */
export interface PostgresEndpoint {
  readonly host: string;
  readonly port: number;
  /** Returns a URL with `sslmode=disable` and without the password. */
  url(database: string): string;
}

export interface TestPostgres extends PostgresEndpoint {
  readonly password: string;
  /** A file with mode 0600 that contains the password. */
  readonly passwordFile: string;
  /** The URL of the superuser on the server's Unix socket. */
  readonly socketUrl: string;
  /** Creates an empty database that `muster` owns, and returns its name. */
  createDatabase(): Promise<string>;
  /** Runs statements as the superuser, over the Unix socket. Returns the rows as `psql` prints them. */
  sql(database: string, statements: string): Promise<string>;
  /** Starts PgBouncer in transaction mode, on the next port. It stops together with the server. */
  startPgBouncer(): Promise<PostgresEndpoint>;
  /** Ends the server without a checkpoint, and starts it again after `repair`. */
  restart(repair: () => Promise<unknown>): Promise<void>;
  stop(): Promise<void>;
}

/** Starts Debian's PostgreSQL. The server exits if this process does. */
export async function startPostgres(options: PostgresOptions = {}): Promise<TestPostgres> {
  if (initdb === undefined)
    throw new Error('PostgreSQL is not installed; run: apt install postgresql');
  const { host = unusedAddress(), port = 15_432, wrapper = [] } = options;
  const directory = await mkdtemp(join(tmpdir(), 'muster-postgres-'));
  const password = randomBytes(12).toString('hex');
  const write = async (name: string, text: string) => {
    await writeFile(join(directory, name), text, { mode: 0o600 });
    if (isRoot) await run('chown', ['postgres', directory, join(directory, name)]);
    return join(directory, name);
  };
  const settings = {
    listen_addresses: host,
    port,
    unix_socket_directories: directory,
    hba_file: await write('hba.conf', 'local all all trust\nhost all muster all scram-sha-256\n'),
    ...(options.isDurable
      ? { shared_buffers: '256MB' }
      : { fsync: 'off', full_page_writes: 'off' }),
    ...(options.tls && {
      ssl: 'on',
      ssl_key_file: await write('key.pem', options.tls.keyPem),
      ssl_cert_file: await write('certificate.pem', options.tls.certificatePem),
    }),
  };
  const { data = join(directory, 'data') } = options;
  const program = (name: string) => join(dirname(initdb), name);
  const [first = '', ...rest] = [
    ...wrapper,
    ...asServerUser([initdb, '--pgdata', data, '--no-sync', '--auth=trust']),
  ];
  await run(first, [...rest, '--username=postgres', '--encoding=UTF8', '--locale=C'], {
    cwd: directory,
  });

  const servers: ChildProcess[] = [];
  /** Starts a server, and waits until it accepts connections on its Unix socket. */
  const launch = async (command: readonly string[], ownPort: number) => {
    const [name = '', ...args] = [...wrapper, ...asServerUser(command)];
    const server = spawn(name, args, { stdio: 'ignore', cwd: directory });
    servers.push(server);
    const ping = ['--host', directory, '--port', String(ownPort)];
    await until(
      `${command[0]} has started`,
      async () => server.exitCode !== null || Boolean(await run(program('pg_isready'), ping)),
    );
    if (server.exitCode !== null)
      throw new Error(`${command[0]} did not start on ${host}:${ownPort}`);
  };
  const quit = async () => {
    for (const server of servers.splice(0).toReversed()) {
      if (server.kill('SIGQUIT')) await once(server, 'exit');
    }
  };
  const sql = async (database: string, statements: string) => {
    const login = ['--host', directory, '--port', String(port), '--username=postgres'];
    const { stdout } = await run(program('psql'), [...login, '-XAtq', '-c', statements, database]);
    return stdout.trim();
  };
  const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
  await launch([program('postgres'), '-D', data, ...flags], port);
  await sql('postgres', `create user muster password '${password}'`);
  await writeFile(join(directory, 'password'), `${password}\n`, { mode: 0o600 });

  return {
    ...endpoint(host, port),
    password,
    passwordFile: join(directory, 'password'),
    socketUrl: `postgresql://postgres@/postgres?host=${encodeURIComponent(directory)}&port=${port}`,
    sql,
    async createDatabase() {
      const name = `muster_${randomBytes(6).toString('hex')}`;
      await sql('postgres', `create database ${name} owner muster strategy file_copy`);
      return name;
    },
    async startPgBouncer() {
      const users = await write('users.txt', `"muster" "${password}"\n`);
      const lines = [
        ...['[databases]', `* = host=${directory} port=${port}`, '[pgbouncer]'],
        ...[`listen_addr = ${host}`, `listen_port = ${port + 1}`, `unix_socket_dir = ${directory}`],
        ...['auth_type = scram-sha-256', `auth_file = ${users}`, 'pool_mode = transaction'],
        // Successive transactions of one client then run in different sessions.
        ...['default_pool_size = 3', 'server_round_robin = 1', 'server_idle_timeout = 2'],
      ];
      await launch(
        [pgbouncer ?? 'pgbouncer', await write('pgbouncer.ini', lines.join('\n'))],
        port + 1,
      );
      return endpoint(host, port + 1);
    },
    async restart(repair) {
      await quit();
      await repair();
      await launch([program('postgres'), '-D', data, ...flags], port);
    },
    async stop() {
      await quit();
      await rm(directory, { recursive: true, force: true });
    },
  };
}

let serverCount = 0;

function unusedAddress(): string {
  return `127.${100 + (serverCount++ % 100)}.${(process.pid >> 8) % 256}.${process.pid % 256}`;
}

function endpoint(host: string, port: number): PostgresEndpoint {
  return {
    host,
    port,
    url: (database) => `postgres://muster@${host}:${port}/${database}?sslmode=disable`,
  };
}

/** Both servers refuse to run as root. SIGQUIT makes them exit immediately. */
function asServerUser(command: readonly string[]): readonly string[] {
  const user = isRoot ? ['--reuid=postgres', '--regid=postgres', '--clear-groups'] : [];
  return ['setpriv', ...user, '--pdeathsig=QUIT', '--', ...command];
}
