/** Attacks a real controller from an untrusted member that lies about itself. */

import assert from 'node:assert/strict';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { connect } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { type JoinedNode, testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { registration } from '../../daemon/testing/worker.ts';
import { readBlobBatch, writeBlobBatch } from '../../domain/tasks/blob-batch.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import type { DataOf, LinkMessage, MessageType } from '../../platform/link/model/messages.ts';
import { features } from '../scheduler/placement/demand.ts';
import { UntrustedUploads } from '../tasks/controller/untrusted-uploads.ts';
import type { NodeTrustView, NodeView } from './api/nodes.ts';

// Time stands still, so that no node misses a heartbeat on a busy machine.
const clock = new ManualClock();
const { cluster, client } = await startCluster({ clock });
const admin = await cluster.key('admin');

const call = (method: string, path: string, json?: object, key = admin) =>
  client.call(method, `/api/v1/${path}`, { key, ...(json && { json }) });

/** A member that claims every tag, role and feature, and a huge capacity. */
class Liar {
  readonly received: LinkMessage[] = [];
  readonly http: TestClient;
  readonly joined: JoinedNode;
  readonly #link;

  constructor(joined: JoinedNode, name?: string, attempts: DataOf<'register'>['attempts'] = []) {
    this.joined = joined;
    this.http = new TestClient(cluster.apiServer, joined.credentials);
    after(() => this.http.close());
    this.#link = cluster.link({
      peerNodeId: joined.nodeId,
      address: '127.0.0.9',
      backlogBytes: 0,
      write: (line) => this.#receive(JSON.parse(line)),
      close: () => undefined,
    });
    this.send('register', {
      ...registration,
      ...(name && { name }),
      attempts,
      device_info: { ...registration.device_info, role: 'controller,worker,gateway,memory' },
      hardware_specs: { ...registration.hardware_specs, cpu_cores: 4096, memory_total: 2 ** 50 },
      capabilities: ['trusted', 'gateway', 'controller'],
      features: [...features],
      addresses: ['127.0.0.9'],
      gateway_port: 1,
    });
  }

  #receive(message: LinkMessage): void {
    this.received.push(message);
    const results: Partial<Record<MessageType, object>> = {
      memory_access_request: {
        port: 9999,
        ticket: 't',
        lent_bytes: 2 ** 50,
        used_bytes: 0,
        holding: 'none',
      },
      image_info_request: { digest, size_bytes: 1 },
    };
    const result = results[message.message_type];
    if (result)
      setImmediate(() => this.send('ack', { original_message_id: message.message_id, result }));
  }

  send<Kind extends MessageType>(kind: Kind, data: DataOf<Kind>): string {
    const id = randomUUID();
    const envelope = {
      sender_id: this.joined.nodeId,
      target_id: cluster.controller.id,
      message_id: id,
    };
    this.#link.lines([
      JSON.stringify({ ...envelope, timestamp: '2026-01-01T00:00:00Z', message_type: kind, data }),
    ]);
    return id;
  }

  /** Sends a request, and returns the error code of the response or `ok`. */
  async request<Kind extends MessageType>(kind: Kind, data: DataOf<Kind>): Promise<string> {
    const id = this.send(kind, data);
    const find = () =>
      this.received.find(
        ({ data: it }) => 'original_message_id' in it && it.original_message_id === id,
      );
    await until(`a response to ${kind}`, () => find() !== undefined);
    const response = find();
    return response?.message_type === 'error' ? response.data.code : 'ok';
  }

  all(kind: MessageType): string {
    return JSON.stringify(this.received.filter(({ message_type: type }) => type === kind));
  }
}

const digest = `sha256:${'a'.repeat(64)}`;
const borrowed = new Liar(await cluster.join('borrowed', true), 'vault');
await call('POST', 'secrets', { name: 'CANARY', value: 'hunter2' });

async function submit(spec: Partial<TaskSpec>): Promise<string> {
  const response = await call('POST', 'tasks', { command: ['true'], ...spec });
  assert.equal(response.status, 201, response.text);
  return (response.json.data as { id: string }).id;
}

async function upload(path: string) {
  const sha256 = createHash('sha256').update(path).digest('hex');
  await client.call('PUT', `/api/v1/blobs/${sha256}`, { key: admin, body: path });
  return { path, sha256, size_bytes: path.length };
}

const nodeOf = (taskId: string) => cluster.queue.dispatcher.task(taskId)?.nodeId;

test('an untrusted node gains no role or name from what it reports', async () => {
  // A change to the record waits for the rename that the registration requested.
  await call('POST', 'nodes/borrowed/drain', { enabled: false });
  const node: NodeView = (await call('GET', `nodes/${borrowed.joined.nodeId}`)).json.data;
  assert.deepEqual(
    [node.name, node.trusted, node.roles, node.gateway_port],
    ['borrowed', false, ['worker', 'memory'], null],
  );
  for (const grant of [{ roles: ['gateway'] }, { roles: ['controller'] }]) {
    assert.equal(
      (await call('POST', 'join/codes', { name: 'spare', lent: true, ...grant })).status,
      400,
    );
  }
});

test('only an admin changes trust, and the controller is always trusted', async () => {
  const json = { trusted: true };
  assert.equal(
    (await call('POST', 'nodes/borrowed/trust', json, await cluster.key('submitter'))).status,
    403,
  );
  assert.equal(
    (await borrowed.http.call('POST', '/api/v1/nodes/borrowed/trust', { json })).status,
    403,
  );
  assert.equal(
    (await call('POST', `nodes/${cluster.controller.id}/trust`, { trusted: false })).status,
    409,
  );
});

test('an untrusted node gets only work that opts in and has no secrets, volumes or links', async () => {
  await call('POST', 'services', {
    name: 'db',
    spec: { command: ['db'], ports: { sql: {} }, queue_if_unsatisfiable: true },
  });
  const cases: [Partial<TaskSpec>, RegExp][] = [
    [
      { requirements: { node: borrowed.joined.nodeId, tags: ['trusted'] } },
      /untrusted: name it with --on, use --allow-untrusted/,
    ],
    [{ secrets: { CANARY: 'CANARY' } }, /untrusted, and work with secrets/],
    [{ allow_untrusted: true, secrets: { CANARY: 'CANARY' } }, /untrusted, and work with secrets/],
    [{ allow_untrusted: true, volumes: { data: '/data' } }, /untrusted, and work with volumes/],
    [{ allow_untrusted: true, links: { db: 5432 } }, /untrusted, and work with links/],
  ];
  for (const [fields, reason] of cases) {
    const spec = {
      command: ['true'],
      requirements: { node: 'borrowed', tags: ['trusted'] },
      ...fields,
    };
    assert.match((await call('POST', 'tasks', spec)).text, reason);
    assert.match((await call('POST', 'tasks/plan', spec)).text, reason);
    const id = await submit({ ...spec, queue_if_unsatisfiable: true });
    assert.match((await call('GET', `tasks/${id}/why`)).text, reason);
    await call('POST', `tasks/${id}/cancel`, {});
  }
  assert.equal(borrowed.all('task_assign'), '[]');
  const named = await submit({ requirements: { node: 'borrowed' } });
  assert.equal(nodeOf(named), borrowed.joined.nodeId);
  assert.equal(nodeOf(await submit({ allow_untrusted: true })), borrowed.joined.nodeId);
});

test('an untrusted node can fetch only the inputs, stdin and image of its own work', async () => {
  const own = await upload('own');
  const other = await upload('other');
  const ownId = await submit({ allow_untrusted: true, inputs: [own] });
  const otherId = await submit({
    inputs: [other],
    stdin: 'stream',
    image: 'app',
    queue_if_unsatisfiable: true,
  });
  const status = async (path: string, method = 'GET') =>
    (await borrowed.http.call(method, path)).status;
  assert.equal(await status(`/api/v1/blobs/${own.sha256}`), 200);
  assert.equal(await status(`/api/v1/blobs/${other.sha256}`), 404);
  assert.equal(await status(`/api/v1/blobs/${other.sha256}`, 'HEAD'), 404);
  const json = { hashes: [other.sha256, own.sha256], tasks: [otherId] };
  const batch = await borrowed.http.open('POST', '/api/v1/blobs/download', { json });
  const received = await Array.fromAsync(readBlobBatch(batch.body));
  assert.deepEqual(
    received.map(({ sha256 }) => sha256),
    [own.sha256],
  );
  assert.equal(await status(`/internal/tasks/${otherId}/stdin?attempt=1`), 403);
  assert.equal(await status(`/internal/tasks/${otherId}/image?attempt=1`), 403);
  assert.equal(
    await borrowed.request('secrets_request', { task_id: ownId, attempt: 1 }),
    'PERMISSION_DENIED',
  );
  await call('POST', `tasks/${otherId}/cancel`, {});
});

test('a result of an untrusted node names only files that it has uploaded', async () => {
  const file = await upload('known');
  const { nodeId } = borrowed.joined;
  // The honest task comes first, so that its upload must not count for the other.
  for (const isHonest of [true, false]) {
    const id = await submit({ allow_untrusted: true, outputs: ['*'] });
    const ref = { task_id: id, attempt: 1 };
    const taskId = isHonest ? id : 'another';
    const body = writeBlobBatch([{ taskId, sha256: file.sha256, content: Buffer.from('known') }]);
    const sent = await borrowed.http.call('POST', '/api/v1/blobs/batch', { body });
    assert.equal(sent.status, isHonest ? 200 : 409);
    const restarted = new UntrustedUploads(cluster.store, cluster.queue.dispatcher);
    await restarted.start();
    assert.equal(restarted.mayName(id, nodeId, file.sha256), isHonest);
    const result = { exit_code: 0, execution_ms: 1, outputs: [file] };
    await borrowed.request('task_result', {
      ...ref,
      status: 'completed',
      execution_time: 1,
      result,
    });
    assert.equal((await call('GET', `tasks/${id}/outputs/known`)).status, isHonest ? 200 : 404);
  }
});

test('an untrusted node cannot report another size than it has uploaded', async () => {
  const id = await submit({ allow_untrusted: true, outputs: ['*'] });
  const file = await upload('small');
  await borrowed.http.call('PUT', `/api/v1/blobs/${file.sha256}?task=${id}`, { body: 'small' });
  const result = { exit_code: 0, execution_ms: 1, outputs: [{ ...file, size_bytes: 2 ** 30 }] };
  const report = { task_id: id, attempt: 1, execution_time: 1, result };
  await borrowed.request('task_result', { ...report, status: 'completed' });
  assert.match((await call('GET', `tasks/${id}`)).text, /output file that it has not uploaded/);
});

test('an untrusted node gets no service certificates, custom certificates or public routes', async () => {
  const { keyPem, certificatePem } = await (await testCertificates()).certificateFor('home');
  const custom = { name: 'home', certificate_pem: certificatePem, key_pem: keyPem };
  assert.equal((await call('POST', 'certificates', custom)).status, 200);
  assert.equal(
    await borrowed.request('certify_service', { name: 'db', csr_pem: '' }),
    'PERMISSION_DENIED',
  );
  assert.equal(borrowed.all('custom_certificates'), '[]');
  assert.match(borrowed.all('service_routes'), /"is_tunnel_only":true/);
  assert.doesNotMatch(borrowed.all('service_routes'), /"db"/);
});

test('only a gateway gets custom certificates and serves a service that requires sign-in', async () => {
  const edge = new Liar(await cluster.join('edge'));
  const spec = { command: ['serve'], ports: { http: {} } };
  const created = await call('POST', 'services', { name: 'wiki', spec, replicas: 0, auth: {} });
  assert.ok(created.status < 300, created.text);
  const routes = () =>
    JSON.stringify(edge.received.findLast(({ message_type: type }) => type === 'service_routes'));
  await until('the node has the table', () => /"gateway_only":\["wiki"\]/.test(routes() ?? ''));
  assert.doesNotMatch(routes(), /"auth"/);
  assert.equal(edge.all('custom_certificates'), '[]');
  assert.equal(edge.all('gateway_credentials'), '[]');
  const certify = () => edge.request('certify_service', { name: 'wiki', csr_pem: 'x' });
  assert.equal(await certify(), 'PERMISSION_DENIED');

  assert.equal((await call('POST', 'nodes/borrowed/gateway', { enabled: true })).status, 409);
  assert.equal((await call('POST', 'nodes/edge/gateway', { enabled: true })).status, 200);
  assert.match(edge.all('custom_certificates'), /PRIVATE KEY/);
  assert.doesNotMatch(routes(), /gateway_only/);
  assert.match(routes(), new RegExp(`"gateways":[^\\]]*${edge.joined.nodeId}`));
  assert.equal(await certify(), 'INVALID_ARGUMENT');

  await call('POST', 'nodes/edge/gateway', { enabled: false });
  assert.match(routes(), /gateway_only/);
  assert.equal(await certify(), 'PERMISSION_DENIED');
  await call('DELETE', 'services/wiki');
  await call('DELETE', 'nodes/edge');
});

test('clients reject the certificate of an untrusted node, and it cannot forward credentials', async (t) => {
  const { apiServer, socketPath } = await testForwardingServer(cluster, borrowed.joined);
  const careless = new TestClient(apiServer);
  const local = new TestClient(socketPath);
  t.after(async () => {
    await Promise.all([careless.close(), local.close()]);
    await apiServer.stop();
  });
  const socket = connect({
    host: '127.0.0.1',
    port: apiServer.port,
    ca: cluster.caPem,
    checkServerIdentity: () => undefined,
  });
  await assert.rejects(once(socket, 'secureConnect'), /purpose/i);

  assert.equal((await careless.call('GET', '/api/v1/nodes', { key: admin })).status, 403);
  const withKey = await local.call('GET', '/api/v1/nodes', { key: admin });
  const signIn = await local.call('POST', '/api/v1/sessions', {
    json: { user: 'ada', password: 'x' },
  });
  for (const { text } of [withKey, signIn])
    assert.match(text, /untrusted and cannot forward credentials/);
  assert.equal((await local.call('GET', '/api/v1/nodes')).status, 401);
  for (const probe of [{ key: admin }, { key: admin, name: 'x' }])
    assert.equal(await borrowed.request('auth_request', probe), 'PERMISSION_DENIED');
});

test('an untrusted node holds only regions that opt in, and no replicas', async () => {
  const open = (json: object) => call('POST', 'memory/access', { size_bytes: 1, ...json });
  assert.match((await open({})).text, /no node lends/);
  assert.match((await open({ node: 'borrowed' })).text, /node borrowed is untrusted/);
  assert.match((await open({ allow_untrusted: true })).text, /"node":"borrowed"/);

  const home = new Liar(await cluster.join('home'));
  assert.match((await open({ node: 'home' })).text, /"node":"home"/);
  const owner = `key:${cluster.modules.accounts.keys.find(admin)?.name}`;
  const backupOf = (node: Liar) =>
    node.request('replica_placement_request', {
      handle: node.joined.nodeId.slice(0, 16),
      owner,
      size_bytes: 1,
    });
  assert.equal(await backupOf(borrowed), 'PERMISSION_DENIED');
  assert.equal(await backupOf(home), 'RESOURCE_EXHAUSTED');
});

test('an untrusted node supplies no images, even by digest', async () => {
  const node = new Liar(await cluster.join('builder'));
  const id = await submit({ image: `app@${digest}`, requirements: { node: 'builder' } });
  await call('DELETE', 'nodes/home');
  assert.equal((await node.http.call('GET', `/internal/tasks/${id}/image?attempt=1`)).status, 404);
  assert.equal(borrowed.all('image_info_request'), '[]');
});

test('untrust stops work that requires trust, withholds its data and revokes local credentials', async () => {
  const node = new Liar(await cluster.join('laptop'));
  const key = await cluster.login('owner', 'admin', node.joined.nodeId);
  const input = await upload('private');
  const here = { requirements: { node: 'laptop' } };
  const sensitive = {
    ...here,
    secrets: { CANARY: 'CANARY' },
    inputs: [input],
    stdin: 'stream' as const,
  };
  const plain = await submit(sensitive);
  const exclusive = await submit({ ...sensitive, on_disconnect: 'exclusive' });
  const allowed = await submit({ ...here, allow_untrusted: true });
  assert.equal(await node.request('secrets_request', { task_id: exclusive, attempt: 1 }), 'ok');

  const result: NodeTrustView = (await call('POST', 'nodes/laptop/trust', { trusted: false })).json
    .data;
  await cluster.queue.flush();
  assert.equal(result.tasks_stopped, 2);
  assert.match(result.notes.join(), /ca regen --compromised/);
  const stateOf = (id: string) => cluster.queue.dispatcher.task(id)?.state;
  assert.notEqual(stateOf(plain), 'assigned');
  assert.deepEqual(
    [plain, exclusive, allowed].map((id) => node.all('task_cancel').includes(id)),
    [true, true, false],
  );

  // The exclusive attempt waits for its lease, but the node can neither read nor complete it.
  const attempt = { task_id: exclusive, attempt: 1 };
  const forged = {
    ...attempt,
    status: 'completed',
    execution_time: 1,
    result: { exit_code: 0, execution_ms: 1 },
  } as const;
  await node.request('task_result', forged);
  assert.equal(stateOf(exclusive), 'assigned');
  assert.equal(await node.request('secrets_request', attempt), 'PERMISSION_DENIED');
  assert.equal((await node.http.call('GET', `/api/v1/blobs/${input.sha256}`)).status, 404);
  assert.equal(
    (await node.http.call('GET', `/internal/tasks/${exclusive}/stdin?attempt=1`)).status,
    403,
  );
  assert.equal((await call('GET', 'nodes', undefined, key)).status, 401);
  assert.match((await call('GET', 'audit')).text, /node\.untrust/);

  await call('POST', 'nodes/laptop/trust', { trusted: true });
  assert.equal(nodeOf(await submit(sensitive)), node.joined.nodeId);
});

test('a trusted ephemeral worker gets no gateway keys or public routes', async () => {
  const brief = new Liar(await cluster.joinEphemeral('brief'));
  assert.equal(
    await brief.request('certify_service', { name: 'db', csr_pem: '' }),
    'PERMISSION_DENIED',
  );
  assert.equal(brief.all('custom_certificates'), '[]');
  assert.equal(brief.all('gateway_credentials'), '[]');
  assert.match(brief.all('service_routes'), /"is_tunnel_only":true/);
});

test('a node that has lost trust kills its exclusive attempt before a registration renews its lease', async () => {
  const { joined } = new Liar(await cluster.join('fenced'), 'fenced');
  const id = await submit({ on_disconnect: 'exclusive', requirements: { node: 'fenced' } });
  await until('the task is placed', () => nodeOf(id) === joined.nodeId);
  await call('POST', 'nodes/fenced/trust', { trusted: false });
  const { received } = new Liar(joined, 'fenced', [{ task_id: id, attempt: 1, state: 'running' }]);
  await until('the node has registered', () => received.length >= 2);
  assert.deepEqual(
    received.slice(0, 2).map(({ message_type: type }) => type),
    ['task_cancel', 'ack'],
  );
});
