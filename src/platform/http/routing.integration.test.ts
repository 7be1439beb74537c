/** Tests the properties of Fastify's router that the routes rely on. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { openApp } from './testing/app.ts';

const app = openApp();
const config = { open: true };
for (const [method, url] of [
  ['GET', '/'],
  ['GET', '/tasks/:id'],
  ['GET', '/tasks/:id/logs'],
  ['GET', '/tasks/batch/:name/all'],
  ['POST', '/tasks/batch'],
  ['GET', '/tasks/:id/files/*'],
] as const) {
  app.route({ method, url, config, handler: async ({ params }) => [`${method} ${url}`, params] });
}
app.all('/other/*', { config }, async ({ params }) => ['* /other/*', params]);
const download = new Readable({ read: () => assert.fail('the download was read') });
app.get('/download', { config }, async () => download);
await app.ready();
const server = createServer(app.routing);
await once(server.listen(0, '127.0.0.1'), 'listening');
after(() => server.close().closeAllConnections());

/** Returns the matched route and its parameters, or the status if there is no body or an error. */
async function found(method: string, path: string): Promise<unknown> {
  const { port } = server.address() as AddressInfo;
  const sent = request({ host: '127.0.0.1', port, method, path }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const body = await text(response);
  assert.equal(response.headers['x-content-type-options'], 'nosniff', path);
  return response.statusCode === 200 && body !== '' ? JSON.parse(body) : response.statusCode;
}

test('static segments take precedence over parameters, per method', async () => {
  assert.deepEqual(await found('POST', '/tasks/batch'), ['POST /tasks/batch', {}]);
  assert.deepEqual(await found('GET', '/tasks/batch'), ['GET /tasks/:id', { id: 'batch' }]);
  assert.deepEqual(await found('GET', '/tasks/batch/logs'), [
    'GET /tasks/:id/logs',
    { id: 'batch' },
  ]);
  assert.deepEqual(await found('GET', '/'), ['GET /', {}]);
  for (const path of ['/tasks', '/tasks/a/logs/', '//', '/tasks/a/files', '/TASKS/a']) {
    assert.equal(await found('GET', path), 404, path);
  }
  assert.equal(await found('PUT', '/tasks/a'), 405);
  assert.deepEqual(await found('PUT', '/other/a/b'), ['* /other/*', { '*': 'a/b' }]);
});

test('an encoded slash is part of a parameter and does not split the path', async () => {
  assert.deepEqual(await found('GET', '/tasks/a%2Flogs'), ['GET /tasks/:id', { id: 'a/logs' }]);
  assert.deepEqual(await found('GET', '/t%61sks/%25'), ['GET /tasks/:id', { id: '%' }]);
  assert.deepEqual(await found('GET', '/tasks/a/files/b%20c/%2e%2e/d'), [
    'GET /tasks/:id/files/*',
    { id: 'a', '*': 'b c/../d' },
  ]);
  const tooLong = `/tasks/${'x'.repeat(3 * taskLimits.pathLengthMax + 1)}`;
  for (const path of ['/tasks/%zz', '/tasks/%ff', '/%', tooLong]) {
    assert.equal(await found('GET', path), 400, path);
  }
});

test('HEAD closes a download without reading it', async () => {
  assert.equal(await found('HEAD', '/download'), 200);
  assert.ok(download.destroyed);
});
