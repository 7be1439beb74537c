/** Tests of blobs, output files and streamed standard input through the HTTP API. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdir, readFile } from 'node:fs/promises';
import { PassThrough, Readable } from 'node:stream';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import type { TaskView } from '../api/tasks.ts';
import { type StdinDeps, StdinSpool } from '../controller/stdin-spool.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('nas'));
const otherWorker = new TestWorker(cluster, await cluster.join('other'), { drivers: [] });

const hashOf = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex');
const disk = { isDiskLow: false, charge() {}, release() {} };
const sender = { account: 'local', isQuotaEnforced: false };
const blobPath = (sha256: string) => `/api/v1/blobs/${sha256}`;

const store = createMemoryStore();
await store.open();
const blobs = new FileBlobs(`${cluster.home}/stdin-blobs`, createSystemClock());
await blobs.start();

/** All spools share one store and its blobs, like successive leaders. */
function newSpool(directory: string, overrides: Partial<StdinDeps> = {}): StdinSpool {
  const deps = { queue: cluster.queue, clock: createSystemClock(), releaseFile() {} };
  return new StdinSpool({
    hasSeveralControllers: () => false,
    ...deps,
    directory,
    disk,
    store,
    blobs,
    ...overrides,
  });
}

async function submit(spec: object): Promise<string> {
  const result = await client.call('POST', '/api/v1/tasks', {
    key,
    json: { command: ['x'], ...spec },
  });
  assert.equal(result.status, 201, result.text);
  return (result.json.data as TaskView).id;
}

test('users and nodes can upload a file once and download it unchanged', async () => {
  const bytes = randomBytes(300_000);
  const path = blobPath(hashOf(bytes));
  assert.equal((await client.call('HEAD', path, { key })).status, 404);
  const first = await client.call('PUT', path, { key, body: bytes });
  assert.deepEqual([first.status, first.json.data], [201, { size_bytes: 300_000 }]);
  const id = await submit({});
  const running = await worker.run();
  const again = await worker.http.call('PUT', `${path}?task=${id}`, {
    body: Readable.from([bytes]),
  });
  assert.equal(again.status, 200);
  worker.end(running);
  const seen = await client.call('HEAD', path, { key });
  assert.deepEqual([seen.status, seen.headers['content-length'], seen.text], [200, '300000', '']);
  const response = await worker.http.open('GET', path);
  assert.deepEqual(Buffer.from(await response.body.arrayBuffer()), bytes);
});

test('an empty file can be stored', async () => {
  const path = blobPath(hashOf(Buffer.alloc(0)));
  assert.equal((await client.call('PUT', path, { key })).status, 201);
  assert.equal((await client.call('GET', path, { key })).text, '');
});

test('a file that does not match its hash is rejected', async () => {
  const path = blobPath('0'.repeat(64));
  const result = await client.call('PUT', path, { key, body: randomBytes(100_000) });
  assert.equal(result.status, 400);
  assert.match(result.text, /does not match its SHA-256 hash/);
  assert.equal((await client.call('GET', path, { key })).status, 404);
});

test('an interrupted upload leaves no partial file', async () => {
  const body = new PassThrough();
  const disconnect = new AbortController();
  const upload = client.call('PUT', blobPath('1'.repeat(64)), {
    key,
    body,
    signal: disconnect.signal,
  });
  body.write('half');
  disconnect.abort();
  await assert.rejects(upload);
  const incoming = () => readdir(`${cluster.home}/blobs/incoming`);
  while ((await incoming()).length > 0) await client.call('GET', '/health');
});

test('an input must be uploaded, with the declared size, before a task can use it', async () => {
  const bytes = Buffer.from('input');
  const sha256 = hashOf(bytes);
  const json = { command: ['x'], inputs: [{ path: 'a/b', sha256, size_bytes: 5 }] };
  const early = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(early.status, 400);
  await client.call('PUT', blobPath(sha256), { key, body: bytes });
  const wrongSize = { ...json, inputs: [{ path: 'a/b', sha256, size_bytes: 6 }] };
  const rejected = await client.call('POST', '/api/v1/tasks', { key, json: wrongSize });
  assert.match(rejected.text, /the file has 5 bytes, but the spec declares 6/);
  const id = await submit({ inputs: json.inputs });
  worker.end(await worker.run());
  assert.equal((await client.call('GET', `/api/v1/tasks/${id}/wait`, { key })).status, 200);
});

test('a node stores files only for a current attempt', async () => {
  const body = randomBytes(10);
  const path = blobPath(hashOf(body));
  const id = await submit({});
  worker.end(await worker.run());
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  for (const query of ['', '?task=none', `?task=${id}`])
    assert.equal((await worker.http.call('PUT', path + query, { body })).status, 409, query);
  assert.equal((await client.call('HEAD', path, { key })).status, 404);
});

test('outputs can be downloaded by path and inspected with HEAD', async () => {
  const bytes = Buffer.from('result');
  const sha256 = hashOf(bytes);
  const id = await submit({ outputs: ['out/*'] });
  const running = await worker.run();
  await worker.http.call('PUT', `${blobPath(sha256)}?task=${id}`, { body: bytes });
  worker.end(running, { outputs: [{ path: 'out/ä b%.txt', sha256, size_bytes: 6 }] });
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  const path = `/api/v1/tasks/${id}/outputs/out/${encodeURIComponent('ä b%.txt')}`;
  const result = await client.call('GET', path, { key });
  assert.deepEqual([result.status, result.text], [200, 'result']);
  assert.equal(result.headers['content-disposition'], 'attachment');
  const { status, headers } = await client.call('HEAD', path, { key });
  assert.deepEqual([status, headers['content-length']], [200, '6']);
  for (const wrong of ['out/none', '..%2f..%2fetc%2fpasswd', '', 'out']) {
    const missing = await client.call('GET', `/api/v1/tasks/${id}/outputs/${wrong}`, { key });
    assert.equal(missing.status, 404, wrong);
  }
});

function sendStdin(id: string, body: Readable | string) {
  return client.call('PUT', `/api/v1/tasks/${id}/stdin`, { key, body });
}

function readStdin({ task_id: id, attempt }: { task_id: string; attempt: number }, by = worker) {
  return by.http.open('GET', `/internal/tasks/${id}/stdin?attempt=${attempt}`);
}

async function stateOf(id: string): Promise<TaskView> {
  return (await client.call('GET', `/api/v1/tasks/${id}/wait?timeout_ms=5000`, { key })).json.data;
}

test('stdin is streamed to the node, including its end', async () => {
  const id = await submit({ stdin: 'stream' });
  const body = new PassThrough();
  const sent = sendStdin(id, body);
  const running = await worker.run();
  const response = await readStdin(running);
  const chunks = response.body[Symbol.asyncIterator]();
  body.write('one ');
  assert.equal(String((await chunks.next()).value), 'one ');
  body.end('two');
  assert.equal(String((await chunks.next()).value), 'two');
  assert.equal((await chunks.next()).done, true);
  assert.deepEqual((await sent).json.data, { size_bytes: 7 });
  worker.end(running);
  assert.equal((await stateOf(id)).state, 'completed');
  while ((await readdir(`${cluster.home}/stdin`)).length > 0) await client.call('GET', '/health');
});

test('a retry reads stdin again from the start', async () => {
  const id = await submit({ stdin: 'stream', max_retries: 1, retry_delay_ms: 0 });
  assert.equal((await sendStdin(id, 'again')).status, 200);
  const first = await worker.run();
  assert.equal(await (await readStdin(first)).body.text(), 'again');
  worker.end(first, { exit_code: 1 }, 'failed');
  const second = await worker.run();
  assert.equal(await (await readStdin(second)).body.text(), 'again');
  assert.equal((await readStdin(first)).statusCode, 403);
  worker.end(second);
  assert.equal((await stateOf(id)).state, 'completed');
});

test('empty stdin ends immediately', async () => {
  const id = await submit({ stdin: 'stream' });
  assert.deepEqual((await sendStdin(id, Readable.from([]))).json.data, { size_bytes: 0 });
  const running = await worker.run();
  assert.equal(await (await readStdin(running)).body.text(), '');
  worker.end(running);
});

test('an interrupted stdin cancels the task with that reason', async () => {
  const id = await submit({ stdin: 'stream' });
  const disconnect = new AbortController();
  const body = new PassThrough();
  const sent = client.call('PUT', `/api/v1/tasks/${id}/stdin`, {
    key,
    body,
    signal: disconnect.signal,
  });
  const running = await worker.run();
  const response = await readStdin(running);
  const chunks = response.body[Symbol.asyncIterator]();
  body.write('half of');
  await chunks.next();
  disconnect.abort();
  await assert.rejects(sent);
  // The node must get an error, not a normal end of input.
  await assert.rejects(chunks.next());
  await worker.next('task_cancel');
  worker.end(running, { exit_code: null, signal: 'SIGTERM' }, 'cancelled');
  const task = await stateOf(id);
  assert.equal(task.state, 'cancelled');
  assert.match(task.reason ?? '', /stdin was cut off/);
});

test('a pending stdin upload gets 409 when the task ends first', async () => {
  const id = await submit({ stdin: 'stream' });
  const body = new PassThrough();
  const sent = sendStdin(id, body);
  body.write('never read');
  const running = await worker.run();
  worker.end(running);
  const result = await sent;
  assert.equal(result.status, 409);
  assert.match(result.text, /ended before its stdin/);
  body.destroy();
});

test('the connection is reusable after an early error response', async () => {
  const id = await submit({ stdin: 'stream' });
  const socket = connect({
    port: cluster.apiServer.port,
    host: '127.0.0.1',
    rejectUnauthorized: false,
  });
  await once(socket, 'secureConnect');
  const head = `host: x\r\nauthorization: Bearer ${key}\r\n`;
  socket.write(
    `PUT /api/v1/tasks/${id}/stdin HTTP/1.1\r\n${head}transfer-encoding: chunked\r\n\r\n4\r\nsome\r\n`,
  );
  worker.end(await worker.run());
  const [rejection] = (await once(socket, 'data')) as [Buffer];
  assert.match(rejection.toString(), /^HTTP\/1.1 409 /);
  socket.write(`4\r\nmore\r\n0\r\n\r\nGET /api/v1/status HTTP/1.1\r\n${head}\r\n`);
  const [result] = (await once(socket, 'data')) as [Buffer];
  assert.match(result.toString(), /^HTTP\/1.1 200 /);
  socket.destroy();
});

test('backpressure pauses a stdin upload until the node reads', async () => {
  const id = await submit({ stdin: 'stream' });
  let produced = 0;
  const paused = Promise.withResolvers<void>();
  let watchdog: NodeJS.Timeout | undefined;
  const total = taskLimits.stdinBufferBytesMax + (48 << 20);
  const body = new Readable({
    highWaterMark: 1 << 20,
    read() {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => paused.resolve(), 300);
      const size = Math.min(1 << 20, total - produced);
      produced += size;
      this.push(size === 0 ? null : Buffer.alloc(size, 1));
    },
  });
  const sent = sendStdin(id, body);
  await paused.promise;
  assert.ok(produced < total - (16 << 20), `${produced} bytes were accepted`);
  const running = await worker.run();
  let read = 0;
  for await (const chunk of (await readStdin(running)).body) read += chunk.length;
  assert.equal(read, total);
  assert.deepEqual((await sent).json.data, { size_bytes: total });
  worker.end(running);
  await stateOf(id);
});

test('stdin can be sent only once, to a task that expects it, and only its node can read it', async () => {
  const plain = await submit({});
  assert.equal((await sendStdin(plain, 'x')).status, 409);
  worker.end(await worker.run());
  const id = await submit({ stdin: 'stream' });
  assert.equal((await sendStdin(id, 'x')).status, 200);
  const twice = await sendStdin(id, 'y');
  assert.equal(twice.status, 409);
  assert.match(twice.text, /already sent/);
  const running = await worker.run();
  assert.equal((await readStdin(running, otherWorker)).statusCode, 403);
  assert.equal((await readStdin({ ...running, attempt: 2 })).statusCode, 403);
  worker.end(running);
  await stateOf(id);
  assert.equal((await sendStdin(id, 'z')).status, 409);
});

test('a complete stdin survives a failover, and a partial one cancels its task', async () => {
  const directory = `${cluster.home}/restart`;
  const earlier = newSpool(directory);
  await earlier.start();
  const parked = { stdin: 'stream', queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const whole = await submit(parked);
  const broken = await submit(parked);
  await earlier.write(whole, Readable.from([Buffer.from('kept')]), sender);
  const half = new PassThrough();
  const writing = earlier.write(broken, half, sender);
  half.write('lost');
  // Wait for the first bytes, because a stream that has sent nothing does not count as partial.
  const readSpooled = () => readFile(`${directory}/${broken}`, 'utf8').catch(() => '');
  while ((await readSpooled()) === '') await new Promise(setImmediate);
  await earlier.stop();
  await assert.rejects(writing, { code: 'UNAVAILABLE' });
  const later = newSpool(`${cluster.home}/successor`);
  await later.start();
  const chunks = await Array.fromAsync(later.read(whole, new AbortController().signal));
  assert.equal(Buffer.concat(chunks).toString(), 'kept');
  const task = await cluster.queue.task(broken);
  assert.ok(task && isTerminal(task.state));
  assert.match(task.reason ?? '', /the controller restarted/);
  await later.stop();
});

test('a stdin interrupted before its first byte can be sent again, even after a restart', async () => {
  const directory = `${cluster.home}/unbegun`;
  const earlier = newSpool(directory);
  await earlier.start();
  const parked = { stdin: 'stream', queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const id = await submit(parked);
  const cut = new PassThrough();
  const writing = earlier.write(id, cut, sender);
  cut.destroy();
  await assert.rejects(writing);
  const silent = earlier.write(id, new PassThrough(), sender);
  while (!(await readdir(directory)).includes(id)) await new Promise(setImmediate);
  await earlier.stop();
  await assert.rejects(silent, { code: 'UNAVAILABLE' });
  const later = newSpool(directory);
  await later.start();
  assert.equal(await later.write(id, Readable.from([Buffer.from('whole')]), sender), 5);
  const chunks = await Array.fromAsync(later.read(id, new AbortController().signal));
  assert.equal(Buffer.concat(chunks).toString(), 'whole');
  await later.stop();
});

test('a task is cancelled if its stdin is not sent in time', async () => {
  const clock = new ManualClock();
  const spool = newSpool(`${cluster.home}/unsent`, { clock });
  await spool.start();
  const parked = { stdin: 'stream', queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const unsent = await submit(parked);
  const sent = await submit(parked);
  const cut = new PassThrough().destroy();
  await assert.rejects(spool.write(unsent, cut, sender));
  const never = spool.read(unsent, new AbortController().signal).next();
  const reading = spool.read(sent, new AbortController().signal);
  const first = reading.next();
  const content = new PassThrough();
  const writing = spool.write(sent, content, sender);
  content.write('x');
  assert.equal(String((await first).value), 'x');
  clock.advance(taskLimits.stdinSenderTimeoutMs);
  await assert.rejects(never);
  const task = await stateOf(unsent);
  assert.match(task.reason ?? '', /no input was sent within 5 minutes/);
  content.end();
  assert.equal(await writing, 1);
  await reading.return(undefined);
  await spool.stop();
});

test('a stdin upload fails when disk space runs low', async () => {
  let checks = 0;
  const filling = {
    ...disk,
    get isDiskLow() {
      checks += 1;
      return checks > 1;
    },
  };
  const spool = newSpool(`${cluster.home}/low`, { disk: filling });
  await spool.start();
  const parked = { stdin: 'stream', queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const id = await submit(parked);
  const content = Readable.from([Buffer.alloc(2 << 20), Buffer.alloc(2 << 20)]);
  await assert.rejects(spool.write(id, content, sender), { code: 'STORAGE_FULL' });
  assert.match((await stateOf(id)).reason ?? '', /the disk is full/);
  await spool.stop();
});

test('a submitter can use a stored file only after uploading its content', async () => {
  const content = randomBytes(100);
  const sha256 = hashOf(content);
  const submitter = await cluster.key('submitter');
  const statusOf = async (method: string, path: string, options = {}) =>
    (await client.call(method, `/api/v1/${path}`, { key: submitter, ...options })).status;
  const inputs = [{ path: 'in', sha256, size_bytes: content.length }];
  const spec = {
    command: ['true'],
    inputs,
    requirements: { tags: ['none'] },
    queue_if_unsatisfiable: true,
  };
  const uses = async () => [
    await statusOf('HEAD', `blobs/${sha256}`),
    await statusOf('POST', 'tasks', { json: spec }),
    await statusOf('POST', 'arrays', { json: { spec, array: { first: 1, last: 1 } } }),
    await statusOf('POST', 'schedules', { json: { spec, cron: '0 3 1 1 *' } }),
    await statusOf('POST', 'services', { json: { spec, name: 'reader' } }),
  ];
  assert.equal(await statusOf('PUT', `blobs/${sha256}`, { key, body: content }), 201);
  assert.equal(await statusOf('PUT', `blobs/${sha256}`, { body: randomBytes(100) }), 400);
  assert.deepEqual(await uses(), [404, 400, 400, 400, 400]);
  assert.equal(await statusOf('PUT', `blobs/${sha256}`, { body: content }), 200);
  assert.deepEqual(await uses(), [200, 201, 201, 201, 200]);
});
