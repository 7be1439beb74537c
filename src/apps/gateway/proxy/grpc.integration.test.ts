/** Compares calls between a real gRPC client and server through the gateway with the same direct calls. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerReadableStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type StatusObject,
  type sendUnaryData,
  status,
  type UntypedHandleCall,
} from '@grpc/grpc-js';
import { openTo, replica, testGateways } from '../testing/gateways.ts';

type Call = ServerDuplexStream<string, string>;

const encode = (message: string) => Buffer.from(message);
const decode = (bytes: Buffer) => bytes.toString();
const large = 'x'.repeat(1 << 20);

function metadataOf(entries: Readonly<Record<string, string | Buffer>>): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(entries)) metadata.add(name, value);
  return metadata;
}

const trailers = () => metadataOf({ 'x-note': 'last', 'x-detail-bin': Buffer.from([0, 255]) });
const notFound = () => ({
  code: status.NOT_FOUND,
  details: 'no "café" 100%',
  metadata: trailers(),
});

/** Starts a server with one method for each kind of call. The request `fail` makes each of them fail. */
async function startServer(context: TestContext) {
  const server = new Server();
  const add = (name: string, kind: string, handler: UntypedHandleCall) =>
    server.register(`/test.Test/${name}`, handler, encode, decode, kind);
  add('Unary', 'unary', (call: ServerUnaryCall<string, string>, done: sendUnaryData<string>) => {
    if (call.request === 'fail') return done(notFound());
    call.sendMetadata(metadataOf({ 'x-echo': call.metadata.get('x-sent').join() }));
    done(null, call.request, trailers());
  });
  add('Download', 'serverStream', (call: ServerWritableStream<string, string>) => {
    const words: string[] = call.request.match(/\w+/g) ?? [];
    for (const word of words) if (word !== 'fail') call.write(word === 'large' ? large : word);
    if (words.includes('fail')) call.emit('error', notFound());
    else call.end(trailers());
  });
  add(
    'Upload',
    'clientStream',
    (call: ServerReadableStream<string, string>, done: sendUnaryData<string>) => {
      let length = 0;
      call.on('data', (message: string) => {
        if (message === 'fail') done(notFound());
        length += message.length;
      });
      call.on('end', () => done(null, String(length), trailers()));
    },
  );
  const cancelled = Promise.withResolvers<void>();
  add('Chat', 'bidi', (call: Call) => {
    call.on('cancelled', cancelled.resolve);
    call.on('data', (message: string) => {
      if (message === 'fail') call.emit('error', notFound());
      else if (message === 'bye') call.end(trailers());
      else call.write(message);
    });
    call.on('end', () => call.end(trailers()));
  });
  const bind = promisify(server.bindAsync.bind(server));
  const port = await bind('127.0.0.1:0', ServerCredentials.createInsecure());
  context.after(() => server.forceShutdown());
  return { server, port, cancelled: cancelled.promise };
}

type Path = 'direct' | 'gateway' | 'tunnel';

async function clientFor(context: TestContext, port: number, path: Path): Promise<Client> {
  let client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), noProxy);
  if (path !== 'direct') {
    const { gateway: create, caPem } = await testGateways(context);
    const entry = await create();
    const owner = path === 'tunnel' ? await create() : entry;
    const replicas = [replica(owner.nodeId, port, { gateway: owner.address })];
    for (const { gateway } of [entry, owner])
      gateway.setRoutes({ ...openTo(entry), services: [{ name: 'rpc', replicas }] });
    client = new Client(entry.address, credentials.createSsl(Buffer.from(caPem)), {
      ...noProxy,
      'grpc.ssl_target_name_override': 'rpc.local',
      'grpc.default_authority': 'rpc.local',
    });
  }
  context.after(() => client.close());
  return client;
}

const noProxy = { 'grpc.enable_http_proxy': 0 };

/** All four kinds of call have the same form on the wire, so one function starts each of them. */
function start(client: Client, method: string): ClientDuplexStream<string, string> {
  const metadata = metadataOf({ 'x-sent': 'first' });
  return client.makeBidiStreamRequest(`/test.Test/${method}`, encode, decode, metadata);
}

/** Resolves with everything that the client observes of a call. */
async function outcomeOf(call: ClientDuplexStream<string, string>) {
  const messages: string[] = [];
  let headers: object | undefined;
  const custom = (metadata: Metadata) =>
    Object.entries(metadata.toJSON()).filter(([name]) => name.startsWith('x-'));
  call.on('metadata', (metadata) => {
    headers = custom(metadata);
  });
  call.on('data', (message: string) => messages.push(message === large ? 'large' : message));
  call.on('error', () => {});
  const { code, details, metadata } = await new Promise<StatusObject>((resolve) => {
    call.on('status', resolve);
  });
  return { code: status[code], details, headers, messages, trailers: custom(metadata) };
}

/** The method, the requests and the expected status. A client that is `open` does not end its stream. */
const calls: readonly (readonly [string, readonly string[], keyof typeof status, 'open'?])[] = [
  ['Unary', ['a'], 'OK'],
  ['Unary', [large], 'OK'],
  ['Unary', ['fail'], 'NOT_FOUND'],
  ['Unknown', ['a'], 'UNIMPLEMENTED'],
  ['Download', ['a large b'], 'OK'],
  ['Download', ['-'], 'OK'],
  ['Download', ['fail'], 'NOT_FOUND'],
  ['Download', ['a fail'], 'NOT_FOUND'],
  ['Upload', ['a', large, 'b'], 'OK'],
  ['Upload', [], 'OK'],
  ['Upload', ['a', 'fail', large], 'NOT_FOUND', 'open'],
  ['Chat', ['a', large, 'b'], 'OK'],
  ['Chat', [], 'OK'],
  ['Chat', [large, 'bye'], 'OK', 'open'],
  ['Chat', ['a', 'fail'], 'NOT_FOUND', 'open'],
];

for (const path of ['gateway', 'tunnel'] as const) {
  test(`every kind of gRPC call has the outcome of a direct call: ${path}`, async (context) => {
    const { port } = await startServer(context);
    const clients = [
      await clientFor(context, port, 'direct'),
      await clientFor(context, port, path),
    ];
    for (const [method, requests, code, isOpen] of calls) {
      const [direct, proxied] = await Promise.all(
        clients.map((client) => {
          const call = start(client, method);
          for (const request of requests) call.write(request);
          if (!isOpen) call.end();
          return outcomeOf(call);
        }),
      );
      assert.equal(direct?.code, code);
      assert.deepEqual(proxied, direct, `${method} ${requests.map((it) => it.slice(0, 12))}`);
    }
  });
}

for (const path of ['direct', 'gateway', 'tunnel'] as const) {
  /** Starts a bidirectional call, and waits for the response to its first message. */
  const openChat = async (context: TestContext) => {
    const started = await startServer(context);
    const call = start(await clientFor(context, started.port, path), 'Chat');
    const outcome = outcomeOf(call);
    call.write('a');
    await once(call, 'data');
    return { ...started, call, outcome };
  };

  test(`a cancelled gRPC call is cancelled in the server: ${path}`, async (context) => {
    const { call, cancelled } = await openChat(context);
    call.cancel();
    await cancelled;
  });

  test(`a gRPC stream survives the graceful shutdown of its server: ${path}`, async (context) => {
    const { server, call, outcome } = await openChat(context);
    server.tryShutdown(() => {});
    call.write('b');
    await once(call, 'data');
    call.end();
    const { code, messages } = await outcome;
    assert.deepEqual([code, messages], ['OK', ['a', 'b']]);
  });

  test(`a gRPC stream is UNAVAILABLE if its server crashes: ${path}`, async (context) => {
    const { port } = await startServer(context);
    const sockets: Socket[] = [];
    const cable = createServer((socket) => {
      const onward = connect(port, '127.0.0.1').on('error', () => {});
      sockets.push(socket, onward);
      socket
        .on('error', () => {})
        .pipe(onward)
        .pipe(socket);
    }).listen(0, '127.0.0.1');
    context.after(() => cable.close());
    await once(cable, 'listening');
    // A TCP server's address is an AddressInfo.
    const client = await clientFor(context, (cable.address() as AddressInfo).port, path);
    const call = start(client, 'Chat');
    const outcome = outcomeOf(call);
    call.write('a');
    await once(call, 'data');
    for (const socket of sockets) socket.destroy();
    assert.equal((await outcome).code, 'UNAVAILABLE');
  });
}
