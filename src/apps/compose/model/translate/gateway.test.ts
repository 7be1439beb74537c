/** Tests the gateway settings of Compose projects. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publicPortNames } from '../../../../domain/tasks/port-spec.ts';
import { publishedPortsOf } from '../../../services/model/published-ports.ts';
import { translated } from '../../testing/workspace.ts';

function plan(services: Record<string, string>, options?: Parameters<typeof translated>[1]) {
  const lines = Object.entries(services).map(([key, keys]) => `  ${key}: {image: a, ${keys}}`);
  const { scope, specs, problems, notes } = translated(`services:\n${lines.join('\n')}`, options);
  return {
    specs,
    options: [...scope.drafts.values()].map((draft) => draft.options),
    published: Object.values(specs).map((spec) => publishedPortsOf(spec).map(({ port }) => port)),
    problems: problems.join('\n'),
    notes: notes.join('\n'),
  };
}

test('x-muster turns the gateway settings on and off', () => {
  const { options, problems } = plan({
    a: 'x-muster: {port: 80, auth: true, domains: A.example.org, idle: 10m, sticky: true}',
    b: 'x-muster: {port: 80, auth: {role: admin, users: [ann, "key:ci"]}}',
    c: 'x-muster: {auth: false, domains: [], idle: false, sticky: false}',
  });
  assert.equal(problems, '');
  assert.deepEqual(options, [
    { auth: {}, domains: ['a.example.org'], idle_ms: 600_000, sticky: true },
    { auth: { role: 'admin', users: ['ann', 'key:ci'] } },
    { auth: null, domains: [], idle_ms: null, sticky: false },
  ]);
});

test('an invalid gateway setting is rejected with its line', () => {
  const invalid = [
    ...['maybe', '[ann]', '{role: root}', '{role: }', '{user: [ann]}'].map((it) => `auth: ${it}`),
    ...['[]', 'ann', '["a b"]', '[[a]]'].map((it) => `auth: {users: ${it}}`),
    ...['["https://a.org"]', '{a: b}', '""'].map((it) => `domains: ${it}`),
    ...['1s', '31d', 'true', '[1m]'].map((it) => `idle: ${it}`),
  ];
  for (const keys of invalid) {
    const { problems } = plan({ a: `x-muster: {port: 80, ${keys}}` });
    assert.match(problems, /^compose.yaml, line 2: services.a.x-muster\./, keys);
  }
  assert.match(plan({ a: 'x-muster: {auth: true}' }).problems, /no URL: set x-muster.port/);
});

test('with sign-in, no host port leads to the port behind the URL', () => {
  const ports = 'ports: ["8080:80", "127.0.0.1:8081:80", "8082:80/udp", "2222:22"]';
  const stored = { around: { storedOptions: () => ({ auth: {} }) } };
  for (const { published, notes } of [
    plan({ a: `${ports}, x-muster: {auth: true}` }),
    plan({ a: ports }, { gateway: { auth: {} } }),
    plan({ a: ports }, stored),
  ]) {
    assert.deepEqual(published, [[2222, 8082]]);
    assert.match(notes, /host port 8080 is not published, because it would bypass the sign-in/);
    assert.match(notes, /sign-in does not protect the container ports 22, 80\/udp/);
  }
  const opened = plan({ a: ports }, { ...stored, gateway: { auth: null } });
  assert.deepEqual([opened.published, opened.notes], [[[8080, 2222, 8081, 8082]], '']);
});

test('a service that shares its network cannot publish a protected port', () => {
  const { problems } = plan({
    vpn: 'ports: ["8080:80"]',
    app: 'network_mode: "service:vpn", x-muster: {port: 80, auth: true}',
  });
  assert.match(problems, /line 2: .*port 80 would bypass the sign-in of app/);
});

test('the options of a deployment apply to the web services, and replace x-muster', () => {
  const gateway = { auth: {}, domains: ['a.example.org'] };
  const { options, published, notes } = plan(
    {
      web: 'ports: ["8443:443"], x-muster: {auth: false}',
      db: 'ports: ["5432:5432"]',
      agent: 'network_mode: host',
    },
    { gateway },
  );
  assert.deepEqual(options, [gateway, {}, {}]);
  assert.deepEqual(published, [[], [5432], []]);
  assert.match(notes, /auth: replaced by .*container port 5432\n.*on the node itself/s);
});

test('options that fit no service, or a domain that fits several, are rejected', () => {
  assert.match(
    plan({ a: 'ports: ["127.0.0.1:81:80"]' }, { gateway: { auth: {} } }).problems,
    /--auth needs a service with a URL.*x-muster.port/,
  );
  const two = { a: 'ports: ["81:80"]', b: 'ports: ["82:80"]' };
  assert.match(
    plan(two, { gateway: { domains: ['a.example.org'] } }).problems,
    /--domain is ambiguous.*\(a, b\): set x-muster.domains/,
  );
  assert.equal(plan(two, { gateway: { domains: [] } }).problems, '');
});

test('a port that is published only on loopback addresses gets no URL', () => {
  const { specs } = plan(
    { a: 'ports: ["127.0.0.1:80:80", "127.0.0.1:8080:80"]' },
    { around: { gatewayPorts: new Set([80]) } },
  );
  assert.deepEqual(publicPortNames(specs['a'] ?? {}), []);
});

const labelled = (...more: string[]) => {
  const labels = [
    'routers.a.rule=Host(`A.example.org`) || Host(`a.lan`)',
    'services.a.loadbalancer.server.port=3000',
    ...more,
  ];
  return `labels: ${JSON.stringify(labels.map((label) => `traefik.http.${label}`))}`;
};

test('the host and port labels of Traefik become a route', () => {
  const redirect = ['routers.a.middlewares=s@docker', 'middlewares.s.redirectScheme.scheme=https'];
  const { specs, options, problems, notes } = plan({ a: labelled(...redirect) });
  assert.equal(problems, '');
  assert.deepEqual(options, [{ domains: ['a.example.org'] }]);
  assert.deepEqual(specs['a']?.ports, { http: { number: 3000 } });
  assert.match(notes, /to serve a.lan, set x-muster.name to a/);
});

test('a Traefik route is never published without its restrictions', () => {
  for (const services of [
    { a: labelled('routers.a.middlewares=sso@file') },
    { a: labelled('Routers.b.Middlewares[0]=m', 'middlewares.m.basicauth.users=x') },
    { a: labelled('routers.b.rule=Host(`b.example.org`) && ClientIP(`10.0.0.0/8`)') },
    { a: labelled('routers.a.tls.options=mutual') },
    { a: labelled('services.a.loadbalancer.server.url=http://10.0.0.2:8123') },
    { a: labelled('services.b.weighted.services[0].name=c') },
    { a: labelled(), b: labelled() },
    { a: labelled(), b: 'command: --entryPoints.web.http.middlewares=sso@file' },
  ]) {
    const { specs, options, problems } = plan(services);
    assert.match(problems, /the Traefik route is not published/, JSON.stringify(services));
    assert.deepEqual([specs['a']?.ports, options[0]], [undefined, { domains: [] }]);
  }
  const replaced = `${labelled('routers.a.middlewares=sso')}, x-muster: {port: 3000, auth: true}`;
  assert.equal(plan({ a: replaced }).problems, '');
});

test('a proxy that needs the Docker API to find services is rejected with a remedy', () => {
  const problemsOf = (keys: string) =>
    translated(`services: {a: {image: "traefik:3", ${keys}}}`).problems.join();
  for (const keys of [
    'command: --providers.docker.endpoint=tcp://b:2375',
    'command: --providers.docker=false --providers.swarm',
    'environment: {TRAEFIK_PROVIDERS_DOCKER: "true"}',
    'volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]',
  ])
    assert.match(problemsOf(keys), /would find no services.*Remove this service/, keys);
  assert.equal(problemsOf('command: --providers.docker=false --providers.file.directory=/a'), '');
  for (const keys of [
    'command: --providers.docker=false --providers.docker.exposedbydefault=false',
    'environment: {TRAEFIK_PROVIDERS_DOCKER_WATCH: "true", TRAEFIK_PROVIDERS_DOCKER: "false"}',
  ])
    assert.equal(problemsOf(keys), '', keys);
});
