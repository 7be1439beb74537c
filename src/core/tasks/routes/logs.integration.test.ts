/** Tests of reading and following task output through the HTTP API. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { afterEach, beforeEach, test } from 'node:test';
import { readSse, type SseEvent } from '../../../client/sse.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../../daemon/testing/worker.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { LogEventView, StateEventView } from '../api/logs.ts';
import type { TaskView } from '../api/tasks.ts';
import { Logs } from '../controller/logs/logs.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('nas'));
const otherWorker = new TestWorker(cluster, await cluster.join('other'), { drivers: [] });

/** Uploads that a test leaves open. They are destroyed after the test. */
let uploads: Readable[] = [];
beforeEach(() => {
  uploads = [];
});
afterEach(() => {
  for (const upload of uploads) upload.destroy();
});

async function submit(spec: object = {}): Promise<string> {
  const json = { command: ['x'], ...spec };
  const answer = await client.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(answer.status, 201, answer.text);
  return (answer.json.data as TaskView).id;
}

/** Follows a log and returns helpers that read its events one at a time. */
async function follow(id: string, query = '', headers: Record<string, string> = {}) {
  const response = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true${query}`, {
    key,
    headers: { accept: 'text/event-stream', ...headers },
  });
  assert.equal(response.statusCode, 200);
  const events = readSse(response.body)[Symbol.asyncIterator]();
  const next = async (): Promise<SseEvent> => {
    const { value, done } = await events.next();
    assert.ok(!done, 'the stream ended early');
    return value;
  };
  return {
    next,
    close: () => response.body.destroy(),
    /** Returns the next `log` event, skipping `state` events. */
    async log(): Promise<LogEventView & { id: string }> {
      const event = await next();
      if (event.event === 'state') return await this.log();
      assert.equal(event.event, 'log', event.data);
      return { ...JSON.parse(event.data), id: event.id };
    },
    /** Reads all remaining events, up to `end`. */
    async rest(): Promise<{ logs: LogEventView[]; states: StateEventView[]; end: TaskView }> {
      const logs: LogEventView[] = [];
      const states: StateEventView[] = [];
      for (;;) {
        const { event, data } = await next();
        if (event === 'log') logs.push(JSON.parse(data));
        else if (event === 'state') states.push(JSON.parse(data));
        else return { logs, states, end: JSON.parse(data) };
      }
    },
  };
}

/** Waits for the next log request and starts the upload at the given byte offset. */
async function serveLogRequest(uploader = worker, offsetBytes = 0) {
  const { data } = await worker.next('log_request');
  const body = new PassThrough();
  uploads.push(body);
  const path = `/internal/streams/${data.stream_id}?offset_bytes=${offsetBytes}`;
  const answer = uploader.http.call('POST', path, { body });
  // A test that aborts the upload does not await its response.
  answer.catch(() => undefined);
  return { wanted: data, body, answer };
}

/** Starts the uploads for both stdout and stderr. */
async function serveBothStreams() {
  const both = [await serveLogRequest(), await serveLogRequest()];
  const stdout = both.find(({ wanted }) => wanted.stream === 'stdout');
  const stderr = both.find(({ wanted }) => wanted.stream === 'stderr');
  assert.ok(stdout && stderr);
  return { stdout, stderr };
}

const text = (logs: readonly LogEventView[]) => logs.map((log) => log.text).join('');

test('the output of a short task comes from its result, without a request to the node', async () => {
  const id = await submit();
  const log = await follow(id);
  worker.end(await worker.run(), { stdout: outputTail('out\n'), stderr: outputTail('err\n') });
  const { logs, states, end } = await log.rest();
  assert.deepEqual(
    logs
      .map(({ stream, attempt, offset, text: chunk }) => [stream, attempt, offset, chunk])
      .toSorted(),
    [
      ['stderr', 1, 0, 'err\n'],
      ['stdout', 1, 0, 'out\n'],
    ],
  );
  assert.equal(states.at(-1)?.state, 'completed');
  assert.deepEqual([end.id, end.state, end.exit_code], [id, 'completed', 0]);
});

test('the output of a running task is streamed as it is written', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await serveBothStreams();
  assert.deepEqual([stdout.wanted.offset_bytes, stdout.wanted.follow], [0, true]);
  stdout.body.write('one\n');
  assert.equal((await log.log()).text, 'one\n');
  stderr.body.write('oops\n');
  assert.deepEqual((await log.log()).stream, 'stderr');
  stdout.body.end('two\n');
  stderr.body.end();
  assert.deepEqual([(await log.log()).offset, (await stdout.answer).status], [4, 200]);
  worker.end(running, { stdout: outputTail('one\ntwo\n'), stderr: outputTail('oops\n') });
  const { logs, end } = await log.rest();
  assert.deepEqual([logs, end.state], [[], 'completed']);
});

test('the task result completes a stream that the node leaves open', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { body } = await serveLogRequest();
  body.write('partly ');
  assert.equal((await log.log()).text, 'partly ');
  worker.end(running, { stdout: outputTail('partly done') });
  const { logs } = await log.rest();
  assert.deepEqual(
    logs.map(({ offset, text: chunk }) => [offset, chunk]),
    [[7, 'done']],
  );
});

test('no output is lost if the node ends its stream before the result arrives', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await serveBothStreams();
  for (const { body, answer } of [stdout, stderr]) {
    body.end();
    assert.equal((await answer).status, 200);
  }
  worker.end(running, { stdout: outputTail('all of it\n'), stderr: outputTail('') });
  const { logs, end } = await log.rest();
  assert.deepEqual([text(logs), end.state], ['all of it\n', 'completed']);
});

test('after a node reconnects, its log is requested from the last received offset', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const first = await serveLogRequest();
  first.body.write('before ');
  assert.equal((await log.log()).text, 'before ');
  worker.disconnect();
  first.body.destroy();
  worker.connect([{ ...running, state: 'running' }]);
  const second = await serveLogRequest();
  assert.equal(second.wanted.offset_bytes, 7);
  second.body.end('after');
  assert.deepEqual((await log.log()).text, 'after');
  worker.end(running, { stdout: outputTail('before after') });
  assert.equal((await log.rest()).end.state, 'completed');
});

test('a follower sees every attempt', async () => {
  const id = await submit({ max_retries: 1, retry_delay_ms: 0 });
  const log = await follow(id);
  worker.end(await worker.run(), { exit_code: 1, stdout: outputTail('first') }, 'failed');
  const second = await worker.run();
  assert.equal(second.attempt, 2);
  worker.end(second, { stdout: outputTail('second') });
  const { logs, end } = await log.rest();
  assert.deepEqual(
    logs.map(({ attempt, offset, text: chunk }) => [attempt, offset, chunk]),
    [
      [1, 0, 'first'],
      [2, 0, 'second'],
    ],
  );
  assert.equal(end.attempt, 2);
  const only = await (await follow(id, '&attempt=1')).rest();
  assert.equal(text(only.logs), 'first');
  const raw = await client.call('GET', `/api/v1/tasks/${id}/logs?attempt=1`, { key });
  assert.equal(raw.text, 'first');
});

test('a reconnecting reader resumes from Last-Event-ID', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await serveBothStreams();
  stdout.body.write('abc');
  const chunk = await log.log();
  assert.match(chunk.id, /^1\.3\.0$/);
  stderr.body.write('12');
  const { id: lastId } = await log.log();
  assert.equal(lastId, '1.3.2');
  log.close();
  // The node's uploads are closed once there is no reader.
  await Promise.allSettled([once(stdout.body, 'close'), once(stderr.body, 'close')]);
  const again = await follow(id, '', { 'last-event-id': lastId });
  worker.end(running, { stdout: outputTail('abcdef'), stderr: outputTail('1234') });
  const { logs } = await again.rest();
  assert.deepEqual(
    logs.map(({ stream, offset, text: rest }) => [stream, offset, rest]).toSorted(),
    [
      ['stderr', 2, '34'],
      ['stdout', 3, 'def'],
    ],
  );
});

test('invalid UTF-8 is sent as base64, and characters are never split', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { body } = await serveLogRequest();
  const euro = Buffer.from('€');
  body.write(Buffer.concat([Buffer.from('a'), euro.subarray(0, 2)]));
  assert.equal((await log.log()).text, 'a');
  body.write(Buffer.concat([euro.subarray(2), Buffer.from('b')]));
  assert.deepEqual((await log.log()).text, '€b');
  body.end(Buffer.from([0xff, 0xfe]));
  const binary = await log.log();
  assert.deepEqual([binary.text, binary.base64, binary.offset], [undefined, '//4=', 5]);
  worker.end(running, { stdout: outputTail('', 7) });
  assert.equal((await log.rest()).end.state, 'completed');
});

const large = 'x'.repeat(taskLimits.outputTailBytesMax);

test('if the node is offline, only the tail is returned and the gap is reported', async () => {
  const id = await submit();
  worker.end(await worker.run(), { stdout: outputTail(large, 100_000) });
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  worker.disconnect();
  const events = await client.open('GET', `/api/v1/tasks/${id}/logs?stream=stdout`, {
    key,
    headers: { accept: 'text/event-stream' },
  });
  const log = (await Array.fromAsync(readSse(events.body))).find(({ event }) => event === 'log');
  assert.equal((JSON.parse(log?.data ?? '{}') as LogEventView).offset, 100_000 - large.length);
  const raw = await client.call('GET', `/api/v1/tasks/${id}/logs`, { key });
  assert.equal(raw.status, 503);
  assert.match(raw.text, /only its end/);
  const tail = await client.call('GET', `/api/v1/tasks/${id}/logs?tail_bytes=5`, { key });
  assert.equal(tail.text, 'xxxxx');
  worker.connect();
  const whole = client.call('GET', `/api/v1/tasks/${id}/logs`, { key });
  const { wanted, body } = await serveLogRequest();
  assert.deepEqual([wanted.offset_bytes, wanted.follow], [0, false]);
  body.end('y'.repeat(100_000));
  assert.equal((await whole).text.length, 100_000);
});

test('a log that its node has deleted is reported as lost, so that no client waits for it', async () => {
  const id = await submit();
  worker.end(await worker.run(), { stdout: outputTail(large, 100_000) });
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  const raw = client.call('GET', `/api/v1/tasks/${id}/logs`, { key });
  (await serveLogRequest()).body.end();
  assert.equal((await raw).status, 410);
});

test('the log of a removed node is reported as lost', async () => {
  const leaving = new TestWorker(cluster, await cluster.join('leaving'));
  const id = await submit({ requirements: { node: 'leaving' } });
  leaving.end(await leaving.run(), { stdout: outputTail(large, 100_000) });
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  const removal = await client.call('DELETE', '/api/v1/nodes/leaving', { key });
  assert.ok(removal.status < 300, removal.text);
  assert.equal((await client.call('GET', `/api/v1/tasks/${id}/logs`, { key })).status, 410);
});

test('tailing a running task returns its last bytes, then new output', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout&tail_bytes=4');
  const first = await serveLogRequest(worker, 13);
  assert.deepEqual([first.wanted.tail_bytes, first.wanted.follow], [4, false]);
  first.body.end(' now');
  const chunk = await log.log();
  assert.deepEqual([chunk.text, chunk.offset], [' now', 13]);
  const second = await serveLogRequest();
  assert.deepEqual([second.wanted.offset_bytes, second.wanted.follow], [17, true]);
  second.body.end('!');
  assert.equal((await log.log()).text, '!');
  worker.end(running, { stdout: outputTail('long long ago now!') });
  assert.equal((await log.rest()).end.state, 'completed');
});

test('resuming a tail returns the missed output, not the tail again', async () => {
  const id = await submit();
  worker.end(await worker.run(), { stdout: outputTail('0123456789') });
  const query = '&stream=stdout&tail_bytes=4';
  const log = await follow(id, query);
  const chunk = await log.log();
  assert.deepEqual([chunk.text, chunk.offset], ['6789', 6]);
  const again = await follow(id, query, { 'last-event-id': '1.8.0' });
  assert.equal(text((await again.rest()).logs), '89');
  const whole = await follow(id, query, { 'last-event-id': chunk.id });
  assert.equal(text((await whole.rest()).logs), '');
});

test('raw bytes can be followed', async () => {
  const id = await submit();
  const running = await worker.run();
  const response = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true&stream=stderr`, {
    key,
  });
  const { wanted, body } = await serveLogRequest();
  assert.equal(wanted.stream, 'stderr');
  body.end(Buffer.from([1, 0, 255]));
  worker.end(running, { stderr: outputTail('', 3) });
  assert.deepEqual(Buffer.from(await response.body.arrayBuffer()), Buffer.from([1, 0, 255]));
});

test('invalid log requests are rejected', async () => {
  const id = await submit();
  worker.end(await worker.run(), { stdout: outputTail('x') });
  await client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  const both = await client.call('GET', `/api/v1/tasks/${id}/logs?stream=both`, { key });
  assert.equal(both.status, 400);
  assert.match(both.text, /as events/);
  const headers = { accept: 'text/event-stream' };
  const none = await client.call('GET', `/api/v1/tasks/${id}/logs?attempt=9`, { key, headers });
  assert.equal(none.status, 404);
  assert.match(none.text, /no such attempt/);
  const junk = await client.call('GET', `/api/v1/tasks/${id}/logs`, {
    key,
    headers: { ...headers, 'last-event-id': '0.-1.x' },
  });
  assert.match(junk.text, /"text":"x"/);
});

test('only the requested node can upload a log stream, and only once', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { data } = await worker.next('log_request');
  const path = `/internal/streams/${data.stream_id}`;
  const forged = await otherWorker.http.call('POST', path, { body: 'forged' });
  assert.equal(forged.status, 404);
  assert.equal((await worker.http.call('POST', path, { body: 'true' })).status, 200);
  assert.equal((await worker.http.call('POST', path, { body: 'again' })).status, 404);
  worker.end(running, { stdout: outputTail('true') });
  assert.equal(text((await log.rest()).logs), 'true');
});

test('a reader that stops reading applies backpressure to the node', async () => {
  const id = await submit();
  const running = await worker.run();
  const response = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true`, { key });
  const { data } = await worker.next('log_request');
  let sent = 0;
  const paused = Promise.withResolvers<void>();
  let watchdog: NodeJS.Timeout | undefined;
  const endless = new Readable({
    read() {
      sent += 1 << 16;
      clearTimeout(watchdog);
      watchdog = setTimeout(() => paused.resolve(), 200);
      this.push(Buffer.alloc(1 << 16));
    },
  });
  uploads.push(endless);
  const upload = worker.http.call('POST', `/internal/streams/${data.stream_id}`, { body: endless });
  upload.catch(() => undefined);
  await paused.promise;
  assert.ok(sent < 64 << 20, `${sent} bytes were buffered`);
  response.body.destroy();
  await assert.rejects(upload);
  worker.end(running);
});

test('the number of concurrent readers is limited', async () => {
  const id = await submit({ queue_if_unsatisfiable: true, requirements: { node: 'nowhere' } });
  const task = await cluster.queue.task(id);
  assert.ok(task);
  const logs = new Logs(cluster.queue, cluster.links, createSystemClock(), {
    get: async () => undefined,
    put: () => assert.fail(),
  });
  const stopping = new AbortController();
  const wanted = {
    taskId: id,
    streams: [],
    attempt: null,
    follow: true,
    tailBytes: null,
    resume: null,
  };
  const read = () => logs.read(task, wanted, async () => undefined, stopping.signal);
  const readers = Array.from({ length: taskLimits.logFollowersMax }, read);
  await assert.rejects(read(), { code: 'RESOURCE_EXHAUSTED' });
  stopping.abort();
  await Promise.all(readers);
  assert.equal((await read()).id, id);
});
