/** Tests `TlsConnection` with an echo server and real TLS clients. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { type ConnectionOptions, connect, createSecureContext, type TLSSocket } from 'node:tls';
import { testCertificates } from '../../apps/gateway/testing/gateways.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { TlsConnection } from './tls-connection.ts';

const large = new Uint8Array(1 << 20);

/** Starts an echo server whose socket accepts at most `roomBytes` per write. */
function startEcho(
  context: TestContext,
  { keyPem, certificatePem, caPem }: TlsCredentials,
  roomBytes = Number.POSITIVE_INFINITY,
) {
  const credentials = createSecureContext({ key: keyPem, cert: certificatePem, ca: caPem });
  const peers: (string | null)[] = [];
  const ended = { count: 0 };
  /** Records the writes to a closed transport and their result. */
  const cut = { writes: 0, taken: 0, unsentBytes: 0 };
  const server = Bun.listen<{ tls: TlsConnection; drained(): void }>({
    hostname: '127.0.0.1',
    port: 0,
    socket: {
      open(socket) {
        let unsent = Buffer.alloc(0);
        let isCut = false;
        const echo = () => {
          const taken = tls.write(unsent, unsent.length);
          unsent = unsent.subarray(taken < 0 ? unsent.length : taken);
        };
        const wire = {
          write: (bytes: Uint8Array, length: number) => {
            if (!isCut) return socket.write(bytes, 0, Math.min(roomBytes, length));
            cut.writes += 1;
            return -1;
          },
          end: () => socket.end(),
        };
        const received = (bytes: Uint8Array) => {
          peers.push(tls.verifiedCertificate?.subject.CN?.toString() ?? null);
          if (bytes.toString() === 'cut') {
            isCut = true;
            for (let count = 0; count < 9; count++) cut.taken = tls.write(large, large.length);
            cut.unsentBytes = tls.unsentBytes;
            socket.terminate();
            return;
          }
          unsent = Buffer.concat([unsent, bytes]);
          echo();
          if (tls.unsentBytes > 0) setImmediate(drained);
          if (bytes.toString() === 'bye') tls.end();
          if (bytes.toString() === 'defect') throw new Error('a defect');
        };
        // The artificial short writes cause no drain event, so poll.
        const drained = () => {
          if (tls.flush()) echo();
          if (tls.unsentBytes + unsent.length > 0) setImmediate(drained);
        };
        const tls: TlsConnection = new TlsConnection(credentials, wire, { received, drained });
        socket.data = { tls, drained };
      },
      data: ({ data }, bytes) => {
        data.tls.receive(bytes);
        if (data.tls.unsentBytes > 0) setImmediate(data.drained);
      },
      drain: () => {},
      end: (socket) => socket.end(),
      close: ({ data }) => {
        ended.count += 1;
        data.tls.destroy();
      },
      error: () => {},
      connectError: () => {},
    },
  });
  context.after(() => server.stop(true));
  const dial = async (options: ConnectionOptions = {}) => {
    const address = { port: server.port, host: '127.0.0.1', rejectUnauthorized: false };
    const socket = connect({ ...address, ...options });
    context.after(() => socket.destroy());
    await once(socket, 'secureConnect');
    return socket;
  };
  return { dial, peers, ended, cut, port: server.port };
}

async function roundTrip(socket: TLSSocket, sent: Buffer): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.write(sent);
  for (let left = sent.length; left > 0; left -= chunks.at(-1)?.length ?? 0) {
    const [bytes] = (await once(socket, 'data')) as [Buffer];
    chunks.push(bytes);
  }
  return Buffer.concat(chunks);
}

test('data is echoed intact despite short socket writes', async (context) => {
  const { node } = await testCertificates();
  const { credentials } = await node('memory');
  for (const roomBytes of [100_000, 1000]) {
    const { dial } = startEcho(context, credentials, roomBytes);
    const socket = await dial();
    for (const length of [1, 5000, 16 << 10, 300_000]) {
      const sent = Buffer.alloc(length, `${roomBytes}:${length};`);
      assert.ok(
        (await roundTrip(socket, sent)).equals(sent),
        `${length} bytes, ${roomBytes} at a time`,
      );
    }
  }
});

test('only certificates from the cluster CA are verified, also in resumed sessions', async (context) => {
  const ours = await testCertificates();
  const others = await testCertificates();
  const { credentials } = await ours.node('memory');
  const { dial, peers } = startEcho(context, credentials);
  const connectAs = async (identity: TlsCredentials | null, session?: Buffer) => {
    const socket = await dial({
      ...(session && { session }),
      ...(identity && { key: identity.keyPem, cert: identity.certificatePem }),
    });
    let latest = session;
    socket.on('session', (next: Buffer) => (latest = next));
    await roundTrip(socket, Buffer.from('hello'));
    socket.destroy();
    return { name: peers.at(-1), session: latest };
  };
  const member = (await ours.node('memory')).credentials;
  const first = await connectAs(member);
  assert.equal(typeof first.name, 'string');
  assert.equal((await connectAs(member, first.session)).name, first.name);
  assert.equal((await connectAs(null)).name, null);
  const outsider = await connectAs((await others.node('memory')).credentials);
  assert.equal(outsider.name, null);
  assert.equal((await connectAs(null, outsider.session)).name, null);
});

test('an exception in the receiver closes only its connection', async (context) => {
  const { node } = await testCertificates();
  const { dial } = startEcho(context, (await node('memory')).credentials);
  const one = await dial();
  const other = await dial();
  const closed = once(one, 'close');
  one.resume().write('defect');
  await closed;
  assert.equal((await roundTrip(other, Buffer.from('still here?'))).toString(), 'still here?');
});

test('nothing is encrypted or buffered for a closed socket', async (context) => {
  const { node } = await testCertificates();
  const { dial, cut } = startEcho(context, (await node('memory')).credentials);
  const socket = (await dial()).on('error', () => {}).resume();
  const closed = new Promise((resolve) => void socket.once('close', resolve));
  socket.write('cut');
  await closed;
  assert.deepEqual(cut, { writes: 1, taken: -1, unsentBytes: 0 });
});

test('the client receives a close, and an alert for an invalid handshake', async (context) => {
  const { node } = await testCertificates();
  const { dial, ended, port } = startEcho(context, (await node('memory')).credentials);
  const socket = await dial();
  const closed = once(socket, 'close');
  assert.equal((await roundTrip(socket, Buffer.from('bye'))).toString(), 'bye');
  await closed;
  const handlers = Promise.withResolvers<Buffer>();
  const plain = await Bun.connect({
    hostname: '127.0.0.1',
    port,
    data: null,
    socket: {
      open: (opened) => void opened.write(Buffer.from([0x16, 3, 1, 0, 5, 1, 2, 3, 4, 5, 6, 7, 8])),
      data: (_, bytes) => handlers.resolve(Buffer.from(bytes)),
      drain() {},
      end() {},
      close() {},
      error() {},
      connectError() {},
    },
  });
  const alert = 0x15;
  assert.equal((await handlers.promise)[0], alert);
  plain.terminate();
  while (ended.count < 2) await new Promise(setImmediate);
});
