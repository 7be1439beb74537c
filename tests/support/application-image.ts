/**
 * Builds an image with PostgreSQL, Redis and nginx from this machine's Debian packages. Like the
 * official images, its entrypoint starts as root, changes the owner of the data and drops privileges.
 */
import { existsSync, globSync } from 'node:fs';
import { dirname } from 'node:path';
import type { TestContext } from 'node:test';
import { makeImage, needsBusybox, type TestImage } from './images.ts';

const postgres = dirname(
  globSync('/usr/lib/postgresql/*/bin/initdb').toSorted().at(-1) ?? '/none/x',
);
const programs = [
  ...['initdb', 'postgres', 'psql'].map((name) => `${postgres}/${name}`),
  ...['/usr/bin/redis-server', '/usr/bin/redis-cli', '/usr/sbin/nginx', '/usr/bin/setpriv'],
];

/** Returns whether the programs are installed, and skips the test if they are not. */
export function needsApplications(t: TestContext): boolean {
  if (programs.every((path) => existsSync(path))) return needsBusybox(t);
  t.skip('postgresql, redis-server or nginx is not installed');
  return false;
}

const entrypoint = `#!/bin/sh
set -e
[ $$ = 1 ] || { echo 'the entrypoint must be PID 1' >&2; exit 100; }
as() { echo /usr/bin/setpriv --reuid "$1" --regid "$1" --clear-groups; }
case $1 in
postgres)
  mkdir -p /var/run/postgresql
  chown -R postgres:postgres "$PGDATA" /var/run/postgresql
  chmod 700 "$PGDATA"
  [ -s "$PGDATA/PG_VERSION" ] || $(as 999) initdb --no-sync --auth trust --locale C
  exec $(as 999) postgres -c fsync=off ;;
redis)
  sed -i "s/^redis:x:998:998/redis:x:\${PUID:=998}:$PUID/" /etc/passwd
  chown -R redis /data
  exec $(as "$PUID") redis-server --dir /data --save 60 1 ;;
nginx) exec nginx -c /etc/nginx.conf -e stderr ;;
esac
exec "$@"
`;

const nginxConfig = `daemon off; user web; pid /run/nginx.pid; events {}
http {
  access_log /dev/stdout;
  ${['client_body', 'fastcgi', 'proxy', 'scgi', 'uwsgi'].map((it) => `${it}_temp_path /run/${it};`).join(' ')}
  server { listen 80; root /srv; }
}
`;

/** Returns the path of the archive. The command is `postgres`, `redis` or `nginx`. */
export function applicationImage(
  t: Parameters<typeof makeImage>[0],
  more: TestImage = {},
): Promise<string> {
  const users = { root: 0, web: 33, redis: 998, postgres: 999 };
  const lines = (format: (name: string, id: number) => string) =>
    Object.entries(users)
      .map(([name, id]) => `${format(name, id)}\n`)
      .join('');
  return makeImage(t, {
    config: {
      Env: [`PATH=${postgres}:/usr/sbin:/usr/bin:/bin`, 'PGDATA=/var/lib/postgresql/data'],
      Entrypoint: ['/entrypoint'],
      ...more.config,
    },
    hostPrograms: [
      ...programs,
      ...['plpgsql', 'dict_snowball', 'amcheck'].map((it) => `${postgres}/../lib/${it}.so`),
      ...(more.hostPrograms ?? []),
      ...['plpgsql', 'dict_snowball'].map((it) => `${postgres}/../lib/${it}.so`),
    ],
    hostFiles: [dirname(postgres).replace('/lib/', '/share/'), '/usr/share/zoneinfo/UTC'],
    executables: { entrypoint, ...more.executables },
    files: {
      'etc/passwd': lines((name, id) => `${name}:x:${id}:${id}::/:/bin/sh`),
      'etc/group': lines((name, id) => `${name}:x:${id}:`),
      'etc/nginx.conf': nginxConfig,
      'srv/index.html': 'welcome\n',
      'run/.keep': '',
      ...more.files,
    },
  });
}
