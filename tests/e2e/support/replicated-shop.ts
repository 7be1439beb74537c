/** A Compose project with a busy PostgreSQL in a volume and a busy SQLite database in a bind mount. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import type { MusterNode } from './muster-node.ts';

const compose = `name: shop
x-common: &common {image: "127.0.0.1:5000/apps:1", restart: always, stop_grace_period: 1s}
services:
  db:
    <<: *common
    entrypoint: [sh, /scripts/db]
    stop_signal: SIGINT
    stop_grace_period: 30s
    volumes: [data:/var/lib/postgresql/data, ./db:/scripts/db:ro]
    healthcheck: {test: psql -h db -U postgres -c "select 1", interval: 1s, start_period: 3m}
  app:
    <<: *common
    entrypoint: [sh, /scripts/app]
    ports: ["8080:80"]
    volumes: [./state:/state, ./app:/scripts/app:ro]
    depends_on: {db: {condition: service_healthy}}
volumes: {data: }
`;

/** Initialises and runs PostgreSQL. */
export const postgresScript = `set -e
as='/usr/bin/setpriv --reuid 999 --regid 999 --clear-groups'
chown 999:999 "$PGDATA"; chmod 700 "$PGDATA"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  $as initdb --no-sync --auth trust --locale C --wal-segsize 1
  echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
exec $as postgres -h '*' -k '' -c max_wal_size=4MB -c min_wal_size=2MB`;

/** Adds each number to PostgreSQL and then to SQLite, and serves what it found at its start. */
const app = `set -e
pg() { psql -qAt -v ON_ERROR_STOP=1 -h db -U postgres -c "$1"; }
lite() { sqlite3 /state/db "$1"; }
table='create table if not exists t (n integer primary key, pad text)'
pg "$table; create extension if not exists amcheck"; lite "pragma journal_mode=wal; $table"
pg "select bt_index_parent_check('t_pkey', true)"
rows='select count(*), coalesce(max(n), 0) from t'
found="$MUSTER_NODE|$(lite 'pragma integrity_check')|$(pg "select count(*) from verify_heapam('t')")|$(pg "$rows")|$(lite "$rows")"
n=$(lite 'select count(*) from t')
publish() { echo "$found|$n" >/srv/next; mv /srv/next /srv/index.html; }
publish; nginx -c /etc/nginx.conf -e stderr >/dev/null &
while n=$((n + 1)); do
  pg "insert into t values ($n) on conflict do nothing; update t set pad = repeat(md5('$n'), 20) where n % 50 = $n % 50"
  lite "insert into t values ($n, ''); update t set pad = hex(randomblob(300)) where n % 50 = $n % 50"
  publish; sleep 0.05
done`;

/** Deploys the project on the node, and returns its directory. */
export async function deployShop(node: MusterNode): Promise<string> {
  const directory = join(node.machine.directory, 'shop');
  await mkdir(join(directory, 'state'), { recursive: true });
  for (const [name, text] of Object.entries({ 'compose.yaml': compose, db: postgresScript, app }))
    await writeFile(join(directory, name), text);
  const { exitCode, stderr } = await node.start(['deploy', '-f', directory, '--yes']).ended;
  assert.equal(exitCode, 0, stderr);
  return directory;
}

/**
 * Waits until the project responds from `home`, and asserts that it started with intact databases from one
 * instant. Returns the number of rows at that start, and the number that it has acknowledged by now.
 */
export async function untilShop(home: MusterNode, address = 'localhost') {
  const text = await until(`the shop responds from ${home.name}`, async () => {
    const { stdout } = await home.machine.execute('curl', ['-sm2', `${address}:8080`]);
    return stdout.startsWith(`${home.name}|`) && stdout;
  });
  const [, integrity, ...numbers] = text.split('|');
  const [damaged, pgRows = 0, pgLast, found = 0, last, acknowledged = 0] = numbers.map(Number);
  assert.deepEqual([integrity, damaged, pgRows, found], ['ok', 0, pgLast, last], text);
  assert.ok([0, 1].includes(pgRows - found), `the databases are from different instants: ${text}`);
  return { found, acknowledged };
}
