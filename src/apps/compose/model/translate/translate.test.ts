/** Tests the translation of Compose files into service specs. `tests/peers` checks the loader. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hostMountsOf, volumesOf } from '../../../../domain/tasks/storage-spec.ts';
import { samples } from '../../testing/samples.ts';
import { directory, translated } from '../../testing/workspace.ts';
import { serviceKeys } from './service-keys.ts';
import { translateProject } from './translate.ts';

const app = (lines: string, rest = '') =>
  `services:\n  app:\n    image: app\n${lines.replace(/^/gm, '    ')}\n${rest}`;

test('all problems are reported at once, each with its file and line', () => {
  const { problems } = translated(
    app('restrat: always\nports: [abc]\nenv_file: a.env\nextends: {file: b.yaml, service: b}'),
    {
      files: { 'a.env': 'A=1\nthe password\n', 'b.yaml': 'services:\n  b:\n    uts: host' },
    },
  );
  assert.deepEqual(
    problems.map((text) => text.slice(0, 60)),
    [
      'a.env, line 2: expected NAME=VALUE',
      'b.yaml, line 3: services.b.uts: not supported: set hostname ',
      'compose.yaml, line 4: services.app.restrat: unknown key; did',
      'compose.yaml, line 5: services.app.ports: expected [[ADDRESS',
    ],
  );
});

test('a skipped dependency lends its volumes, keeps its secrets and does not block', () => {
  const text = app(
    'volumes_from: [db]\ndepends_on: {db: {condition: service_healthy}}',
    '  db: {image: db, volumes: [/data], secrets: [key]}\nsecrets: {key: {environment: KEY}}',
  );
  const { project, drafts, secrets } = translateProject(
    {
      directory,
      read: (path) => (path.endsWith('.yaml') ? text : undefined),
      variable: (name) => (name === 'KEY' ? 'new' : undefined),
      describe: () => undefined,
    },
    { files: ['compose.yaml'], services: ['app'], skipsDependencies: true },
  );
  assert.deepEqual(project.diagnostics.problems, []);
  assert.deepEqual([...drafts.keys()], ['app']);
  assert.equal(secrets.size, 0);
  assert.equal(drafts.get('app')?.volumes[0]?.target, '/data');
  assert.equal(drafts.get('app')?.dependsOn[0]?.isRequired, false);
});

test('the samples that Docker Compose rejects are rejected', () => {
  for (const [name, { files, isInvalid }] of Object.entries(samples)) {
    if (isInvalid) assert.notDeepEqual(translated(files['compose.yaml'] ?? '').problems, [], name);
  }
});

test('no value of any key makes the translation throw', () => {
  const values = [
    '""',
    'a',
    '-1',
    '[a]',
    '[[a]]',
    '[{a: b}]',
    '[~]',
    '{a: b}',
    '{a: [b]}',
    '{a: {b: c}}',
    '{a: ~}',
    'constructor',
  ];
  for (const key of Object.keys(serviceKeys)) {
    for (const value of values)
      translated(`services: {a: {image: a, ${key}: ${value}}}`.replace('image: a, image', 'image'));
  }
  for (const text of [
    '',
    'a',
    '[a]',
    'services: a',
    'services: {a: b}',
    'services: {a: }',
    'include: [{}]',
    '&a [*a]',
  ]) {
    assert.notDeepEqual(translated(text).problems, [], text);
  }
});

test('aliases, includes and variables cannot multiply a small input', () => {
  const levels = Array.from({ length: 30 }, (_, level) => level);
  const aliases = levels.map(
    (level) => `x-${level + 1}: &a${level + 1} [*a${level}, *a${level}, *a${level}]`,
  );
  assert.match(translated(['x-0: &a0 a', ...aliases].join('\n')).problems.join(), /too large/);
  const includes = levels.slice(0, 14).map((level) => [
    `${level}.yaml`,
    `include: [${Array(9)
      .fill(`${level + 1}.yaml`)
      .join()}]`,
  ]);
  assert.match(
    translated('include: [0.yaml]', { files: Object.fromEntries(includes) }).problems.join(),
    /too large/,
  );
  const doubling = ['A=aaaaaaaa', ...levels.map(() => 'A=$A$A')].join('\n');
  assert.match(
    translated(app('user: $A'), { files: { '.env': doubling } }).problems.join(),
    /long/,
  );
});

test('names are qualified by the project', () => {
  const { specs } = translated(
    'services: {My_DB: {image: a, container_name: pg, volumes: [data:/a, old:/b]}, shop: {image: a, links: [My_DB:sql]}}\nvolumes: {data: , old: {external: true}}',
  );
  assert.deepEqual([specs['My_DB']?.name, specs['shop']?.name], ['shop-my-db', 'shop']);
  assert.deepEqual(
    volumesOf(specs['My_DB']).map(({ name }) => name),
    ['shop_data', 'old'],
  );
  assert.deepEqual(specs['My_DB']?.project_network, {
    project: 'shop',
    names: ['My_DB', 'pg', 'sql'],
    networks: ['default'],
  });
});

test('only the ports that Compose publishes are published, and the likeliest HTTP port is first', () => {
  const { specs, notes } = translated(
    app('ports: ["222:22", "127.0.0.1:81:81", "53:53/udp", "8443:3000"]\nexpose: [9200]'),
    {
      around: { gatewayPorts: new Set([8443]) },
    },
  );
  assert.deepEqual(Object.values(specs['app']?.ports ?? {}), [
    { number: 3000 },
    { number: 22, publish: 222 },
    { number: 81, publish: 81, publish_address: '127.0.0.1' },
    { number: 53, protocol: 'udp', publish: 53 },
    { number: 9200, private: true },
  ]);
  assert.match(notes.join(), /host port 8443 is not published/);
});

test('a relative bind mount uses a shared directory, and otherwise a copy', () => {
  const compose = app(
    'volumes: [./data:/data, ./data/logs:/logs, ./app.conf:/app.conf:ro, /srv/media:/media:ro]',
  );
  const files = { 'data/first': 'a', 'app.conf': 'b' };
  const copied = translated(compose, { files }).specs['app'] ?? { command: [] };
  const [data, logs] = volumesOf(copied);
  assert.deepEqual(
    [data?.seed?.[0]?.path, logs?.name, logs?.subpath],
    ['first', data?.name, 'logs'],
  );
  assert.deepEqual(
    copied.files?.map(({ target }) => target),
    ['/app.conf'],
  );
  assert.deepEqual(hostMountsOf(copied), [{ source: '/srv/media', target: '/media' }]);
  const shared = translated(compose, {
    files,
    around: { hostPath: ({ source }) => ({ source, permission: 'share' }) },
  }).specs['app'] ?? { command: [] };
  assert.deepEqual([shared.volumes, shared.files], [undefined, undefined]);
  assert.deepEqual(hostMountsOf(shared)[0], {
    source: `${directory}/data`,
    target: '/data',
    writable: true,
    create: true,
  });
});

test('an edit of a directory whose copy is writable is refused until it is acknowledged', () => {
  const compose = app('volumes: [./conf:/conf]');
  const [first] = volumesOf(translated(compose, { files: { 'conf/a': 'old' } }).specs['app']);
  const problemsOf = (text: string, ignoresEdits = false) =>
    translated(compose, {
      files: { 'conf/a': text },
      around: { existingSeed: () => first?.seed, ignoresEdits },
    }).problems.join();
  assert.match(problemsOf('edited'), /\.\/conf\/a may differ.*--allow ignore-edits/);
  assert.deepEqual([problemsOf('old'), problemsOf('edited', true)], ['', '']);
});

test('empty values and unknown mount options are accepted, as in Docker Compose', () => {
  const volumes =
    'volumes: {data: {name: "", driver: "", driver_opts: {type: "", o: "", device: ""}}}';
  const { specs, problems } = translated(app('platform: ""\nvolumes: [data:/data:rwz]', volumes));
  assert.deepEqual(
    [problems, specs['app']?.volumes],
    [[], [{ name: 'shop_data', target: '/data' }]],
  );
});

test('every key that gives power over the host makes the spec privileged', () => {
  const keys = [
    'privileged: true',
    'cap_add: [NET_ADMIN]',
    'devices: [/dev/dri]',
    'network_mode: host',
    'pid: host',
    'build: .',
    'volumes: [/var/run/docker.sock:/var/run/docker.sock]',
    'volumes: ["/:/host:ro"]',
    'security_opt: ["seccomp:unconfined"]',
  ];
  const isPrivileged = (lines: string) =>
    translated(app(lines), { files: { Dockerfile: '' } }).specs['app']?.host_access && true;
  for (const lines of keys) assert.equal(isPrivileged(lines), true, lines);
  assert.equal(
    isPrivileged('cap_drop: [ALL]\ncap_add: [CHOWN]\nsecurity_opt: ["no-new-privileges:true"]'),
    undefined,
  );
});

test('a GPU request is shared, keeps its vendor, and means all GPUs unless it has a count', () => {
  const one = { gpus: 1, gpu_memory_bytes: 0 };
  const all = { ...one, all_gpus: true };
  const reserve = (fields: string) =>
    `deploy: {resources: {reservations: {devices: [{capabilities: [gpu], ${fields}}]}}}`;
  for (const [text, expected, vendor] of [
    [reserve('driver: nvidia, count: 1'), one, 'nvidia'],
    [reserve('driver: nvidia, count: all'), all, 'nvidia'],
    [reserve('driver: cdi, device_ids: [nvidia.com/gpu=all]'), all, 'nvidia'],
    [`runtime: nvidia\n${reserve('device_ids: ["1"]')}`, one, 'nvidia'],
    ['runtime: nvidia', all, 'nvidia'],
    ['runtime: nvidia\nenvironment: [NVIDIA_VISIBLE_DEVICES=0]', one, 'nvidia'],
    ['devices: [amd.com/gpu=0]', one, 'amd'],
    ['gpus: all\nx-muster: {gpu_memory: 1g}', { ...all, gpu_memory_bytes: 2 ** 30 }, undefined],
  ] as const) {
    const { resources, requirements } = translated(app(text)).specs['app'] ?? {};
    assert.deepEqual(resources, expected, text);
    assert.equal(/vendor:(\w+)/.exec(requirements?.node ?? '')?.[1], vendor, text);
  }
});

test('restart policies, health checks and resources have the defaults of Docker', () => {
  assert.equal(translated(app('')).specs['app']?.restart, 'no');
  const { restart, max_retries, health, limits, resources } =
    translated(
      app(`restart: on-failure:4
healthcheck: {test: check, retries: 5, start_period: 1m30s}
deploy: {resources: {limits: {cpus: "0.5", memory: 1G}, reservations: {devices: [{capabilities: [gpu], count: 2}]}}}`),
    ).specs['app'] ?? {};
  assert.deepEqual(
    [restart, max_retries, limits, resources],
    ['on-failure', 4, { cpus: 0.5, memory_bytes: 1 << 30 }, { gpus: 2, gpu_memory_bytes: 0 }],
  );
  assert.deepEqual(health, {
    command: ['/bin/sh', '-c', 'check'],
    interval_ms: 30_000,
    timeout_ms: 30_000,
    start_period_ms: 90_000,
    retries: 5,
    on_unhealthy: 'unready',
  });
});

test('a service without a test uses the health check of its image, unless it is turned off', () => {
  const health = (keys: string) => translated(app(keys)).specs['app']?.health;
  const inherited = { from_image: 'or_none', on_unhealthy: 'unready' };
  assert.deepEqual(health(''), inherited);
  assert.deepEqual(health('healthcheck: {interval: 5s}'), { ...inherited, interval_ms: 5000 });
  for (const off of ['{disable: true}', '{test: [NONE]}'])
    assert.deepEqual(health(`healthcheck: ${off}`), { disable: true, on_unhealthy: 'unready' });
});

test('naming a service selects its profile and its dependencies only', () => {
  const compose =
    'services: {a: {image: a}, b: {image: b}, tool: {image: c, profiles: [x], depends_on: [b]}}';
  assert.deepEqual(Object.keys(translated(compose).specs), ['a', 'b']);
  assert.deepEqual(Object.keys(translated(compose, { services: ['tool'] }).specs), ['b', 'tool']);
});

test('the limits of a logging driver bound the stored output', () => {
  for (const [logging, bytes] of [
    ['{options: {max-size: 1m, max-file: "2"}}', 2 << 20],
    ['{driver: json-file, options: {max-size: 200k, tag: a}}', 200 << 10],
    ['{driver: local, options: {max-size: 1m}}', 5 << 20],
    ['{driver: local, options: {max-file: 2}}', 40 << 20],
    ['{options: {max-size: -1}}', 2 ** 34],
    ['{driver: none}', 0],
    ['{driver: journald}', undefined],
  ] as const) {
    const { specs, problems } = translated(app(`logging: ${logging}`));
    assert.deepEqual([problems, specs['app']?.limits?.output_bytes], [[], bytes], logging);
  }
  assert.match(translated(app('logging: {options: {max-size: big}}')).problems.join(), /a size/);
});

test('x-muster can restart a service that is unhealthy', () => {
  for (const check of ['', 'healthcheck: {test: check}']) {
    const { specs } = translated(app(`x-muster: {on_unhealthy: restart}\n${check}`));
    assert.equal(specs['app']?.health?.on_unhealthy, 'restart');
  }
});
