/** Tests of reading the output of a task with `verify` from a node that lies. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { readSse } from '../../../client/sse.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../../daemon/testing/worker.ts';
import { features } from '../../scheduler/placement/demand.ts';
import type { TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const workers = [
  new TestWorker(cluster, await cluster.join('one'), { features: [...features] }),
  new TestWorker(cluster, await cluster.join('two'), { features: [...features] }),
];

const output = randomBytes(300_000).toString('hex');
const altered = (at: number) => `${output.slice(0, at)}x${output.slice(at + 1)}`;

const submitted = await client.call('POST', '/api/v1/tasks', {
  key,
  json: { command: ['x'], verify: 2 },
});
const path = `/api/v1/tasks/${(submitted.json.data as TaskView).id}/logs`;
const voters: TestWorker[] = [];
await Promise.all(
  workers.map(async (worker) => {
    const stdout_sha256 = hash('sha256', output);
    const receipt = { started_at: 0, ended_at: 1, stdout_sha256, salt: '', signature: '' };
    const stdout = outputTail(output.slice(-8192), output.length);
    worker.end(await worker.run(), { stdout, receipt });
    voters.push(worker);
  }),
);

/** Follows the log while the last node responds to successive requests with these versions of it. */
async function follow(versions: readonly string[], query = '', headers = {}) {
  const reading = client
    .open('GET', `${path}?follow=true&stream=stdout${query}`, {
      key,
      headers: { accept: 'text/event-stream', ...headers },
    })
    .then(({ body }) => Array.fromAsync(readSse(body)));
  await serve(versions);
  const events = await reading;
  const logs = events.filter(({ event }) => event === 'log');
  const last = events.at(-1);
  return {
    text: logs.map(({ data }) => JSON.parse(data).text).join(''),
    end: last?.event === 'failure' ? JSON.parse(last.data).message : last?.event,
  };
}

async function serve(versions: readonly string[]): Promise<void> {
  const [, worker] = voters;
  assert.ok(worker);
  for (const version of versions) {
    const { stream_id: id, offset_bytes: offset } = (await worker.next('log_request')).data;
    const body = Readable.from([Buffer.from(version.slice(offset))]);
    // The controller aborts an upload that is wrong.
    await worker.http
      .call('POST', `/internal/streams/${id}?offset_bytes=${offset}`, { body })
      .catch(() => undefined);
  }
}

const mismatch = 'the standard output does not match the verified result';
const incomplete = 'the verified standard output is incomplete';

test('the last node cannot alter or shorten verified output', async () => {
  const cases = [
    [altered(5), mismatch],
    [`${output}x`, mismatch],
    ['', incomplete],
    [output.slice(0, 300_000), incomplete],
  ] as const;
  for (const [version, end] of cases) assert.deepEqual(await follow([version]), { text: '', end });
  assert.equal((await follow([altered(590_000)], '&tail_bytes=20000')).end, mismatch);
  const [raw] = await Promise.all([client.call('GET', path, { key }), serve([altered(5)])]);
  assert.equal(raw.status, 410);
  assert.match(raw.text, new RegExp(mismatch));
});

test('the stored end of verified output is available after its node has deleted the rest', async () => {
  assert.deepEqual(await follow([''], '&tail_bytes=20000'), {
    text: output.slice(-8192),
    end: 'end',
  });
});

test('after one read from the node, verified output can be read from its end, and after a reconnection', async () => {
  assert.deepEqual(await follow([output]), { text: output, end: 'end' });
  assert.deepEqual(await follow([], '&tail_bytes=20000'), {
    text: output.slice(-20_000),
    end: 'end',
  });
  assert.deepEqual(await follow([], '', { 'last-event-id': '2.300000.0' }), {
    text: output.slice(300_000),
    end: 'end',
  });
});
