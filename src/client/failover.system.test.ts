/** Tests how the TypeScript and Python clients react to the errors of a failover. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { taskLimits } from '../domain/tasks/limits.ts';
import { shouldRetryHeader } from '../platform/http/model/failover.ts';
import { connect } from './connect.ts';
import { sendData, sendError, startTestNode } from './testing.ts';

/** Starts a node whose leader is lost during the first request. */
async function setUp(context: TestContext) {
  const node = await startTestNode(({ body }, response) => {
    if (node.seen.length > 1) return sendData(response, { id: 'a', size_bytes: body.length });
    sendError(response.setHeader(shouldRetryHeader, 'true'), 503, 'UNAVAILABLE');
  });
  const client = await connect({ socketPath: node.socketPath });
  context.after(async () => {
    await client.close();
    await node.close();
  });
  return { node, client };
}

test('stdin is sent again from its start', async (context) => {
  const { node, client } = await setUp(context);
  assert.equal(await client.sendStdin('a', Readable.from(['one ', 'two'])), 7);
  assert.deepEqual(
    node.seen.map(({ body }) => String(body)),
    ['one two', 'one two'],
  );
});

test('stdin that exceeds the replay buffer is not sent again', async (context) => {
  const { node, client } = await setUp(context);
  const content = Readable.from([
    Buffer.alloc(taskLimits.stdinReplayBytesMax),
    Buffer.alloc(1),
    Buffer.alloc(1),
  ]);
  await assert.rejects(client.sendStdin('a', content), { code: 'UNAVAILABLE' });
  assert.deepEqual(
    node.seen.map(({ body }) => body.length),
    [taskLimits.stdinReplayBytesMax + 2],
  );
});

test('the Python client repeats a submission with the same idempotency key', async (context) => {
  const { node } = await setUp(context);
  const program = `import muster; muster.connect(home="${node.home}").rspawn(["true"])`;
  const cwd = join(import.meta.dirname, '../../clients/python');
  await promisify(execFile)('python3', ['-B', '-c', program], { cwd });
  const [first, ...others] = node.seen.map(({ headers }) => headers['idempotency-key']);
  assert.ok(first);
  assert.deepEqual(others, [first]);
});
