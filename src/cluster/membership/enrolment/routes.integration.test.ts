/** Tests of joining and leaving a cluster through the HTTP API. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { NodeView } from '../../../core/nodes/api/nodes.ts';
import { FileBlobs } from '../../../core/task-files/blob-store.ts';
import { type TestCluster, testCluster } from '../../../daemon/testing/cluster.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';
import { HttpsControllerFiles, HttpsJoinClient } from '../../../platform/link/controller-client.ts';
import type { InvitationView, JoinCodeView, JoinRequestView } from './api.ts';
import { joinByApproval, joinByCode } from './node.ts';
import { testApplicant } from './testing.ts';

let cluster: TestCluster;
let admin: TestClient;
let joinClient: HttpsJoinClient;

before(async () => {
  cluster = await testCluster();
  admin = new TestClient(`${cluster.home}/muster.sock`);
  joinClient = new HttpsJoinClient(cluster.controller.https);
});
after(async () => {
  await admin.close();
  await cluster.stop();
});

const deps = { clock: createSystemClock(), random: createSystemRandom() };

async function newCode(json: object = {}): Promise<JoinCodeView> {
  const response = await admin.call('POST', '/api/v1/join/codes', { json });
  assert.equal(response.status, 201, response.text);
  return response.json.data;
}

test('a machine joins with a single-use join code and is listed as a node', async () => {
  const { code, command, expires_at: expiresAt } = await newCode({ roles: ['worker'] });
  assert.equal(command, `muster join ${code}`);
  assert.ok(Date.parse(expiresAt) > Date.now());
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const applicant = testApplicant('Laptop');
  const response = await joinByCode(applicant, decoded.value, joinClient);
  assert.deepEqual([response.node.name, response.node.roles], ['laptop', ['worker']]);
  const { json } = await admin.call('GET', '/api/v1/nodes/laptop');
  assert.equal((json.data as NodeView).id, response.node.id);
  await assert.rejects(joinByCode(testApplicant('second'), decoded.value, joinClient), {
    code: 'UNAUTHENTICATED',
  });
});

test('an active join code is listed without its secret, and is rejected once it is revoked', async () => {
  const created = await newCode({ roles: ['memory'] });
  const list = async () =>
    (await admin.call('GET', '/api/v1/join/codes')).json.data as readonly InvitationView[];
  const [open] = await list();
  assert.ok(open);
  assert.deepEqual([open.id, open.roles], [created.id, ['memory']]);
  assert.ok(!JSON.stringify(open).includes(created.code));
  const path = `/api/v1/join/codes/${created.id}`;
  assert.equal((await admin.call('DELETE', path)).status, 200);
  assert.equal((await admin.call('DELETE', path)).status, 404);
  assert.ok((await list()).every(({ id }) => id !== created.id));
  const decoded = decodeJoinCode(created.code);
  assert.ok(decoded.ok);
  await assert.rejects(joinByCode(testApplicant('late'), decoded.value, joinClient), {
    code: 'UNAUTHENTICATED',
  });
});

test('a machine joins by approval when both sides show the same digits', async () => {
  const shown = Promise.withResolvers<string>();
  const joining = joinByApproval(testApplicant('phone'), joinClient, {
    ...deps,
    onDigits: (digits) => shown.resolve(digits),
  });
  const digits = await shown.promise;
  const { json } = await admin.call('GET', '/api/v1/nodes/requests');
  const [request] = json.data as JoinRequestView[];
  assert.ok(request);
  assert.deepEqual([request.name, request.digits, request.address], ['phone', digits, '127.0.0.1']);
  const path = `/api/v1/nodes/requests/${request.id}/approve`;
  const other = digits === '000000' ? '000001' : '000000';
  const wrong = await admin.call('POST', path, { json: { digits: other } });
  assert.equal(wrong.status, 409);
  const approved = await admin.call('POST', path, { json: { digits } });
  assert.deepEqual(
    [approved.status, (approved.json.data as JoinRequestView).state],
    [200, 'approved'],
  );
  assert.equal((await joining).node.name, 'phone');
});

test('a denied join request fails with PERMISSION_DENIED on the joining machine', async () => {
  const shown = Promise.withResolvers<string>();
  const joining = joinByApproval(testApplicant('thief'), joinClient, {
    ...deps,
    onDigits: (digits) => shown.resolve(digits),
  });
  await shown.promise;
  const { json } = await admin.call('GET', '/api/v1/nodes/requests');
  const request = (json.data as JoinRequestView[]).find(({ name }) => name === 'thief');
  const denied = await admin.call('POST', `/api/v1/nodes/requests/${request?.id}/deny`);
  assert.equal(denied.status, 200, denied.text);
  await assert.rejects(joining, { code: 'PERMISSION_DENIED' });
  const again = await admin.call('POST', `/api/v1/nodes/requests/${request?.id}/deny`);
  assert.ok([404, 409].includes(again.status));
});

test('malformed join requests from unauthenticated clients are rejected', async () => {
  const anonymous = new TestClient(cluster.apiServer);
  for (const path of ['redeem', 'requests', 'requests/x/reveal', 'requests/x/poll']) {
    for (const json of [null, [], 'x', {}, { request_id: '../..' }]) {
      const response = await anonymous.call('POST', `/api/v1/join/${path}`, { json });
      assert.equal(response.status, 400, `${path} ${JSON.stringify(json)} ${response.text}`);
    }
  }
  const body = { request_id: 'a'.repeat(32), nonce: 'b'.repeat(64) };
  const other = await anonymous.call('POST', `/api/v1/join/requests/${'c'.repeat(32)}/reveal`, {
    json: body,
  });
  assert.equal(other.status, 400);
  const unknown = await anonymous.call('POST', `/api/v1/join/requests/${body.request_id}/reveal`, {
    json: body,
  });
  assert.equal(unknown.status, 404);
  await anonymous.close();
});

test('a join code with a lifetime of more than three days is rejected', async () => {
  const response = await admin.call('POST', '/api/v1/join/codes', { json: { ttl_ms: 2 ** 40 } });
  assert.equal(response.status, 400);
  assert.match(response.text, /\(3d\) or less/);
});

test('a node that leaves is removed from the cluster', async () => {
  const { nodeId, credentials } = await cluster.join('leaver');
  const [host = '', port] = cluster.controller.https.split(':');
  const node = new HttpsControllerFiles({
    clock: deps.clock,
    credentials: () => credentials,
    target: () => ({ nodeId: cluster.controller.id, host, port: Number(port) }),
    cache: new FileBlobs(`${cluster.home}/cache`, deps.clock),
  });
  await node.leave({});
  await node.stop();
  const { json } = await admin.call('GET', '/api/v1/nodes');
  assert.ok(!(json.data as NodeView[]).some(({ id }) => id === nodeId));
});
