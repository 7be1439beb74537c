import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { MusterError } from '../lib/errors.ts';
import { connect } from './connect.ts';
import type { MusterClient } from './muster-client.ts';
import {
  type Respond,
  sendData,
  sendError,
  startTestNode,
  type TestNode,
} from './testing/fake-node.ts';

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

test('an operation is one request, and its data comes out of the envelope', async (t) => {
  const { client, node } = await setup(t, (_, response) => sendData(response, { id: 'k1' }));
  assert.deepEqual(await client.request('POST /keys', { name: 'ci', role: 'operator' }), {
    id: 'k1',
  });
  assert.equal(node.seen[0]?.method, 'POST');
  assert.equal(node.seen[0]?.url.pathname, '/api/v1/keys');
  assert.deepEqual(JSON.parse(String(node.seen[0]?.body)), { name: 'ci', role: 'operator' });
});

test('names in a path cannot reach another path', async (t) => {
  const { client, node } = await setup(t, (_, response) => sendData(response, {}));
  await client.request('GET /nodes/:id', { id: '../keys?x=1#y' });
  assert.equal(node.seen[0]?.url.pathname, '/api/v1/nodes/..%2Fkeys%3Fx%3D1%23y');
  assert.equal(node.seen[0]?.url.search, '');
});

test('an error of the server keeps its code, message, details and suggestion', async (t) => {
  const { client } = await setup(t, (_, response) => sendError(response, 422, 'UNSATISFIABLE'));
  await assert.rejects(
    client.submitTask({ command: ['x'] }),
    rejectsWith('UNSATISFIABLE', /it was refused \| the particulars \| what to do/),
  );
});

test('an answer that is no envelope gets its code from the status, and is shown harmless', async (t) => {
  const { client } = await setup(t, (_, response) => {
    response.statusCode = 503;
    response.end('<html>\x1b[31mproxy</html>');
  });
  await assert.rejects(
    client.request('GET /status'),
    rejectsWith('UNAVAILABLE', /503: <html>\\x1b\[31mproxy/),
  );
});

test('a success that is not JSON is an error that names the request', async (t) => {
  const { client } = await setup(t, (_, response) => void response.end('hello'));
  await assert.rejects(
    client.request('GET /status'),
    rejectsWith('INTERNAL', /GET \/api\/v1\/status/),
  );
});

test('where no node runs, the error says how to start one', async () => {
  const client = await connect({ socketPath: '/tmp/cli-nobody-here/muster.sock' });
  await assert.rejects(client.request('GET /status'), rejectsWith('UNAVAILABLE', /muster up/));
});

test('a connection cut in the middle of an answer is UNAVAILABLE', async (t) => {
  const { client, node } = await setup(t, (_, response) => {
    response.writeHead(200, { 'content-length': '100' });
    response.write('{"status":', () => node.cut());
  });
  await assert.rejects(client.request('GET /status'), rejectsWith('UNAVAILABLE', /cut/));
});

test('lists of tasks are fetched up to the limit, each page behind the one before', async (t) => {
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

test('a stdin that says nothing yet has its request sent, so that the server knows of it', async (t) => {
  const { client, node } = await setup(
    t,
    (_, response) => sendData(response, { size_bytes: 0 }),
    (path) => path.endsWith('/stdin'),
  );
  const silent = new Readable({ read() {} });
  assert.equal(await client.sendStdin('t1', silent), 0);
  assert.equal(node.seen[0]?.method, 'PUT');
});

test('a task that ended before its stdin did is a CONFLICT, though the writer never closes', async (t) => {
  const { client } = await setup(
    t,
    (_, response) => sendError(response, 409, 'CONFLICT'),
    (path) => path.endsWith('/stdin'),
  );
  const endless = new Readable({ read() {} });
  endless.push('some');
  await assert.rejects(client.sendStdin('t1', endless), rejectsWith('CONFLICT', /refused/));
});

test('a stdin that is cut before its first byte is sent over a new connection, and later not', async (t) => {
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
  await assert.rejects(client.sendStdin('t1', content), rejectsWith('UNAVAILABLE', /cut/));
  assert.equal(connections, 2);
});

test('sending stdin can be given up', async (t) => {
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

test('a submission whose answer is cut off is sent again as the same one, and not for ever', async (t) => {
  let answers = 1;
  const { client, node } = await setup(t, (_, response) => {
    if (answers-- > 0) response.destroy();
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
  answers = 100;
  await assert.rejects(
    client.submitTask({ command: ['x'] }),
    rejectsWith('UNAVAILABLE', /may have been submitted/),
  );
  assert.equal(node.seen.length, 7);
});
