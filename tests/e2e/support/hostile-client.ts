/**
 * Helper program that attacks one port. The attacks run concurrently, each from its own address. The
 * program prints `sustained` once all of them have reached their volume, and continues until it is killed.
 */
import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { clientHello } from './client-hello.ts';

/** What to attack. Strings that are sent are latin1. */
export interface Attack {
  readonly host: string;
  /** The first three octets of the attacker's addresses, which end in 101 to 105. */
  readonly network: string;
  readonly tcp?: TcpTarget;
  readonly udp?: readonly UdpTarget[];
}

export interface TcpTarget {
  readonly port: number;
  readonly isTls: boolean;
  /** Each stream is sent on its own connection, and the responses are never read. */
  readonly streams: readonly {
    readonly start?: string;
    readonly repeated: string;
    readonly alpn?: string;
  }[];
  /** A message, in which a run of one byte replaces `@`. */
  readonly template: string;
  /** The longest run that keeps the message within the listener's size limit. */
  readonly runBytes: number;
}

interface UdpTarget {
  readonly host: string;
  readonly port: number;
  /** The start of a valid datagram. */
  readonly prefix: string;
  readonly bytesMax: number;
  /** Also sends from at least this many ports, which a server sees as separate clients. */
  readonly sourcePorts?: number;
}

/** More than the connection limit of the API server and of the gateway. */
const floodConnections = 4200;
const floodHandshakes = 700;
const streamBytes = 32 << 20;
/** A connection without progress for this long has met backpressure. The attack then counts as sustained. */
const stalledMs = 250;
const runValues = [0, 0x0d, 0x20, 0x2c, 0x61, 0x91, 0xc0, 0xff];

// Only the test passes this argument.
const { host, network, tcp, udp = [] } = JSON.parse(process.argv[2] ?? '') as Attack;
const bytesOf = (text: string) => Buffer.from(text, 'latin1');
/** Referenced so that idle connections stay open. */
const held: Socket[] = [];

/** Resolves on any of the events, or when the socket closes. */
function next(socket: Socket, ...events: readonly string[]): Promise<unknown> {
  return new Promise((resolve) => {
    for (const event of [...events, 'close']) socket.once(event, resolve);
  });
}

async function open(port: number, source: number, alpn?: string): Promise<Socket> {
  const options = { host, port, localAddress: `${network}.${source}` };
  const tls = { servername: 'web.local', rejectUnauthorized: false, ALPNProtocols: [alpn ?? ''] };
  const socket = alpn === undefined ? connect(options) : connectTls({ ...options, ...tls });
  await next(
    socket.on('error', () => {}),
    alpn === undefined ? 'connect' : 'secureConnect',
  );
  return socket;
}

/** Runs `round` forever, and resolves after the first time. */
async function sustain(round: () => Promise<unknown>): Promise<void> {
  await round();
  void (async () => {
    for (;;) await delay(20).then(round);
  })();
}

async function pipelineWithoutReading(
  { port, isTls }: TcpTarget,
  stream: TcpTarget['streams'][number],
) {
  const socket = await open(port, 101, isTls ? (stream.alpn ?? 'http/1.1') : undefined);
  held.push(socket.pause());
  socket.write(bytesOf(stream.start ?? ''));
  const block = bytesOf(stream.repeated.repeat(Math.ceil((64 << 10) / stream.repeated.length)));
  const { promise, resolve } = Promise.withResolvers<void>();
  socket.once('close', resolve);
  void (async () => {
    for (let sent = 0; socket.writable; sent += block.length) {
      const timer = setTimeout(resolve, sent < streamBytes ? stalledMs : 0);
      await new Promise((written) => void socket.write(block, written));
      await delay(0);
      clearTimeout(timer);
      if (sent >= streamBytes) resolve();
    }
    resolve();
  })();
  await promise;
}

async function sendLongRuns({ port, isTls, template, runBytes }: TcpTarget): Promise<void> {
  const [before = '', after = ''] = template.split('@');
  const send = async (value: number, length: number) => {
    const socket = await open(port, 102, isTls ? 'http/1.1' : undefined);
    if (socket.destroyed) return;
    socket.write(Buffer.concat([bytesOf(before), Buffer.alloc(length, value), bytesOf(after)]));
    await Promise.race([next(socket, 'data'), delay(stalledMs)]);
    socket.destroy();
  };
  await Promise.all(
    runValues.flatMap((value) => [send(value, runBytes), send(value, 4 * runBytes)]),
  );
}

async function floodWithConnections({ port }: TcpTarget): Promise<void> {
  for (let count = 0; count < floodConnections; count += 100) {
    const sockets = await Promise.all(Array.from({ length: 100 }, () => open(port, 103)));
    held.push(...sockets.map((socket) => socket.resume()));
  }
}

/** Replays one ClientHello, and disconnects as soon as the server has done its work. */
async function floodWithHandshakes({ port }: TcpTarget): Promise<void> {
  const hello = clientHello({ version: 'TLSv1.3', suites: [0x1301], keyShare: randomBytes(32) });
  const replay = async () => {
    const socket = await open(port, 104);
    if (socket.destroyed) return;
    socket.write(hello);
    await Promise.race([next(socket, 'data'), delay(stalledMs)]);
    socket.destroy();
  };
  const batch = () => Promise.all(Array.from({ length: 100 }, replay));
  for (let count = 0; count < floodHandshakes; count += 100) await batch();
  await sustain(batch);
}

async function floodWithDatagrams({ host: to, port, prefix, bytesMax }: UdpTarget): Promise<void> {
  const socket = createSocket('udp4').on('error', () => {});
  await once(socket.bind(0, `${network}.105`), 'listening');
  socket.setMulticastInterface(`${network}.105`);
  const datagrams = runValues.flatMap((value) => [
    Buffer.alloc(bytesMax, value),
    Buffer.concat([bytesOf(prefix), Buffer.alloc(bytesMax - prefix.length, value)]),
    bytesOf(prefix),
    randomBytes(100),
  ]);
  const burst = () =>
    Promise.all(
      datagrams.map((bytes) => new Promise((sent) => socket.send(bytes, port, to, sent))),
    );
  for (let count = 0; count < 200; count++) await burst().then(() => delay(1));
  await sustain(burst);
}

async function floodWithClients({ host: to, port, sourcePorts = 0 }: UdpTarget): Promise<void> {
  const sendOne = async () => {
    const socket = createSocket('udp4').on('error', () => {});
    await once(socket.bind(0, `${network}.104`), 'listening');
    await new Promise((sent) => socket.send('x', port, to, sent));
    socket.close();
  };
  const burst = () => Promise.all(Array.from({ length: 20 }, sendOne));
  for (let count = 0; count < sourcePorts; count += 20) await burst().then(() => delay(5));
  if (sourcePorts > 0) await sustain(burst);
}

await Promise.all([
  ...udp.map(floodWithDatagrams),
  ...udp.map(floodWithClients),
  ...(tcp
    ? [
        ...tcp.streams.map((stream) => pipelineWithoutReading(tcp, stream)),
        sustain(() => sendLongRuns(tcp)),
        floodWithConnections(tcp),
        ...(tcp.isTls ? [floodWithHandshakes(tcp)] : []),
      ]
    : []),
]);
process.stdout.write('sustained\n');
