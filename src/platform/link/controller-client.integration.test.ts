/** Tests the timeouts and retries of bulk transfers to a controller. */
import assert from 'node:assert/strict';
import { createHash, hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import type { RequestListener } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { createThrowawayAuthority } from '../../../tests/support/throwaway-authority.ts';
import { until } from '../../../tests/support/until.ts';
import { FileBlobs } from '../../core/task-files/blob-store.ts';
import { readBlobBatch, writeBlobBatch } from '../../domain/tasks/blob-batch.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { HttpsControllerFiles } from './controller-client.ts';

test('requests time out when the controller accepts the connection and then stalls', async (t) => {
  const { credentials } = await (await createThrowawayAuthority()).certify('worker');
  const open = new Set<Socket>();
  const frozen = createServer((socket) => open.add(socket)).listen(0, '127.0.0.1');
  t.after(() => {
    for (const socket of open) socket.destroy();
    frozen.close();
  });
  await once(frozen, 'listening');
  // The address of a listening TCP server is an AddressInfo.
  const { port } = frozen.address() as AddressInfo;
  const clock = createSystemClock();
  const files = new HttpsControllerFiles({
    clock,
    credentials: () => credentials,
    target: () => ({ nodeId: 'controller', host: '127.0.0.1', port }),
    cache: new FileBlobs('/nowhere', clock),
    responseTimeoutMs: 50,
  });
  t.after(() => files.stop());
  const timedOut = { code: 'TIMEOUT' };
  await assert.rejects(files.openStdin('task', 1), timedOut);
  await assert.rejects(files.sendOutput('stream', Readable.from(['output']), 0), timedOut);
  await assert.rejects(files.sendOutput('stream', new PassThrough(), 0), timedOut);
});

test('transfers with a replaced leader are repeated on the new one at once', async (t) => {
  const authority = await createThrowawayAuthority();
  const upload = randomBytes(2 << 20);
  const download = randomBytes(2 << 20);
  async function serve(respond: RequestListener) {
    const { nodeId, credentials } = await authority.certify('controller');
    const server = createHttpsServer(
      { key: credentials.keyPem, cert: credentials.certificatePem },
      respond,
    );
    t.after(() => server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return { nodeId, host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  }
  let isUploading = false;
  let target = await serve(({ method }, response) => {
    if (method === 'HEAD') response.writeHead(404).end();
    else if (method === 'GET')
      response.writeHead(200, { 'content-length': download.length }).write('in');
    else isUploading = true;
  });
  const successor = await serve((request, response) => {
    response.statusCode = request.method === 'HEAD' ? 404 : 200;
    request.resume().on('end', () => response.end(download));
  });
  const root = await mkdtemp(join(tmpdir(), 'controller-client-'));
  t.after(() => rm(root, { recursive: true }));
  const { credentials } = await authority.certify('worker');
  const clock = createSystemClock();
  const cache = new FileBlobs(root, clock);
  await cache.start();
  const options = { clock, cache, credentials: () => credentials, responseTimeoutMs: 3_600_000 };
  const files = new HttpsControllerFiles({ ...options, target: () => target });
  t.after(() => files.stop());
  const fetching = files.fetchBlob(
    createHash('sha256').update(download).digest('hex'),
    download.length,
  );
  const read = t.mock.fn(async () => Readable.from([upload]));
  const storing = files.storeFile(read, upload.length, 'task');
  await until(
    'both transfers hang',
    () => isUploading && readdirSync(join(root, 'incoming')).length > 0,
  );
  target = successor;
  files.onConnected();
  assert.deepEqual(await readFile(await fetching), download);
  assert.equal(await storing, createHash('sha256').update(upload).digest('hex'));
  assert.equal(read.mock.callCount(), 1, 'the file is read once');
});

test('concurrent tasks share one download of a blob, and a failed download is not remembered', async (t) => {
  const authority = await createThrowawayAuthority();
  const controller = await authority.certify('controller');
  const { keyPem: key, certificatePem: cert } = controller.credentials;
  let requests = 0;
  const server = createHttpsServer({ key, cert }, (request, response) => {
    // This controller sends no batches.
    if (request.method === 'POST') return void response.writeHead(404).end();
    response.writeHead(++requests === 1 ? 404 : 200).end('input');
  });
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const root = await mkdtemp(join(tmpdir(), 'controller-client-'));
  t.after(() => rm(root, { recursive: true }));
  const { credentials } = await authority.certify('worker');
  const clock = createSystemClock();
  const cache = new FileBlobs(root, clock);
  await cache.start();
  const target = () => ({ nodeId: controller.nodeId, host: '127.0.0.1', port });
  const files = new HttpsControllerFiles({ clock, cache, credentials: () => credentials, target });
  t.after(() => files.stop());
  const fetch = () => files.fetchBlob(createHash('sha256').update('input').digest('hex'), 5);
  await assert.rejects(fetch(), { code: 'NOT_FOUND' });
  await Promise.all(Array.from({ length: 8 }, fetch));
  assert.equal(await readFile(await fetch(), 'utf8'), 'input');
  assert.equal(requests, 2);
});

test('small blobs share a request, one task’s error stays its own, and a damaged cache recovers', async (t) => {
  const authority = await createThrowawayAuthority();
  const controller = await authority.certify('controller');
  const { keyPem: key, certificatePem: cert } = controller.credentials;
  const blobs = Array.from({ length: 10 }, () => randomBytes(200_000)).map((content) => ({
    sha256: hash('sha256', content),
    content,
  }));
  const requests: string[] = [];
  const server = createHttpsServer({ key, cert }, async (request, response) => {
    const { method = '', url = '' } = request;
    requests.push(method);
    const body = await buffer(request);
    if (url.endsWith('/download')) return void response.end(writeBlobBatch(blobs));
    const sent = url.endsWith('/batch')
      ? await Array.fromAsync(readBlobBatch(Readable.from([body])))
      : [];
    const isEnded = url.endsWith('=ended') || sent.some(({ taskId }) => taskId === 'ended');
    response.writeHead(isEnded ? 409 : 200).end('{}');
  });
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const root = await mkdtemp(join(tmpdir(), 'controller-client-'));
  t.after(() => rm(root, { recursive: true }));
  const { credentials } = await authority.certify('worker');
  const clock = createSystemClock();
  const cache = new FileBlobs(root, clock);
  await cache.start();
  const start = () => {
    const target = () => ({ nodeId: controller.nodeId, host: '127.0.0.1', port });
    const started = new HttpsControllerFiles({
      clock,
      cache,
      credentials: () => credentials,
      target,
    });
    t.after(() => started.stop());
    return started;
  };
  const files = start();
  const store = async (taskIds: readonly string[]) => {
    const uploads = blobs
      .slice(0, taskIds.length)
      .map(({ content }, at) =>
        files.storeFile(async () => Readable.from([content]), content.length, taskIds[at] ?? ''),
      );
    return (await Promise.allSettled(uploads)).map(({ status }) => status);
  };
  const [path = ''] = await Promise.all(
    blobs.map(({ sha256 }) => files.fetchBlob(sha256, 200_000)),
  );
  assert.deepEqual(await store(['a', 'b']), ['fulfilled', 'fulfilled']);
  assert.deepEqual(requests.splice(0), ['POST', 'POST']);
  assert.deepEqual(await store(['a', 'ended']), ['fulfilled', 'rejected']);
  assert.deepEqual(requests.splice(0), ['POST', 'PUT', 'PUT']);
  await writeFile(path, Buffer.alloc(200_000));
  const restarted = start();
  for (const { sha256, content } of blobs)
    assert.ok(content.equals(await readFile(await restarted.fetchBlob(sha256, 200_000))));
  assert.deepEqual(requests, ['POST']);
});

test('an output is read once and sent with at most one request', async (t) => {
  const authority = await createThrowawayAuthority();
  const controller = await authority.certify('controller');
  const { keyPem: key, certificatePem: cert } = controller.credentials;
  let steps: string[] = [];
  let isOlder = false;
  const server = createHttpsServer({ key, cert }, async (request, response) => {
    const { method = '' } = request;
    steps.push(method);
    if (method === 'HEAD' || (method === 'POST' && isOlder))
      return void response.writeHead(404).end();
    response.end(JSON.stringify({ data: { sha256: hash('sha256', await buffer(request)) } }));
  });
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const { credentials } = await authority.certify('worker');
  const clock = createSystemClock();
  async function store(sizeBytes: number, nodeId = 'worker'): Promise<string[]> {
    const content = randomBytes(sizeBytes);
    const files = new HttpsControllerFiles({
      clock,
      nodeId,
      cache: new FileBlobs('/nowhere', clock),
      credentials: () => credentials,
      target: () => ({ nodeId: controller.nodeId, host: '127.0.0.1', port }),
      ownController: () => ({
        readInputs: () => Readable.from([]),
        storeOutputs: async () => [],
        storeOutput: async (_, body) => hash('sha256', await buffer(body)),
      }),
    });
    t.after(() => files.stop());
    steps = [];
    const read = async () => {
      steps.push('read');
      return Readable.from([content]);
    };
    assert.equal(await files.storeFile(read, sizeBytes, 'task'), hash('sha256', content));
    return steps;
  }
  assert.deepEqual(await store(1000), ['read', 'POST']);
  assert.deepEqual(await store(5 << 20), ['read', 'POST']);
  assert.deepEqual(await store(5 << 20, controller.nodeId), ['read']);
  isOlder = true;
  assert.deepEqual(await store(5 << 20), ['read', 'POST', 'read', 'HEAD', 'read', 'PUT']);
});
