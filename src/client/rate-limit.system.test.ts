/** Tests how the TypeScript and Python clients react to a request rate limit. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { rateLimitedHeader } from '../platform/http/model/rate-limit.ts';
import { connect } from './connect.ts';
import { sendData, sendError, startTestNode } from './testing.ts';

/** Starts a node that rejects the first request with 429 and these headers. */
async function setUp(context: TestContext, headers: Readonly<Record<string, string>>) {
  const node = await startTestNode((_request, response) => {
    if (node.seen.length > 1) return sendData(response, { id: 'a' });
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    sendError(response, 429, 'RESOURCE_EXHAUSTED');
  });
  const client = await connect({ socketPath: node.socketPath });
  context.after(async () => {
    await client.close();
    await node.close();
  });
  return { node, remove: () => client.request('DELETE /keys/:id', { id: 'a' }) };
}

const limited = { [rateLimitedHeader]: 'true', 'retry-after': '1' };

test('a request that is not idempotent is repeated after a rate limit', async (context) => {
  const { node, remove } = await setUp(context, limited);
  await remove();
  assert.equal(node.seen.length, 2);
});

test('an exceeded quota is reported without a retry', async (context) => {
  const { remove } = await setUp(context, { 'retry-after': '1' });
  await assert.rejects(remove(), { code: 'RESOURCE_EXHAUSTED' });
});

test('the Python client repeats a submission after a rate limit', async (context) => {
  const { node } = await setUp(context, limited);
  const program = `import muster; muster.connect(home="${node.home}").rspawn(["true"])`;
  const cwd = join(import.meta.dirname, '../../clients/python');
  await promisify(execFile)('python3', ['-B', '-c', program], { cwd });
  assert.equal(node.seen.length, 2);
});
