/** Tests parsing and validation of Compose files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { interpolate } from './keys.ts';
import { readCompose } from './read.ts';

const read = (text: string, env = {}) => readCompose(text, 'compose.yaml', env);

/** Returns the problems reported for the file, one per line. */
function problems(text: string): readonly string[] {
  try {
    read(text);
  } catch (error) {
    assert.ok(error instanceof MusterError && error.code === 'INVALID_ARGUMENT');
    return (error.details ?? '').split('\n').map((line) => line.trim());
  }
  return [];
}

const shop = `
x-common: &common
  restart: unless-stopped
  environment: { LEVEL: "\${LEVEL:-info}", HOME: }
services:
  web:
    <<: *common
    command: ./web --title 'My shop' --port 8000
    ports: ["127.0.0.1:80:8000"]
    depends_on: { db: { condition: service_healthy } }
    deploy: { replicas: 2, resources: { limits: { cpus: "0.5", memory: 512M } } }
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:8000/ready"]
      interval: 10s
  db:
    command: [./db, "$$HOME"]
    container_name: db
    volumes: [data:/var/lib/db]
    secrets: [password, { source: key, target: tls.key }]
volumes: { data: }
secrets:
  password: { file: ./password }
  key: { external: true }
`;

test('services are converted to task specs in dependency order', () => {
  const { services, secrets } = read(shop);
  const [db, web] = services;
  assert.deepEqual([services.length, db?.name, db?.command], [2, 'db', ['./db', '$HOME']]);
  assert.deepEqual(db?.spec, {
    volumes: { data: '/var/lib/db' },
    secrets: { password: '/run/secrets/password', key: '/run/secrets/tls.key' },
  });
  assert.deepEqual(web?.command, ['./web', '--title', 'My shop', '--port', '8000']);
  assert.deepEqual([web?.replicas, web?.env], [2, { LEVEL: 'info', HOME: undefined }]);
  assert.deepEqual(web?.spec, {
    ports: { port_8000: { number: 8000, private: true } },
    resources: { cpus: 0.5, memory_bytes: 512 * 2 ** 20 },
    health: { http: '/ready', interval_ms: 10_000 },
  });
  assert.deepEqual(Object.fromEntries(secrets), { password: { file: './password' }, key: {} });
});

test('a dependency is linked on its exposed port or its image’s default port', () => {
  const { services } = read(`
services:
  blog: { image: wordpress, expose: [9000], ports: [8080:80], depends_on: [db, cache], working_dir: /srv }
  db: { image: "docker.io/library/mariadb:11" }
  cache: { image: my/cache, expose: ["7000"] }
  alone: { image: redis:7 }
`);
  const specs = new Map(services.map(({ name, spec }) => [name, spec]));
  assert.deepEqual(specs.get('blog')?.links, { db: 3306, cache: 7000 });
  assert.deepEqual(Object.keys(specs.get('blog')?.ports ?? {}), ['port_80', 'port_9000']);
  assert.equal(specs.get('blog')?.workdir, '/srv');
  assert.equal(specs.get('alone')?.ports, undefined);
});

test('all problems are reported together, with line numbers', () => {
  const text = `services:
  a:
    command: x
    privileged: true
    volumes:
      - data:/data
      - ./here:/data
    depends_on: [b]
    healthchek: {}
  b:
    command: "x 'y"
    restart: "no"
    depends_on: [a, c]
    volumes: [data:/data]
    ports: [53:53/udp]
  C:
    build: .
`;
  assert.deepEqual(problems(text), [
    'line 4: services.a.privileged: unsupported key',
    'line 7: services.a.volumes.1: only writable named volumes (data:/data) are supported, not bind mounts',
    'line 9: services.a.healthchek: unsupported key; did you mean healthcheck?',
    'line 10: services.b: image or command is required',
    'line 10: services.b: the volume data is already used by a and cannot be shared',
    'line 11: services.b.command: unterminated quote',
    'line 12: services.b.restart: "no" is not supported: services always restart; ' +
      'for a one-off task, use muster run',
    'line 13: services.b.depends_on.0: circular dependency on a',
    'line 13: services.b.depends_on.1: undefined service c',
    'line 15: services.b.ports.0: expected a single TCP port, e.g. 8080:80',
    'and 3 more',
  ]);
});

test('invalid YAML, empty files and alias bombs are rejected', () => {
  assert.match(problems('services:\n  a: [1')[0] ?? '', /^line 2: /);
  assert.deepEqual(problems(''), ['line 1: no services are defined']);
  assert.deepEqual(problems('services: 5'), [
    'line 1: services: expected a mapping',
    'line 1: no services are defined',
  ]);
  const bomb = Array.from({ length: 30 }, (_, at) => `  - &a${at + 1} [*a${at}, *a${at}]`);
  assert.match(problems(`x-a:\n  - &a0 [x]\n${bomb.join('\n')}`)[0] ?? '', /alias/);
});

test('variables are interpolated as in Docker Compose', () => {
  const env = { A: '1', EMPTY: '' };
  const text = '$A ${A} $$A ${EMPTY:-x} ${EMPTY-x} ${NO:-${A}} ${A:+y} ${NO} 5$';
  assert.equal(interpolate(text, env), '1 1 $A x  1 y  5$');
  assert.throws(() => interpolate('${NO:?say it}', env), /required variable NO is not set: say it/);
});

test('exposed ports, well-known ports and loopback bindings are private', () => {
  const isPrivate = (keys: string) => {
    const text = `services: { db: { image: redis, ${keys} }, app: { image: x, depends_on: [db] } }`;
    return Object.values(read(text).services[0]?.spec.ports ?? {}).map((it) => it.private ?? false);
  };
  const loopback = ['127.0.0.1:81:80', '127.9.8.7::80/tcp', '127.0.0.1:80', '127.0.0.1:81-89:80'];
  for (const text of [...loopback, '[::1]:81:80', '::1:81:80', '[::ffff:127.0.0.1]:81:80']) {
    assert.deepEqual(isPrivate(`ports: ["${text}"]`), [true], text);
  }
  for (const text of ['80', '81:80', '0.0.0.0:81:80', '[::]:81:80', '192.168.1.5:81:80']) {
    assert.deepEqual(isPrivate(`ports: ["${text}"]`), [false], text);
  }
  assert.deepEqual(isPrivate('ports: [{ target: 80, host_ip: "::1" }, { target: 81 }]'), [
    true,
    false,
  ]);
  assert.deepEqual(isPrivate(''), [true]);
  assert.deepEqual(isPrivate('expose: [80, 81], ports: [80]'), [false, true]);
  assert.deepEqual(isPrivate('ports: [80, "127.0.0.1:81:80"], expose: [80]'), [false]);
  const [problem = ''] = problems('services: { a: { image: x, ports: ["localhost:81:80"] } }');
  assert.match(problem, /localhost is not an IP address/);
});
