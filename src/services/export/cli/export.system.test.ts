/** Tests the Caddy, HAProxy and Kubernetes exports. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Container } from 'kubernetes-types/core/v1.js';
import { parseAllDocuments } from 'yaml';
import { systemPath } from '../../../../tests/setup/system-packages.js';
import type { ServiceView } from '../../api.ts';
import { caddyfile, haproxyConfig } from './export.ts';
import { kubernetesObjects } from './kubernetes.ts';

const plan = {
  names: ['web', '1-db'],
  domain: 'example.org',
  gateways: ['192.168.1.5:443', '[fd00::6]:8443'],
};
const env = { ...process.env, PATH: systemPath() };

/** Validates the configuration with the real proxy, using files in a temporary directory. */
function check(
  t: TestContext,
  text: string,
  place: string,
  [program, ...args]: readonly [string, ...string[]],
): void {
  const directory = mkdtempSync(join(tmpdir(), 'muster-proxy-'));
  t.after(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, 'certs'));
  const key = join(directory, 'key.pem');
  const ca = join(directory, 'muster-ca.pem');
  const curve = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'];
  const opensslArgs = [
    'req',
    '-x509',
    '-nodes',
    ...curve,
    '-subj',
    '/CN=x',
    '-keyout',
    key,
    '-out',
    ca,
  ];
  execFileSync('openssl', opensslArgs, { stdio: 'ignore' });
  const both = execFileSync('cat', [key, ca]);
  writeFileSync(join(directory, 'certs', 'all.pem'), both);
  const file = join(directory, 'config');
  writeFileSync(file, text.replaceAll(place, directory));
  try {
    execFileSync(program, [...args, file], { env, stdio: 'pipe' });
  } catch (error) {
    const isMissing = error instanceof Error && 'code' in error && error.code === 'ENOENT';
    if (!isMissing) throw error;
    t.skip(`${program} is not installed`);
  }
}

test('Caddy accepts the generated Caddyfile', (t) => {
  const text = caddyfile(plan);
  assert.match(text, /^1-db\.example\.org \{$/m);
  check(t, text, '/etc/caddy', ['caddy', 'validate', '--adapter', 'caddyfile', '--config']);
});

test('HAProxy accepts the generated configuration', (t) => {
  const text = haproxyConfig(plan);
  assert.match(text, /sni str\(web\.local\)/);
  check(t, text, '/etc/haproxy', ['haproxy', '-c', '-f']);
});

const service: ServiceView = {
  name: 'web',
  state: 'running',
  reason: null,
  replicas: 2,
  each_node: false,
  sticky: false,
  auth: null,
  domains: [],
  models: [],
  idle_ms: null,
  ready: 2,
  url: null,
  private_ports: [],
  version: 1,
  owner: 'me',
  project: null,
  image: 'nginx:1',
  command: [],
  created_at: '',
  failure: null,
  spec: {
    image: 'nginx:1',
    command: ['serve', '$PORT', '${MUSTER_PORT_HTTP}', '$PORTER', '$(x)'],
    ports: { http: {}, admin: { number: 9000 } },
    env: { LEVEL: 'debug' },
    secrets: { DB_PASSWORD: 'PASSWORD', 'tls.key': '/run/secrets/tls.key' },
    volumes: { data: '/data' },
    resources: { cpus: 0.5, memory_bytes: 2 ** 30 },
    health: { http: '/ready' },
  },
};

test('a service maps to Kubernetes objects with its volumes, secrets and ports', () => {
  const text = kubernetesObjects(service, 'example.org');
  const objects = parseAllDocuments(text).map((document) => document.toJS());
  const kinds = ['StatefulSet', 'Service', 'Ingress'];
  assert.deepEqual(
    objects.map(({ kind }) => kind),
    kinds,
  );
  const pod = objects[0].spec.template.spec;
  // The manifest was generated from this type.
  const container = pod.containers[0] as Container;
  assert.deepEqual(container.args, ['serve', '8080', '8080', '$PORTER', '$$(x)']);
  assert.deepEqual(container.resources?.limits, { cpu: '0.5', memory: String(2 ** 30) });
  assert.deepEqual(container.readinessProbe?.httpGet, { path: '/ready', port: 8080 });
  const secret = { name: 'db-password', key: 'value' };
  assert.deepEqual(container.env?.at(-1), {
    name: 'PASSWORD',
    valueFrom: { secretKeyRef: secret },
  });
  const mounts = container.volumeMounts?.map(({ mountPath }) => mountPath);
  assert.deepEqual(mounts, ['/data', '/run/secrets/tls.key']);
  assert.equal(pod.volumes.length, 1);
  assert.equal(objects[0].spec.volumeClaimTemplates[0].metadata.name, 'data');
  assert.equal(objects[2].spec.rules[0].host, 'web.example.org');

  const database = {
    ...service,
    spec: {
      image: 'postgres:17',
      command: [],
      ports: { http: {}, admin: { number: 9000 } },
      health: { command: ['pg_isready'] },
    },
  };
  const linked = kubernetesObjects(database, undefined, [5432, 80, 5432]);
  const [other, kubernetesService] = parseAllDocuments(linked).map((document) => document.toJS());
  const { readinessProbe } = other.spec.template.spec.containers[0];
  assert.deepEqual(readinessProbe.exec, { command: ['pg_isready'] });
  // The Service also listens on the ports that other services link to.
  const [{ port: first }, { port: second }, { port: link }] = kubernetesService.spec.ports;
  assert.deepEqual([first, second, link], [80, 9000, 5432]);
});

test('the Kubernetes export opens private ports only to linked services', () => {
  const exported = (
    ports: NonNullable<NonNullable<ServiceView['spec']>['ports']>,
    by: string[],
  ) => {
    const spec = { image: 'nginx:1', command: [], ports };
    const text = kubernetesObjects({ ...service, spec }, 'example.org', [], by);
    const objects = parseAllDocuments(text).map((document) => document.toJS());
    return Object.fromEntries(objects.map((object) => [object.kind, object.spec]));
  };
  const admin = { number: 80, private: true };
  const closed = exported({ admin }, []);
  assert.deepEqual(Object.keys(closed), ['Deployment', 'Service', 'NetworkPolicy']);
  assert.deepEqual(closed['NetworkPolicy'].ingress, []);

  const mixed = exported({ admin, http: { number: 3000 } }, ['app']);
  assert.equal(mixed['Ingress'].rules[0].http.paths[0].backend.service.port.number, 3000);
  assert.deepEqual(mixed['Service'].ports[1], { name: 'http', port: 3000, targetPort: 3000 });
  assert.deepEqual(mixed['NetworkPolicy'].ingress, [
    { ports: [{ port: 3000 }] },
    { from: [{ podSelector: { matchLabels: { app: 'app' } } }] },
  ]);
});

test('the Kubernetes export converts container settings', () => {
  const container = {
    user: '33:34',
    read_only: true,
    cap_drop: ['all'],
    shm_bytes: 1024,
    host_pid: true,
    extra_hosts: { nas: ['10.0.0.9'] },
  };
  const text = kubernetesObjects({ ...service, spec: { image: 'a', command: [], container } });
  const pod = parseAllDocuments(text)[0]?.toJS().spec.template.spec;
  assert.deepEqual(pod.containers[0].securityContext, {
    runAsUser: 33,
    runAsGroup: 34,
    readOnlyRootFilesystem: true,
    capabilities: { add: [], drop: ['ALL'] },
  });
  assert.deepEqual(pod.containers[0].volumeMounts, [
    { name: 'container-0', mountPath: '/dev/shm' },
  ]);
  assert.deepEqual(pod.volumes[0].emptyDir, { medium: 'Memory', sizeLimit: '1024' });
  assert.deepEqual(
    [pod.hostPID, pod.hostAliases],
    [true, [{ ip: '10.0.0.9', hostnames: ['nas'] }]],
  );
});
