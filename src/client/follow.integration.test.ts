/** Tests for `MusterClient.followLog`, including reconnection. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { type TestContext, test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import type { MusterError } from '../lib/errors.ts';
import { connect } from './connect.ts';
import type { FollowedEvent, FollowOptions } from './follow.ts';
import { type Respond, type SeenRequest, sendError, sendEvent, startTestNode } from './testing.ts';

type Script = (connection: number, response: ServerResponse, seen: SeenRequest) => void;

async function follow(
  t: Pick<TestContext, 'after'>,
  script: Script,
  options: FollowOptions = {},
): Promise<{ output: string; events: FollowedEvent[]; seen: readonly SeenRequest[] }> {
  let connection = 0;
  const respond: Respond = (seen, response) => script(++connection, response, seen);
  const node = await startTestNode(respond);
  const client = await connect({ socketPath: node.socketPath });
  t.after(async () => {
    await client.close();
    await node.close();
  });
  const events: FollowedEvent[] = [];
  let output = '';
  for await (const event of client.followLog('t1', options)) {
    events.push(event);
    if (event.type === 'log') output += Buffer.from(event.bytes).toString('latin1');
  }
  return { output, events, seen: node.seen };
}

const log = (offset: number, text: string, attempt = 1) => ({
  stream: 'stdout',
  attempt,
  offset,
  text,
});
const end = { id: 't1', state: 'completed', exit_code: 0 };

/** Destroys the connection mid-response, after the data written so far has been flushed. */
function cutAfterFlush(response: ServerResponse): void {
  response.write(': \n', () => response.destroy());
}

test('output, state and end events are decoded and delivered in order', async (t) => {
  const { events } = await follow(t, (_, response) => {
    sendEvent(response, 'state', { state: 'running', attempt: 1, node: 'nas', reason: null });
    sendEvent(response, 'log', log(0, 'héllo'));
    sendEvent(response, 'unknown', {});
    sendEvent(response, 'log', { stream: 'stderr', attempt: 1, offset: 0, base64: 'AP8=' });
    sendEvent(response, 'end', end);
    response.end();
  });
  assert.deepEqual(
    events.map((event) => (event.type === 'log' ? [event.stream, [...event.bytes]] : event.type)),
    ['state', ['stdout', [...Buffer.from('héllo')]], ['stderr', [0, 255]], 'end'],
  );
});

test('a failure event ends the stream with its error, without a reconnection', async (t) => {
  const following = follow(t, (connection, response) => {
    if (connection > 1) sendEvent(response, 'end', end);
    sendEvent(response, 'failure', { error_code: 'DATA_LOSS', message: 'altered', details: 'why' });
    response.end();
  });
  await assert.rejects(following, { code: 'DATA_LOSS', message: 'altered', details: 'why' });
});

test('each byte is delivered exactly once, wherever connections break', async (t) => {
  const text = Array.from({ length: 300 }, (_, index) => `${index},`).join('');
  const cuts = fc.array(fc.integer({ min: 0, max: text.length }), { minLength: 1, maxLength: 2 });
  await fc.assert(
    fc.property(cuts, fc.integer({ min: 1, max: 90 }), async (cutOffsets, size) => {
      const cleanup: (() => unknown)[] = [];
      const { output } = await follow(
        { after: (step) => void cleanup.push(step as () => unknown) },
        (connection, response) => {
          // Each connection resends everything from the start, with different chunk boundaries.
          const stop = cutOffsets[connection - 1];
          const step = size + connection;
          for (let at = 0; at < (stop ?? text.length); at += step) {
            sendEvent(response, 'log', log(at, text.slice(at, Math.min(at + step, text.length))));
          }
          if (stop === undefined) sendEvent(response, 'end', end);
          if (stop === undefined) response.end();
          else if (response.headersSent) cutAfterFlush(response);
          else response.destroy();
        },
      );
      assert.equal(output, text);
      for (const step of cleanup) await step();
    }),
    { numRuns: 8 },
  );
  t.diagnostic('8 runs');
});

test('a stream that closes without an end event resumes from the last event ID', async (t) => {
  const cuts: MusterError[] = [];
  const { output, seen } = await follow(
    t,
    (connection, response) => {
      if (connection === 1) {
        response.setHeader('content-type', 'text/event-stream');
        response.end(`id: 1-5\nevent: log\ndata: ${JSON.stringify(log(95, 'tail1'))}\n\n`);
        return;
      }
      sendEvent(response, 'log', log(100, 'more'));
      sendEvent(response, 'end', end);
      response.end();
    },
    { tailBytes: 5, onDisconnect: (error) => cuts.push(error) },
  );
  assert.equal(output, 'tail1more');
  assert.equal(seen[0]?.url.searchParams.get('tail_bytes'), '5');
  assert.equal(seen[1]?.url.searchParams.get('tail_bytes'), null);
  assert.equal(seen[1]?.headers['last-event-id'], '1-5');
  assert.equal(cuts[0]?.code, 'UNAVAILABLE');
});

test('the output of a second attempt starts at offset zero', async (t) => {
  const { output } = await follow(t, (_, response) => {
    sendEvent(response, 'log', log(0, 'one'));
    sendEvent(response, 'log', log(0, 'two', 2));
    sendEvent(response, 'end', end);
    response.end();
  });
  assert.equal(output, 'onetwo');
});

test('a request that the server rejects is not retried', async (t) => {
  let connections = 0;
  const following = follow(t, (connection, response) => {
    connections = connection;
    sendError(response, 404, 'NOT_FOUND');
  });
  await assert.rejects(following, { code: 'NOT_FOUND' });
  assert.equal(connections, 1);
});

test('rejects with the connection error if the node stays unreachable', async () => {
  const client = await connect({ socketPath: '/tmp/cli-nobody-here/muster.sock' });
  await assert.rejects(client.followLog('t1', { retryTimeoutMs: 0 }).next(), {
    code: 'UNAVAILABLE',
  });
});

test('the connection is closed when the caller stops reading', async (t) => {
  const node = await startTestNode((_, response) => sendEvent(response, 'log', log(0, 'x')));
  const client = await connect({ socketPath: node.socketPath });
  t.after(() => node.close());
  t.after(() => client.close());
  for await (const event of client.followLog('t1')) {
    assert.equal(event.type, 'log');
    break;
  }
});
