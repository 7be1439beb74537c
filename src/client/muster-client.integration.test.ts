/**
 * Tests for `MusterClient` against a fake node: requests, errors, pagination, stdin and
 * resubmission.
 */
import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { MusterError } from '../lib/errors.ts';
import { connect } from './connect.ts';
import type { MusterClient } from './muster-client.ts';
import { type Respond, sendData, sendError, startTestNode, type TestNode } from './testing.ts';

async function setup(
  t: TestContext,
  respond: Respond,
  unread?: (path: string) => boolean,
): Promise<{ client: MusterClient; node: TestNode }> {
  const node = await startTestNode(respond, unread);
  const client = await connect({ socketPath: node.socketPath });
  t.after(async () => {
    await client.close();
    await node.close();
  });
  return { client, node };
}

const rejectsWith = (code: string, pattern: RegExp) => (error: unknown) =>
  error instanceof MusterError &&
  error.code === code &&
  pattern.test(`${error.message} | ${error.details} | ${error.suggestion}`);

test('request sends one HTTP request and unwraps the response envelope', async (t) => {
  const { client, node } = await setup(t, (_, response) => sendData(response, { id: 'k1' }));
  assert.deepEqual(await client.request('POST /keys', { name: 'ci', role: 'submitter' }), {
    id: 'k1',
  });
  assert.equal(node.seen[0]?.method, 'POST');
  assert.equal(node.seen[0]?.url.pathname, '/api/v1/keys');
  assert.deepEqual(JSON.parse(String(node.seen[0]?.body)), { name: 'ci', role: 'submitter' });
});

test('path parameters are escaped', async (t) => {
  const { client, node } = await setup(t, (_, response) => sendData(response, {}));
  await client.request('GET /nodes/:id', { id: '../keys?x=1#y' });
  assert.equal(node.seen[0]?.url.pathname, '/api/v1/nodes/..%2Fkeys%3Fx%3D1%23y');
  assert.equal(node.seen[0]?.url.search, '');
});

test('a server error keeps its code, message, details and suggestion', async (t) => {
  const { client } = await setup(t, (_, response) => sendError(response, 422, 'UNSATISFIABLE'));
  await assert.rejects(
    client.submitTask({ command: ['x'] }),
    rejectsWith('UNSATISFIABLE', /it was refused \| the particulars \| what to do/),
  );
});

test('an error without an envelope gets its code from the status, and its body is escaped', async (t) => {
  const { client } = await setup(t, (_, response) => {
    response.statusCode = 503;
    response.end('<html>\x1b[31mproxy</html>');
  });
  await assert.rejects(
    client.request('GET /status'),
    rejectsWith('UNAVAILABLE', /503: <html>\\x1b\[31mproxy/),
  );
});

test('a successful response that is not JSON fails with an error that names the request', async (t) => {
  const { client } = await setup(t, (_, response) => void response.end('hello'));
  await assert.rejects(
    client.request('GET /status'),
    rejectsWith('INTERNAL', /GET \/api\/v1\/status/),
  );
});

test('if no node is running, the error suggests how to start one', async () => {
  const client = await connect({ socketPath: '/tmp/cli-nobody-here/muster.sock' });
  await assert.rejects(client.request('GET /status'), rejectsWith('UNAVAILABLE', /muster up/));
});

test('a connection lost during a response fails with UNAVAILABLE', async (t) => {
  const { client, node } = await setup(t, (_, response) => {
    response.writeHead(200, { 'content-length': '100' });
    response.write('{"status":', () => node.dropConnections());
  });
  await assert.rejects(
    client.request('GET /status'),
    rejectsWith('UNAVAILABLE', /connection was lost/),
  );
});

test('task lists are fetched up to the limit with cursor pagination', async (t) => {
  const all = Array.from({ length: 250 }, (_, index) => ({ id: `t${index}` }));
  const { client, node } = await setup(t, ({ url }, response) => {
    const begin = 1 + all.findIndex(({ id }) => id === url.searchParams.get('after'));
    const end = begin + Number(url.searchParams.get('page_size'));
    sendData(response, all.slice(begin, end), { total_items: 250, has_next: end < 250 });
  });
  const whole = await client.first('GET /tasks', { state: 'running,queued' }, Infinity);
  assert.deepEqual([whole.items.length, whole.total, whole.items[249]?.id], [250, 250, 't249']);
  assert.equal(node.seen[0]?.url.searchParams.get('state'), 'running,queued');
  const some = await client.first('GET /tasks', {}, 120);
  assert.deepEqual([some.items.length, some.total], [120, 250]);
});

test('stdin is streamed and counted', async (t) => {
  const { client, node } = await setup(t, ({ body }, response) =>
    sendData(response, { size_bytes: body.length }),
  );
  const chunks = Array.from({ length: 50 }, () => Buffer.alloc(10_000, 1));
  assert.equal(await client.sendStdin('t1', Readable.from(chunks)), 500_000);
  assert.equal(node.seen[0]?.method, 'PUT');
});

test('the stdin request is sent before any input is available', async (t) => {
  const { client, node } = await setup(
    t,
    (_, response) => sendData(response, { size_bytes: 0 }),
    (path) => path.endsWith('/stdin'),
  );
  const silent = new Readable({ read() {} });
  assert.equal(await client.sendStdin('t1', silent), 0);
  assert.equal(node.seen[0]?.method, 'PUT');
});

test('sendStdin fails with CONFLICT if the task finishes while stdin is still open', async (t) => {
  const { client } = await setup(
    t,
    (_, response) => sendError(response, 409, 'CONFLICT'),
    (path) => path.endsWith('/stdin'),
  );
  const endless = new Readable({ read() {} });
  endless.push('some');
  await assert.rejects(client.sendStdin('t1', endless), rejectsWith('CONFLICT', /refused/));
});

test('sendStdin reconnects before the first byte is sent, but not afterwards', async (t) => {
  let connections = 0;
  const content = new PassThrough();
  const { client } = await setup(
    t,
    (_, response) => {
      if (++connections === 2) content.write('some');
      response.destroy();
    },
    (path) => path.endsWith('/stdin'),
  );
  await assert.rejects(
    client.sendStdin('t1', content),
    rejectsWith('UNAVAILABLE', /connection was lost/),
  );
  assert.equal(connections, 2);
});

test('sendStdin can be aborted', async (t) => {
  const { client, node } = await setup(
    t,
    () => {},
    (path) => path.endsWith('/stdin'),
  );
  const stop = new AbortController();
  const endless = new Readable({ read() {} });
  endless.push('some');
  const sending = client.sendStdin('t1', endless, stop.signal);
  while (node.seen.length === 0) await new Promise((resolve) => setImmediate(resolve));
  stop.abort();
  await assert.rejects(sending, { name: 'AbortError' });
});

test('a lost submission is retried a limited number of times with the same idempotency key', async (t) => {
  let failuresLeft = 1;
  const { client, node } = await setup(t, (_, response) => {
    if (failuresLeft-- > 0) response.destroy();
    else sendData(response, { id: 'x' });
  });
  assert.deepEqual(await client.submitTask({ command: ['x'] }), { id: 'x' });
  const keys = node.seen.map(({ headers }) => headers['idempotency-key']);
  assert.equal(keys.length, 2);
  assert.equal(keys[0], keys[1]);
  await client.submitTask({ command: ['x'] });
  assert.notEqual(node.seen[2]?.headers['idempotency-key'], keys[0]);
  await client.submitTask({ command: ['x'] }, { idempotencyKey: 'mine' });
  assert.equal(node.seen[3]?.headers['idempotency-key'], 'mine');
  failuresLeft = 100;
  await assert.rejects(
    client.submitTask({ command: ['x'] }),
    rejectsWith('UNAVAILABLE', /may have been submitted/),
  );
  assert.equal(node.seen.length, 7);
});
