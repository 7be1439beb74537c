/** Tests of HEAD requests over HTTP/1.1 and HTTP/2. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type IncomingHttpHeaders } from 'node:http2';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { audit } from '../../cluster/membership/enrolment/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('viewer');

const paths = [
  '/health',
  '/api/v1/status',
  '/api/v1/devices',
  '/api/v1/tasks/none/logs',
  '/stream/nodes',
  '/stream/node-list',
  '/text/devices',
  '/metrics',
];

test('HEAD returns the status and content type of GET, without a body', async () => {
  for (const path of paths) {
    const get = await client.open('GET', path, { key });
    get.body.destroy().on('error', () => undefined);
    const head = await client.call('HEAD', path, { key });
    assert.deepEqual([head.status, head.text], [get.statusCode, ''], path);
    assert.equal(head.headers['content-type'], get.headers['content-type'], path);
  }
  assert.equal((await client.call('HEAD', '/api/v1/status')).status, 401);
});

test('HEAD also works over HTTP/2', async () => {
  const session = connect(`https://127.0.0.1:${cluster.apiServer.port}`, {
    rejectUnauthorized: false,
  });
  for (const path of paths) {
    const headers = { ':path': path, ':method': 'HEAD', authorization: `Bearer ${key}` };
    const stream = session.request(headers);
    const [response] = (await once(stream, 'response')) as [IncomingHttpHeaders];
    assert.equal(Number(response[':status']), path.includes('none') ? 404 : 200, path);
    assert.equal(await text(stream), '');
  }
  session.close();
});

test('a HEAD request does not consume a sign-in link', async () => {
  const holder = { user: 'owner' } as const;
  const { secret } = await cluster.sessions.createLink(holder, audit);
  assert.equal((await client.call('HEAD', `/signin?token=${secret}`)).status, 405);
  assert.equal((await client.call('GET', `/signin?token=${secret}`)).status, 303);
});
