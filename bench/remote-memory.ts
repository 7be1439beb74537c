/** Benchmark of remote memory against Redis. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { testCertificates } from '../src/apps/gateway/testing/gateways.ts';
import {
  commands,
  decodeErrorPayload,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWrite,
  headerBytes,
  leases,
  readHeader,
  viewOf,
} from '../src/apps/memory/model/frames.ts';
import { freePort, isPortTaken } from '../src/execution/network/free-port.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { cpuMilliseconds, serverPid, startNode } from './support/node.ts';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const seconds = 1.2;
/**
 * Untimed warm-up. The server is long-lived, so JIT compilation in the first seconds is not
 * typical.
 */
const warmUpSeconds = 0.6;
/** One CA for all Redis servers, because a replica verifies its primary. */
const certificates = testCertificates();
const smallBytes = 64;
const largeBytes = 1 << 20;
const loads = [
  { bytes: smallBytes, connections: 1, inFlight: 1 },
  { bytes: smallBytes, connections: 50, inFlight: 1 },
  { bytes: smallBytes, connections: 50, inFlight: 16 },
  { bytes: largeBytes, connections: 4, inFlight: 1 },
] as const;
type Load = (typeof loads)[number];

/** A request and the size of its response. */
interface Exchange {
  readonly request: Uint8Array;
  readonly responseBytes: number;
}
/** A handshake, and the read and write requests for a value of one size that may follow it. */
interface Prepared {
  readonly handshake: Uint8Array;
  readonly handshakeResponseBytes: number;
  readonly read: Exchange;
  readonly write: Exchange;
}
interface Server {
  readonly name: string;
  readonly port: number;
  readonly pid: number;
  readonly isTls: boolean;
  prepare(bytes: number): Promise<Prepared>;
}

/**
 * Remote memory reads and writes over loopback, compared with redis-server under the same load.
 * Includes TLS and regions replicated on two nodes. On a busy machine, CPU time per request is the
 * most reliable figure.
 */
export async function run(): Promise<void> {
  await ensurePackages(['redis-server', 'g++']);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const stops: (() => unknown)[] = [() => rmSync(directory, { recursive: true, force: true })];
  try {
    const program = join(directory, 'load');
    const source = fileURLToPath(import.meta.resolve('./support/load.c'));
    const libraries = ['-l:libssl.so.3', '-l:libcrypto.so.3'];
    await execute('gcc', ['-O2', '-o', program, source, ...libraries]);
    const redis = await startRedis(directory);
    stops.unshift(redis.stop);
    const replicated = await startReplicatedRedis(directory);
    stops.unshift(replicated.stop);
    const port = await freePort('127.0.0.1');
    const env = { MUSTER_MEMORY_PORT: String(port), MUSTER_MEMORY_LEND: '1g' };
    // The node accepts only TLS on ::1, and plain TCP on 127.0.0.1.
    const node = await startNode('::1', env);
    stops.unshift(() => node.stop());
    const { code } = await node.client.request('POST /join/codes');
    // The backup needs that address too, in order to use the same listener as on another machine.
    const other = await startNode('::1', {
      MUSTER_HTTP_PORT: '17443',
      MUSTER_GOSSIP_PORT: '17946',
      MUSTER_BEACON_PORT: '17100',
      MUSTER_JOIN: code,
      MUSTER_NAME: 'second',
      MUSTER_MEMORY_LEND: '1g',
    });
    stops.unshift(() => other.stop());
    const { key } = await node.client.request('POST /keys', { name: 'bench', role: 'admin' });
    // The server starts with its first client.
    await prepareMuster(port, key, 1, 1);
    const muster = { port, pid: await serverPid(node, '__memory'), isTls: false };
    const prepare = async (bytes: number) => await prepareMuster(port, key, bytes, 1);
    const groups: readonly (readonly Server[])[] = [
      [
        { ...redis, name: 'redis', isTls: false },
        { ...muster, name: 'muster', prepare },
      ],
      [
        { ...replicated, name: 'redis, TLS, replica', port: replicated.tlsPort, isTls: true },
        {
          ...muster,
          name: 'muster, 2 replicas, TLS',
          isTls: true,
          prepare: async (bytes) => await prepareMuster(port, key, bytes, 2),
        },
      ],
      [
        { ...redis, name: 'redis, TLS', port: redis.tlsPort, isTls: true },
        { ...muster, name: 'muster, TLS', isTls: true, prepare },
      ],
    ];
    for (const load of loads) {
      const { bytes, connections, inFlight } = load;
      console.log(`\n${bytes} bytes, ${connections} connections, ${inFlight} in flight`);
      for (const servers of groups) {
        await compare(program, servers, 'read', load);
        if (servers.every(({ isTls }) => isTls)) await compare(program, servers, 'write', load);
      }
    }
  } finally {
    for (const stop of stops) await stop();
  }
}

async function compare(
  program: string,
  servers: readonly Server[],
  operation: 'read' | 'write',
  { bytes, connections, inFlight }: Load,
): Promise<void> {
  let peer = 0;
  for (const { name, port, pid, isTls, prepare } of servers) {
    const { handshake, handshakeResponseBytes, [operation]: exchange } = await prepare(bytes);
    const { request, responseBytes } = exchange;
    const lengths = [handshake.length, handshakeResponseBytes, request.length, responseBytes];
    const load = async (milliseconds: number) => {
      const args = [port, isTls ? 'tls' : 'tcp', connections, inFlight, milliseconds];
      const running = execute(program, [...args, ...lengths].map(String));
      running.child.stdin?.end(Buffer.concat([handshake, request]));
      return (await running).stdout;
    };
    await load(warmUpSeconds * 1000);
    const cpuBefore = cpuMilliseconds(pid);
    const stdout = await load(seconds * 1000);
    const found = stdout.split(' ').map(Number);
    const [responses = 0, tookMicros = 0, p50 = 0, p99 = 0, clientMicros = 0] = found;
    const rate = (responses / tookMicros) * 1e6;
    peer ||= rate;
    const cpuMicros = ((cpuMilliseconds(pid) - cpuBefore) / responses) * 1000;
    console.log(
      `${name.padEnd(24)} ${operation.padEnd(6)} ${Math.round(rate).toLocaleString('en').padStart(9)}/s` +
        `  ${(rate / peer).toFixed(2)} of redis  ${cpuMicros.toFixed(1).padStart(6)} µs CPU each` +
        // A value near one core means that the client is the bottleneck.
        `  client ${(clientMicros / tookMicros).toFixed(2)} of a core` +
        (inFlight === 1 ? `  p50 ${p50}, p99 ${p99.toFixed()} µs` : ''),
    );
    const shape = `${bytes.toLocaleString('en')} bytes, ${connections} × ${inFlight} requests in flight`;
    if (name.includes('replicas') && operation === 'write') {
      const title = `Replicated write throughput (${shape}, TLS), relative to Redis with a replica and WAIT`;
      record(title, rate / peer, '×', { min: 0.7 });
    }
    if (name.startsWith('muster') && operation === 'read') {
      record(
        `Remote memory read throughput (${shape}${name.slice('muster'.length)}), relative to Redis`,
        rate / peer,
        '×',
        name.includes('replicas') ? undefined : { min: isTls && bytes === largeBytes ? 1.5 : 1 },
      );
    }
  }
}

/** Starts a primary and a replica. Each write is followed by WAIT, so it is acknowledged by both. */
async function startReplicatedRedis(directory: string) {
  const primary = await startRedis(directory, { 'repl-diskless-sync-delay': 0 });
  const replica = await startRedis(directory, {
    replicaof: `127.0.0.1 ${primary.tlsPort}`,
    'tls-replication': 'yes',
  });
  const wait = command('WAIT', '1', '0');
  const prepare = async (bytes: number): Promise<Prepared> => {
    const { write, ...rest } = await primary.prepare(bytes);
    const request = Buffer.concat([write.request, wait]);
    return { ...rest, write: { request, responseBytes: write.responseBytes + ':1\r\n'.length } };
  };
  return { ...primary, prepare, stop: () => [replica.stop(), primary.stop()] };
}

async function startRedis(directory: string, settings: Record<string, string | number> = {}) {
  const port = await freePort('127.0.0.1');
  const tlsPort = await freePort('127.0.0.1');
  const { caPem, certificateFor } = await certificates;
  const { keyPem, certificatePem } = await certificateFor('redis');
  const ca = join(directory, 'ca.pem');
  writeFileSync(ca, caPem);
  const key = join(directory, 'key.pem');
  const certificate = join(directory, 'cert.pem');
  writeFileSync(key, keyPem);
  writeFileSync(certificate, certificatePem);
  const options = {
    bind: '127.0.0.1 ::1',
    ...settings,
    port,
    dir: directory,
    save: '',
    appendonly: 'no',
    'tls-port': tlsPort,
    'tls-cert-file': certificate,
    'tls-key-file': key,
    'tls-ca-cert-file': ca,
    'tls-auth-clients': 'no',
  };
  const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const redis = spawn('redis-server', args, { stdio: 'ignore' });
  while (!(await isPortTaken('127.0.0.1', tlsPort))) await delay(20);
  return {
    port,
    tlsPort,
    pid: redis.pid ?? 0,
    prepare: async (bytes: number) => await prepareRedis(port, bytes),
    stop: () => redis.kill(),
  };
}

async function prepareRedis(port: number, bytes: number): Promise<Prepared> {
  const write = command('SET', 'key', Buffer.alloc(bytes, 'x'));
  const socket = connect(port, '127.0.0.1');
  socket.write(write);
  await once(socket, 'data');
  socket.destroy();
  const responseBytes = `$${bytes}\r\n\r\n`.length + bytes;
  return {
    handshake: Buffer.alloc(0),
    handshakeResponseBytes: 0,
    read: { request: command('GET', 'key'), responseBytes },
    write: { request: write, responseBytes: '+OK\r\n'.length },
  };
}
const crlf = Buffer.from('\r\n');
const command = (...args: readonly (string | Buffer)[]) =>
  Buffer.concat([
    Buffer.from(`*${args.length}\r\n`),
    ...args.flatMap((word) => [Buffer.from(`$${word.length}\r\n`), Buffer.from(word), crlf]),
  ]);

/** Allocates a region that every connection authenticated with `key` can use. */
async function prepareMuster(
  port: number,
  key: string,
  bytes: number,
  replicas: number,
): Promise<Prepared> {
  const socket = connect(port, '127.0.0.1');
  const roundTrip = async (frame: Uint8Array) => {
    socket.write(frame);
    // A socket without an encoding yields buffers, and a response this short arrives in one chunk.
    const [response] = (await once(socket, 'data')) as [Buffer];
    const head = readHeader(viewOf(response), 0);
    if (head.command === commands.OK) return { handle: head.handle, length: response.length };
    throw new Error(decodeErrorPayload(response.subarray(headerBytes))?.text);
  };
  const handshake = encodeFrame({ command: commands.AUTH }, Buffer.from(key));
  const { length: handshakeResponseBytes } = await roundTrip(handshake);
  const allocation = { size: bytes, lease: leases.time, seconds: 600, label: '', replicas };
  const { handle } = await roundTrip(
    encodeFrame({ command: commands.ALLOC }, encodeAllocation(allocation)),
  );
  socket.destroy();
  const data = encodeWrite(0, Buffer.alloc(bytes, 'x'));
  return {
    handshake,
    handshakeResponseBytes,
    read: {
      request: encodeFrame({ command: commands.READ, handle }, encodeRead(0, bytes)),
      responseBytes: headerBytes + bytes,
    },
    write: {
      request: encodeFrame({ command: commands.WRITE, handle }, data),
      responseBytes: headerBytes,
    },
  };
}
