/** End-to-end tests of a Compose project with PostgreSQL, Redis and nginx, on each container runtime. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { ProjectView } from '../../../src/apps/compose/api.ts';
import { applicationImage, needsApplications } from '../../support/application-image.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const image = '127.0.0.1:5000/apps:1';

const compose = `name: shop
x-common: &common {image: "${image}", restart: unless-stopped, stop_grace_period: 2s}
services:
  web:
    <<: *common
    command: nginx
    ports: ["8080:80"]
    volumes: [pages:/srv:ro]
    depends_on: {report: {condition: service_completed_successfully}}
  report:
    <<: *common
    restart: "no"
    command:
      - sh
      - -ec
      - |
        psql -qAt -h database -U postgres -f /report.sql >/pages/index.html
        redis-cli -h cache ping >>/pages/index.html
        cat /run/secrets/token >>/pages/index.html
    volumes: [pages:/pages, ./report.sql:/report.sql:ro]
    secrets: [token]
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_healthy}}
  db:
    <<: *common
    command:
      - sh
      - -ec
      - |
        cd /usr/share/postgresql/*
        echo "listen_addresses = '*'" >>postgresql.conf.sample
        echo "host all all all trust" >>pg_hba.conf.sample
        exec /entrypoint postgres
    container_name: database
    shm_size: 128mb
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: psql -h db -U postgres -c "select 1", interval: 500ms, start_period: 3m}
  cache:
    <<: *common
    command: redis-server --protected-mode no
    user: redis
    read_only: true
    cap_drop: [ALL]
    healthcheck: {test: [CMD, redis-cli, ping], interval: 500ms, start_period: 3m}
volumes: {data: , pages: }
secrets: {token: {environment: TOKEN}}
`;

const files = {
  'compose.yaml': compose,
  '.env': 'TOKEN=token\n',
  'report.sql':
    "create table if not exists runs (); insert into runs default values; select count(*) || ' runs' from runs;",
  'built/compose.yaml':
    'services: {app: {build: {context: ., args: [WHO=Ann]}, command: sh -c "cat /note; ls /app"}}',
  'built/Dockerfile': `FROM ${image}\nARG WHO\nCOPY . /app\nRUN echo "built for $WHO" >/note\n`,
  'built/.dockerignore': '*\n!kept\n',
  'built/kept': '',
  'built/private': '',
};

describe('a Compose project with real applications', () => {
  let bed: TestBed;
  let archive: Promise<string> | undefined;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));
  useTestBed(async (created) => {
    bed = created;
    for (const [path, text] of Object.entries(files)) {
      await mkdir(dirname(join(bed.directory, 'shop', path)), { recursive: true });
      await writeFile(join(bed.directory, 'shop', path), text);
    }
  });

  for (const [runtime, prepare] of Object.entries(runtimes)) {
    test(`runs with ${runtime}`, { skip: runtimeSkipReason(runtime) }, async (t) => {
      if (!needsApplications(t)) return;
      archive ??= applicationImage({ after: (clean) => cleaners.push(clean) });
      const node = await bed.node(runtime);
      await serveImage(node.machine, await archive);
      const env = await prepare(node.machine);
      await node.up({ env });
      const deploy = (directory: string, ...flags: string[]) => [
        'deploy',
        '-f',
        join(bed.directory, directory),
        ...flags,
      ];
      const untilServed = (text: string) =>
        until(
          `nginx serves ${text}`,
          async () =>
            (await node.machine.execute('curl', ['-s', 'localhost:8080'])).stdout === text,
        );

      // Podman copies the whole image for each container here, so it only builds and runs one.
      if (runtime === 'podman')
        await node.machine.execute('podman', ['pull', '--tls-verify=false', image], { env });
      else {
        await node.expect(...deploy('shop', '--copy'));
        await untilServed('1 runs\nPONG\ntoken');
        // Only the one-off service runs again, and the database still has its table.
        const { services } = await node.json<ProjectView>(...deploy('shop', '--copy'));
        assert.deepEqual(
          services.map(({ service }) => service.version),
          [1, 1, 1, 1],
        );
        await untilServed('2 runs\nPONG\ntoken');
        await node.expect('projects', 'remove', 'shop', '--yes', '--volumes');
      }

      const { exitCode, stderr } = await node.muster(deploy('shop/built'));
      if (runtime === 'runc') assert.match(stderr, /build needs Docker or Podman/);
      else {
        assert.equal(exitCode, 0, stderr);
        assert.equal(
          await node.expect('projects', 'logs', 'built'),
          'app | built for Ann\napp | kept\n',
        );
      }
      await node.powerOff();
    });
  }
});
