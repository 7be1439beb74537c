/** Tests how the client handles omitted arguments. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from './connect.ts';
import { buildApiRequest } from './request-builder.ts';
import { sendData, startTestNode } from './testing.ts';

test('waitTask without a timeout waits until the task has ended', async (t) => {
  const states = ['queued', 'running', 'failed'];
  const node = await startTestNode((_, response) =>
    sendData(response, { id: 'a', state: states.shift() }),
  );
  t.after(() => node.close());
  const client = await connect({ socketPath: node.socketPath });
  t.after(() => client.close());
  assert.equal((await client.waitTask('a')).state, 'failed');
});

test('a missing path parameter is not sent as "undefined"', () => {
  assert.throws(() => buildApiRequest('DELETE /services/:id'), /requires the parameter id/);
});
