/** Starts a temporary PostgreSQL server for the graphile-worker baseline. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, globSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A private PostgreSQL server with fsync enabled, listening on a Unix socket in its directory. */
export interface BenchPostgres {
  /** `postgresql://…` */
  readonly address: string;
  stop(): Promise<void>;
}

const asPostgresUser = ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'];

/** Starts Debian's PostgreSQL. It refuses to run as root, so root switches to the postgres user. */
export async function startPostgres(): Promise<BenchPostgres> {
  const [programs = ''] = globSync('/usr/lib/postgresql/*/bin');
  if (programs === '') throw new Error('PostgreSQL is not installed; run: apt install postgresql');
  const directory = mkdtempSync(join(tmpdir(), 'muster-postgres-'));
  const user = process.getuid?.() === 0 ? [...asPostgresUser, '--'] : [];
  if (user.length > 0) spawnSync('chown', ['postgres', directory]);
  chmodSync(directory, 0o700);
  const data = join(directory, 'data');
  const call = (name: string, ...args: readonly string[]): [string, string[]] => {
    const [program = '', ...rest] = [...user, join(programs, name), ...args];
    return [program, rest];
  };
  const trust = ['--auth=trust', '--username=postgres', '--encoding=UTF8', '--locale=C'];
  const initdb = spawnSync(...call('initdb', '--pgdata', data, ...trust));
  if (initdb.status !== 0) throw new Error(`initdb failed: ${String(initdb.stderr)}`);
  const settings = ['-c', 'listen_addresses=', '-c', 'shared_buffers=256MB'];
  const server = spawn(...call('postgres', '-D', data, '-k', directory, ...settings), {
    stdio: 'ignore',
  });
  while (spawnSync(...call('pg_isready', '--host', directory)).status !== 0) {
    if (server.exitCode !== null) throw new Error('PostgreSQL did not start');
  }
  return {
    address: `postgresql://postgres@/postgres?host=${encodeURIComponent(directory)}`,
    async stop() {
      // SIGINT requests a fast shutdown.
      server.kill('SIGINT');
      if (server.exitCode === null) await once(server, 'exit');
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
