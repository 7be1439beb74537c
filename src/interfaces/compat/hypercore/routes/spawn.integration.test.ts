/** Tests of the Hypercore routes: forwarding, malformed gRPC messages and authorisation. */
import assert from 'node:assert/strict';
import { connect, type IncomingHttpHeaders } from 'node:http2';
import { after, before, test } from 'node:test';
import { audit } from '../../../../cluster/membership/enrolment/testing.ts';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../../../daemon/testing/cluster.ts';
import type { ApiServer } from '../../../../platform/http/server.ts';
import { TestClient } from '../../../../platform/http/testing/client.ts';

let cluster: TestCluster;
let forwarding: ApiServer;
let key: string;
let client: TestClient;

before(async () => {
  cluster = await testCluster();
  ({ apiServer: forwarding } = await testForwardingServer(
    cluster,
    await cluster.joinStandby('pi'),
  ));
  key = await cluster.key('admin');
  client = new TestClient(cluster.apiServer);
});
after(async () => {
  await client.close();
  await forwarding.stop();
  await cluster.stop();
});

/**
 * Makes a gRPC call with a raw body. Resolves with the gRPC status and the response length in
 * bytes.
 */
async function call(
  server: ApiServer,
  name: string,
  body: Buffer,
  apiKey = key,
): Promise<readonly [number, number]> {
  const session = connect(`https://127.0.0.1:${server.port}`, { rejectUnauthorized: false });
  const stream = session.request({
    ':method': 'POST',
    ':path': `/cluster.services.api.ClusterService/${name}`,
    'content-type': 'application/grpc',
    authorization: `Bearer ${apiKey}`,
    te: 'trailers',
  });
  const { promise: trailers, resolve, reject } = Promise.withResolvers<IncomingHttpHeaders>();
  stream.on('trailers', resolve).on('error', reject);
  // A response without a body may carry its status in the headers.
  stream.on('response', (headers) => 'grpc-status' in headers && resolve(headers));
  let bytes = 0;
  stream.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
  });
  stream.end(body);
  const { 'grpc-status': status } = await trailers;
  session.close();
  return [Number(status), bytes];
}

const framed = (message: Buffer, flag = 0) =>
  Buffer.concat([Buffer.from([flag, 0, 0, 0, message.length]), message]);

test('both the controller and a forwarding node serve gRPC calls', async () => {
  for (const server of [cluster.apiServer, forwarding]) {
    const [status, bytes] = await call(server, 'List', framed(Buffer.alloc(0)));
    assert.equal(status, 0);
    assert.ok(bytes > 5);
    assert.deepEqual(await call(server, 'Stop', framed(Buffer.from('\n\u0003web'))), [5, 0]);
  }
});

test('malformed and compressed gRPC messages are rejected with the matching status', async () => {
  const cases = [
    [Buffer.alloc(0), 3],
    [Buffer.from([0, 0, 0, 0, 9, 1]), 3],
    [framed(Buffer.from([10, 200, 1])), 3],
    [framed(Buffer.alloc(100, 0xff)), 3],
    [framed(Buffer.from('\n\u0003web'), 1), 12],
  ] as const;
  for (const [body, status] of cases) {
    assert.deepEqual(
      await call(cluster.apiServer, 'Stop', body),
      [status, 0],
      body.toString('hex'),
    );
  }
});

test('a Hypercore client is limited to the role and scopes of its key', async () => {
  const json = { name: 'scoped', role: 'admin', scopes: ['nodes'] };
  const created = await client.call('POST', '/api/v1/keys', {
    key: await cluster.key('admin'),
    json,
  });
  const { key: scoped } = created.json.data as { key: string };
  const permissionDenied = 7;
  for (const limited of [await cluster.key('viewer'), scoped]) {
    for (const server of [cluster.apiServer, forwarding]) {
      const [status] = await call(server, 'Stop', framed(Buffer.from('\n\u0003web')), limited);
      assert.equal(status, permissionDenied);
    }
    assert.equal((await client.call('GET', '/stop?id=web', { key: limited })).status, 403);
  }
});

test('a cross-site request cannot stop a workload', async () => {
  const holder = { user: 'owner' } as const;
  const { secret } = await cluster.sessions.createLink(holder, audit);
  const signin = await client.call('GET', `/signin?token=${secret}`);
  const cookie = String(signin.headers['set-cookie']).split(';')[0] ?? '';
  const path = '/stop?id=web';
  const response = await client.call('GET', path, { cookie });
  assert.equal(response.status, 403);
  assert.equal((await client.call('GET', path, { key })).status, 404);
});
