/** Tests how the agent RPC server handles misbehaving clients. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { freePort } from '../../../drivers/network/free-port.ts';
import { concatBytes } from '../../../lib/bytes.ts';
import { limits } from '../../../lib/limits.ts';
import { type ClusterNode, startNode } from '../memberlist.ts';
import {
  requestBodies,
  requestHeader,
  responseHeader,
  rpcLimits,
} from '../model/agent-rpc/messages.ts';
import { decode, encode } from '../model/wire/struct.ts';

const host = '127.0.3.3';
const authKey = 'the key';

const request = (command: string, seq: number, body: Uint8Array = new Uint8Array(0)) =>
  concatBytes(encode(requestHeader, { command, seq }), body);
const handshake = request('handshake', 1, encode(requestBodies.handshake, { version: 1 }));
const auth = (key: string) => request('auth', 2, encode(requestBodies.auth, { authKey: key }));

describe('agent RPC with misbehaving clients', () => {
  let node: ClusterNode;
  const connected = async (): Promise<Socket> => {
    const socket = connect({ host, port: node.agentPort ?? 0 });
    await once(socket, 'connect');
    return socket;
  };
  /** Collects everything received until the node closes the connection. */
  const untilClosed = async (socket: Socket): Promise<Uint8Array> => {
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.on('error', () => {});
    await once(socket, 'close');
    return new Uint8Array(Buffer.concat(chunks));
  };
  /** Extracts the error strings from a sequence of responses without bodies. */
  const errorsIn = (bytes: Uint8Array): string[] => {
    const errors: string[] = [];
    for (let at = 0; at < bytes.length; ) {
      const read = decode(responseHeader, bytes, at);
      assert.equal(read.problem, undefined);
      if (read.problem !== undefined) break;
      errors.push(read.value.error);
      at = read.endOffset;
    }
    return errors;
  };

  before(async () => {
    node = await startNode({
      name: 'agent',
      host,
      port: await freePort(host),
      eventBytesMax: 9 << 10,
      agentRpc: { authKey, host, port: 0 },
    });
  });
  after(() => node.stop());

  it('a command before the handshake or authentication closes the connection', async () => {
    const early = await connected();
    early.write(request('members', 1));
    assert.deepEqual(errorsIn(await untilClosed(early)), ['Handshake required']);
    const keyless = await connected();
    keyless.write(concatBytes(handshake, request('members', 2)));
    assert.deepEqual(errorsIn(await untilClosed(keyless)), ['', 'Authentication required']);
  });

  it('a wrong key closes the connection', async () => {
    const socket = await connected();
    socket.write(concatBytes(handshake, auth('guess')));
    assert.deepEqual(errorsIn(await untilClosed(socket)), ['', 'Invalid authentication token']);
  });

  it('an unauthenticated client cannot pipeline requests without limit', async () => {
    const socket = await connected();
    socket.write(Buffer.alloc(handshake.length * 100, handshake));
    assert.equal(errorsIn(await untilClosed(socket)).length, rpcLimits.unauthenticatedRequestsMax);
  });

  it('wrong keys are throttled', async () => {
    const startedMs = performance.now();
    for (let count = 0; count <= limits.authChecksPerAddressMax; count++) {
      const socket = connect({ host, port: node.agentPort ?? 0, localAddress: '127.0.3.4' });
      socket.write(concatBytes(handshake, auth('guess')));
      assert.deepEqual(errorsIn(await untilClosed(socket)), ['', 'Invalid authentication token']);
    }
    assert.ok(performance.now() - startedMs > 0.9 * limits.authFailureDelayMs);
  });

  it('unauthenticated clients are limited to small requests', async () => {
    const socket = await connected();
    socket.write(
      concatBytes(handshake, auth('x'.repeat(rpcLimits.unauthenticatedRequestBytesMax))),
    );
    assert.deepEqual(errorsIn(await untilClosed(socket)), ['']);
  });

  it('unknown commands, log levels and filters are rejected without affecting the node', async () => {
    const socket = await connected();
    const monitor = encode(requestBodies.monitor, { logLevel: 'LOUD' });
    const stream = encode(requestBodies.stream, { type: 'nonsense' });
    const respond = encode(requestBodies.respond, { id: 7, payload: new Uint8Array(1) });
    socket.write(
      concatBytes(
        handshake,
        auth(authKey),
        request('monitor', 3, monitor),
        request('stream', 4, stream),
        request('respond', 5, respond),
        request('nonsense', 6),
      ),
    );
    assert.deepEqual(errorsIn(await untilClosed(socket)), [
      '',
      '',
      'Unknown log level: LOUD',
      'Invalid event filter',
      'No pending queries matching ID',
      'Unsupported command',
    ]);
    assert.equal(node.members().length, 1);
  });

  it('a client that does not read is disconnected when its backlog is full', async () => {
    const socket = await connected();
    const stream = encode(requestBodies.stream, { type: '*' });
    socket.pause();
    socket.write(concatBytes(handshake, auth(authKey), request('stream', 3, stream)));
    let isClosed = false;
    socket.on('error', () => {});
    socket.on('close', () => {
      isClosed = true;
    });
    const payload = new Uint8Array(8000);
    for (let sent = 0; sent < 4000; sent++) {
      node.sendEvent('flood', payload, { coalesce: false });
      if (sent % 100 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    socket.resume();
    if (!isClosed) await once(socket, 'close');
  });
});
