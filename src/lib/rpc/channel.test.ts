/** Tests the RPC channel over a pair of in-memory streams. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { MusterError } from '../errors.ts';
import { Type } from '../schema.ts';
import { RpcChannel } from './channel.ts';
import { encodeFrameHead, FrameDecoder, frameBytesMax } from './frames.ts';
import {
  dispatchTo,
  type Handlers,
  operation,
  operationWithBody,
  type WithBody,
} from './operations.ts';

const protocol = {
  double: operation(Type.Object({ number: Type.Integer() })).returns<number>(),
  wait: operation(Type.Object({})).returns<string>(),
  echo: operationWithBody(Type.Object({})).returns<WithBody>(),
};

const handlers: Handlers<typeof protocol> = {
  double({ number }) {
    if (number < 0) throw new MusterError('CONFLICT', 'negative', { suggestion: 'negate it' });
    return 2 * number;
  },
  wait: (_, signal) => once(signal, 'abort').then(() => 'aborted'),
  echo: ({ body }) => ({ body }),
};

function connect() {
  const toServer = new PassThrough();
  const toClient = new PassThrough();
  const dispatch = dispatchTo(protocol, handlers);
  const server = new RpcChannel({ input: toServer, output: toClient, peer: 'client', dispatch });
  const client = new RpcChannel<typeof protocol>({
    input: toClient,
    output: toServer,
    peer: 'the server',
  });
  return { client, server, toServer };
}

test('a call returns the result or the error of its handler', async () => {
  const { client } = connect();
  assert.equal(await client.call('double', { number: 21 }), 42);
  await assert.rejects(client.call('double', { number: -1 }), {
    code: 'CONFLICT',
    suggestion: 'negate it',
  });
});

test('invalid input and undeclared operations never reach a handler', async () => {
  const { client } = connect();
  await assert.rejects(client.call('double', { number: 0.5 }), { code: 'INVALID_ARGUMENT' });
  // A hostile peer is not bound by the types.
  await assert.rejects(client.call('echo', { body: {} as Readable }), { code: 'INVALID_ARGUMENT' });
  // A hostile peer is not bound by the types.
  await assert.rejects(client.call('toString' as 'wait', {}), { code: 'PERMISSION_DENIED' });
});

test('aborting a call aborts the signal of its handler', async () => {
  const abort = new AbortController();
  const result = connect().client.call('wait', {}, abort.signal);
  abort.abort();
  assert.equal(await result, 'aborted');
});

test('a body is streamed in both directions', async () => {
  const body = Readable.from([Buffer.from('one '), Buffer.alloc(0), Buffer.from('two')]);
  const echoed = await connect().client.call('echo', { body });
  assert.equal(await text(echoed.body), 'one two');
});

test('the error of a body reaches its reader instead of ending the stream', async () => {
  const body = new PassThrough();
  const echoed = await connect().client.call('echo', { body });
  body.destroy(new MusterError('STORAGE_FULL', 'the disk is full'));
  await assert.rejects(text(echoed.body), { code: 'STORAGE_FULL' });
});

test('an endless body is read only as fast as it is consumed, and ends with its reader', async () => {
  let chunks = 0;
  const body = new Readable({
    read() {
      chunks += 1;
      this.push(Buffer.alloc(1 << 16));
    },
  });
  const { client } = connect();
  const echoed = await client.call('echo', { body });
  await once(echoed.body, 'readable');
  for (let round = 0; round < 100; round++) await client.call('double', { number: round });
  assert.ok(chunks < 20, `${chunks} chunks were buffered`);
  echoed.body.destroy();
  await new Promise((resolve) => body.once('close', resolve));
});

test('a malformed frame closes the channel and rejects the pending calls', async () => {
  for (const frame of [encodeFrameHead(null, 0), encodeFrameHead({}, frameBytesMax)]) {
    const { client, server, toServer } = connect();
    const pending = client.call('wait', {});
    toServer.write(frame);
    await assert.rejects(pending, { code: 'UNAVAILABLE', message: /the server/ });
    assert.ok(server.isClosed);
  }
});

test('frames are decoded wherever the stream is split', () => {
  const stream = Buffer.concat([encodeFrameHead('é', 2), Buffer.from('ab'), encodeFrameHead(1, 0)]);
  for (let split = 0; split <= stream.length; split++) {
    const decoder = new FrameDecoder();
    const chunks = [stream.subarray(0, split), stream.subarray(split)];
    const frames = chunks.flatMap((chunk) => decoder.push(chunk));
    assert.deepEqual(
      frames.map(({ message, bytes }) => [message, bytes.toString()]),
      [
        ['é', 'ab'],
        [1, ''],
      ],
    );
  }
});
