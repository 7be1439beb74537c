/** Tests the transfer of large files between a command and a real node on one machine. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { ReadStream, readFileSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { connect } from '../../client/client.ts';
import { openHandover } from '../../core/task-files/handover-client.ts';
import { handoverBytesMin, type OpenHandover } from '../../core/task-files/model/handover.ts';
import { syncNode } from '../../core/tasks/testing.ts';
import { lockFileName } from '../../lib/system/directory-lock.ts';
import { findProgram } from '../../lib/system/programs.ts';

const node = syncNode(61);
const handOver: OpenHandover = async (...args) => openHandover(...args);
before(node.start);
after(node.stop);

async function clientFor(t: TestContext) {
  const client = await connect({ socketPath: join(node.home, 'muster.sock') });
  t.after(() => client.close());
  return client;
}

test('a large input and output arrive unchanged, and the output is passed as an open file', async (t) => {
  const root = node.project({});
  // The second round changes a file that the command has seen before.
  for (const _ of ['new', 'changed']) {
    const content = Buffer.concat([randomBytes(handoverBytesMin + 1), Buffer.alloc(1 << 20)]);
    writeFileSync(join(root, 'in'), content, { mode: 0o600 });
    await node.succeed(
      root,
      'run',
      '--input',
      'in',
      '--output',
      'out',
      'sh',
      '-c',
      'tail -c +2 in >out',
    );
    assert.ok(readFileSync(join(root, 'out')).equals(content.subarray(1)));
  }
  const client = await clientFor(t);
  const [task] = (await client.request('GET /tasks')).items;
  const output = await client.readOutput(task?.id ?? '', 'out', handOver);
  assert.ok(output instanceof ReadStream);
  assert.equal(hash('sha256', await buffer(output)), task?.outputs[0]?.sha256);
});

test('a transfer does not delay other requests until it has ended', async (t) => {
  const client = await clientFor(t);
  await using file = await open(join(node.project({}), 'sparse'), 'w+');
  const sizeBytes = 2 ** 31;
  await file.truncate(sizeBytes);
  const started = Promise.withResolvers<void>();
  const transfer = client.handOverBlob(
    file.fd,
    handOver,
    (count) => count > 0 && started.resolve(),
  );
  const requests = started.promise.then(async () => {
    for (let count = 0; count < 10; count++) await client.hasBlob('0'.repeat(64));
    return 'requests';
  });
  assert.equal(await Promise.race([transfer, requests]), 'requests');
  assert.equal((await transfer)?.size_bytes, sizeBytes);
});

test('only a regular file is accepted, and only with its token', async (t) => {
  const client = await clientFor(t);
  await using device = await open('/dev/zero');
  await assert.rejects(
    client.handOverBlob(device.fd, handOver, () => {}),
    { code: 'NOT_FOUND' },
  );
  await using file = await open(import.meta.filename);
  const guessing: OpenHandover = async (...args) => {
    const handover = openHandover(...args);
    return handover && { ...handover, token: 'guessed' };
  };
  await assert.rejects(
    client.handOverBlob(file.fd, guessing, () => {}),
    { code: 'NOT_FOUND' },
  );
});

/** Returns the daemon's system calls during `work`, in the order of their completion. */
async function traceDaemon(work: () => Promise<unknown>) {
  const { pid } = JSON.parse(readFileSync(join(node.home, lockFileName), 'utf8'));
  const file = join(node.project({}), 'trace');
  const calls = 'trace=/^(p?(read|write)(v2?|64)?|send(to|msg)|f(data)?sync|rename(at2?)?)$';
  const options = ['-f', '-y', '--successful-only', '-e', calls, '-o', file, `-p${pid}`];
  const tracer = spawn('strace', options, { stdio: ['ignore', 'ignore', 'pipe'] });
  // strace reports when it has attached to all threads.
  await once(tracer.stderr, 'data');
  try {
    await work();
    await until('the response is traced', () =>
      readFileSync(file, 'utf8').includes('HTTP/1.1 200'),
    );
  } finally {
    tracer.kill();
    await once(tracer, 'exit');
  }
  const lines = readFileSync(file, 'utf8').split('\n');
  return { lines, onEventLoop: lines.filter((line) => line.startsWith(`${pid} `)) };
}

for (const how of ['passed', 'sent'])
  test(`a large file that is ${how} is flushed before the response, and never on the event loop`, {
    skip: findProgram('strace') === undefined && 'strace is not installed',
  }, async (t) => {
    const client = await clientFor(t);
    const content = randomBytes(handoverBytesMin);
    await using file = await open(join(node.project({}), 'large-input'), 'w+');
    await file.writeFile(content);
    const { lines, onEventLoop } = await traceDaemon(() =>
      how === 'passed'
        ? client.handOverBlob(file.fd, handOver, () => {})
        : client.addBlob(content.length, Readable.from([content])),
    );
    const steps = [
      /^\d+ +pwrite.*\/blobs\/incoming\//,
      /^\d+ +fsync.*\/blobs\/incoming\//,
      /^\d+ +rename.*\/blobs\/incoming\//,
      /^\d+ +fsync.*\/blobs\/[0-9a-f]{2}>/,
      /HTTP\/1.1 200/,
    ];
    const positions = steps.map((step) => lines.findLastIndex((line) => step.test(line)));
    assert.ok(
      positions.every((position, at) => position > (positions[at - 1] ?? -1)),
      `the last write, its flush, the rename, its flush and the response are at ${positions.join(', ')}`,
    );
    assert.deepEqual(
      onEventLoop.filter((line) => /\/blobs\/|\/large-input>/.test(line)),
      [],
    );
  });
