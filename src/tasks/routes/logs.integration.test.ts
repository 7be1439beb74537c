import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { afterEach, beforeEach, test } from 'node:test';
import { readSse, type SseEvent } from '../../client/sse.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../daemon/testing/worker.ts';
import { limits } from '../../lib/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { LogEventView, StateEventView } from '../api/logs.ts';
import type { TaskView } from '../api/tasks.ts';
import { Logs } from '../controller/logs/logs.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('operator');
const worker = new TestWorker(cluster, await cluster.join('nas'));
const stranger = new TestWorker(cluster, await cluster.join('other'), { drivers: [] });

/** Uploads that a test leaves open are cut after it. */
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

/** Follows a log; events are taken one by one. */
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
    /** The next output, skipping states. */
    async log(): Promise<LogEventView & { id: string }> {
      const event = await next();
      if (event.event === 'state') return await this.log();
      assert.equal(event.event, 'log', event.data);
      return { ...JSON.parse(event.data), id: event.id };
    },
    /** Everything up to the end. */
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

/** Takes the next request for output and begins to answer it, from this byte of the stream on. */
async function answerRequest(by = worker, offsetBytes = 0) {
  const { data } = await worker.next('log_request');
  const body = new PassThrough();
  uploads.push(body);
  const path = `/internal/streams/${data.stream_id}?offset_bytes=${offsetBytes}`;
  const answer = by.http.call('POST', path, { body });
  // A test that cuts the upload does not look at its answer.
  answer.catch(() => undefined);
  return { wanted: data, body, answer };
}

/** Answers the requests for both streams; the test writes to stdout. */
async function answerBoth() {
  const both = [await answerRequest(), await answerRequest()];
  const stdout = both.find(({ wanted }) => wanted.stream === 'stdout');
  const stderr = both.find(({ wanted }) => wanted.stream === 'stderr');
  assert.ok(stdout && stderr);
  return { stdout, stderr };
}

const text = (logs: readonly LogEventView[]) => logs.map((log) => log.text).join('');

test('a short task needs nothing of its node: the result brings its output', async () => {
  const id = await submit();
  const log = await follow(id);
  worker.end(await worker.run(), { stdout: outputTail('out\n'), stderr: outputTail('err\n') });
  const { logs, states, end } = await log.rest();
  assert.deepEqual(
    logs
      .map(({ stream, attempt, offset, text: piece }) => [stream, attempt, offset, piece])
      .toSorted(),
    [
      ['stderr', 1, 0, 'err\n'],
      ['stdout', 1, 0, 'out\n'],
    ],
  );
  assert.equal(states.at(-1)?.state, 'completed');
  assert.deepEqual([end.id, end.state, end.exit_code], [id, 'completed', 0]);
});

test('output of a running task arrives while it is written', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await answerBoth();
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

test('when the node does not end its stream, the result does', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { body } = await answerRequest();
  body.write('partly ');
  assert.equal((await log.log()).text, 'partly ');
  worker.end(running, { stdout: outputTail('partly done') });
  const { logs } = await log.rest();
  assert.deepEqual(
    logs.map(({ offset, text: piece }) => [offset, piece]),
    [[7, 'done']],
  );
});

test('a node that has nothing any more, because the end is on its way, loses nothing', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await answerBoth();
  for (const { body, answer } of [stdout, stderr]) {
    body.end();
    assert.equal((await answer).status, 200);
  }
  worker.end(running, { stdout: outputTail('all of it\n'), stderr: outputTail('') });
  const { logs, end } = await log.rest();
  assert.deepEqual([text(logs), end.state], ['all of it\n', 'completed']);
});

test('a node that is cut off is asked again from the byte where it broke', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const first = await answerRequest();
  first.body.write('before ');
  assert.equal((await log.log()).text, 'before ');
  worker.disconnect();
  first.body.destroy();
  worker.connect([{ ...running, state: 'running' }]);
  const second = await answerRequest();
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
    logs.map(({ attempt, offset, text: piece }) => [attempt, offset, piece]),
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

test('a reader that comes back goes on where it was', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id);
  const { stdout, stderr } = await answerBoth();
  stdout.body.write('abc');
  const piece = await log.log();
  assert.match(piece.id, /^1\.3\.0$/);
  stderr.body.write('12');
  const { id: lastId } = await log.log();
  assert.equal(lastId, '1.3.2');
  log.close();
  // The node notices that nobody reads any more.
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

test('what is not UTF-8 comes as base64, and characters are never cut', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { body } = await answerRequest();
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

const large = 'x'.repeat(limits.outputTailBytesMax);

test('of a node that is gone the end of the output is shown, and that more is missing', async () => {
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
  assert.match(raw.text, /only the end of the output/);
  const tail = await client.call('GET', `/api/v1/tasks/${id}/logs?tail_bytes=5`, { key });
  assert.equal(tail.text, 'xxxxx');
  worker.connect();
  const whole = client.call('GET', `/api/v1/tasks/${id}/logs`, { key });
  const { wanted, body } = await answerRequest();
  assert.deepEqual([wanted.offset_bytes, wanted.follow], [0, false]);
  body.end('y'.repeat(100_000));
  assert.equal((await whole).text.length, 100_000);
});

test('the tail of a running task is its last bytes, then what follows', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout&tail_bytes=4');
  const first = await answerRequest(worker, 13);
  assert.deepEqual([first.wanted.tail_bytes, first.wanted.follow], [4, false]);
  first.body.end(' now');
  const piece = await log.log();
  assert.deepEqual([piece.text, piece.offset], [' now', 13]);
  const second = await answerRequest();
  assert.deepEqual([second.wanted.offset_bytes, second.wanted.follow], [17, true]);
  second.body.end('!');
  assert.equal((await log.log()).text, '!');
  worker.end(running, { stdout: outputTail('long long ago now!') });
  assert.equal((await log.rest()).end.state, 'completed');
});

test('who comes back to a tail gets what is missing, not the tail again', async () => {
  const id = await submit();
  worker.end(await worker.run(), { stdout: outputTail('0123456789') });
  const query = '&stream=stdout&tail_bytes=4';
  const log = await follow(id, query);
  const piece = await log.log();
  assert.deepEqual([piece.text, piece.offset], ['6789', 6]);
  const again = await follow(id, query, { 'last-event-id': '1.8.0' });
  assert.equal(text((await again.rest()).logs), '89');
  const whole = await follow(id, query, { 'last-event-id': piece.id });
  assert.equal(text((await whole.rest()).logs), '');
});

test('bytes can be followed as they are', async () => {
  const id = await submit();
  const running = await worker.run();
  const response = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true&stream=stderr`, {
    key,
  });
  const { wanted, body } = await answerRequest();
  assert.equal(wanted.stream, 'stderr');
  body.end(Buffer.from([1, 0, 255]));
  worker.end(running, { stderr: outputTail('', 3) });
  assert.deepEqual(Buffer.from(await response.body.arrayBuffer()), Buffer.from([1, 0, 255]));
});

test('questions that make no sense are refused', async () => {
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

test('only the node that was asked can answer, once', async () => {
  const id = await submit();
  const running = await worker.run();
  const log = await follow(id, '&stream=stdout');
  const { data } = await worker.next('log_request');
  const path = `/internal/streams/${data.stream_id}`;
  const forged = await stranger.http.call('POST', path, { body: 'forged' });
  assert.equal(forged.status, 404);
  assert.equal((await worker.http.call('POST', path, { body: 'true' })).status, 200);
  assert.equal((await worker.http.call('POST', path, { body: 'again' })).status, 404);
  worker.end(running, { stdout: outputTail('true') });
  assert.equal(text((await log.rest()).logs), 'true');
});

test('a reader that does not read holds the node back', async () => {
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
  assert.ok(sent < 64 << 20, `${sent} bytes went somewhere`);
  response.body.destroy();
  await assert.rejects(upload);
  worker.end(running);
});

test('readers are bounded', async () => {
  const id = await submit({ queue_if_unsatisfiable: true, requirements: { node: 'nowhere' } });
  const task = await cluster.queue.task(id);
  assert.ok(task);
  const logs = new Logs(cluster.queue, cluster.queue.links, createSystemClock());
  const over = new AbortController();
  const wanted = {
    taskId: id,
    streams: [],
    attempt: null,
    follow: true,
    tailBytes: null,
    resume: null,
  };
  const read = () => logs.read(task, wanted, async () => undefined, over.signal);
  const readers = Array.from({ length: limits.logFollowersMax }, read);
  await assert.rejects(read(), { code: 'RESOURCE_EXHAUSTED' });
  over.abort();
  await Promise.all(readers);
  assert.equal((await read()).id, id);
});
