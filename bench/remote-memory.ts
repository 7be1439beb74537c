import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePort, isPortTaken } from '../src/drivers/network/free-port.ts';
import { testCertificates } from '../src/gateway/testing/gateways.ts';
import {
  commands,
  decodeRefusal,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWrite,
  headerBytes,
  leases,
  readHeader,
  viewOf,
} from '../src/memory/model/frames.ts';
import { installPackages, missingPackages } from '../tests/setup/system-packages.js';
import { type BenchNode, cpuMilliseconds, startNode } from './support/node.ts';

const execute = promisify(execFile);
const seconds = 2;
/** Before it is measured: memory is held for months, and the runtime compiles in the first seconds. */
const warmUpSeconds = 1;
const smallBytes = 64;
const largeBytes = 1 << 20;
const loads = [
  { bytes: smallBytes, connections: 1, inFlight: 1 },
  { bytes: smallBytes, connections: 50, inFlight: 1 },
  { bytes: smallBytes, connections: 50, inFlight: 16 },
  { bytes: largeBytes, connections: 4, inFlight: 1 },
] as const;
type Load = (typeof loads)[number];

/** A request, and how many bytes its answer has. */
interface Exchange {
  readonly request: Uint8Array;
  readonly answerBytes: number;
}
/** What can be asked for once there is something of one size, after this greeting. */
interface Prepared {
  readonly greeting: Uint8Array;
  readonly greetedBytes: number;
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
 * Reads and writes of remote memory on the loopback, also by TLS and of regions on two machines, beside
 * redis-server under the same load. CPU time for each request says most on a busy machine.
 */
export async function run(): Promise<void> {
  const missing = missingPackages(['redis-server', 'g++']);
  const problem = missing.length > 0 ? await installPackages(missing) : undefined;
  if (problem !== undefined) throw new Error(problem);
  const directory = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  const stops: (() => unknown)[] = [() => rmSync(directory, { recursive: true, force: true })];
  try {
    const program = join(directory, 'load');
    const source = fileURLToPath(import.meta.resolve('./support/load.c'));
    const libraries = ['-l:libssl.so.3', '-l:libcrypto.so.3'];
    await execute('gcc', ['-O2', '-o', program, source, ...libraries]);
    const redis = await startRedis(directory);
    stops.unshift(redis.stop);
    const port = await freePort('127.0.0.1');
    const env = { MUSTER_MEMORY_PORT: String(port), MUSTER_MEMORY_LEND: '1g' };
    // There it lets in by TLS alone, and without at 127.0.0.1.
    const node = await startNode('::1', env);
    stops.unshift(() => node.stop());
    const { code } = await node.client.request('POST /join/codes');
    const other = await startNode('127.0.0.2', {
      MUSTER_JOIN: code,
      MUSTER_NAME: 'second',
      MUSTER_MEMORY_LEND: '1g',
    });
    stops.unshift(() => other.stop());
    const { key } = await node.client.request('POST /keys', { name: 'bench', role: 'operator' });
    const muster = { port, pid: await memoryProcess(node), isTls: false };
    const prepare = async (bytes: number) => await prepareMuster(port, key, bytes, 1);
    const groups: readonly (readonly Server[])[] = [
      [
        { ...redis, name: 'redis', isTls: false },
        { ...muster, name: 'muster', prepare },
        {
          ...muster,
          name: 'muster, on two machines',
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
      for (const servers of groups)
        for (const which of ['read', 'write'] as const)
          await compare(program, servers, which, load);
    }
  } finally {
    for (const stop of stops) await stop();
  }
}

async function compare(
  program: string,
  servers: readonly Server[],
  which: 'read' | 'write',
  { bytes, connections, inFlight }: Load,
): Promise<void> {
  let peer = 0;
  for (const { name, port, pid, isTls, prepare } of servers) {
    const { greeting, greetedBytes, [which]: exchange } = await prepare(bytes);
    const { request, answerBytes } = exchange;
    const lengths = [greeting.length, greetedBytes, request.length, answerBytes];
    const load = async (milliseconds: number) => {
      const words = [port, isTls ? 'tls' : 'tcp', connections, inFlight, milliseconds];
      const running = execute(program, [...words, ...lengths].map(String));
      running.child.stdin?.end(Buffer.concat([greeting, request]));
      return (await running).stdout;
    };
    await load(warmUpSeconds * 1000);
    const cpuBefore = cpuMilliseconds(pid);
    const stdout = await load(seconds * 1000);
    const found = stdout.split(' ').map(Number);
    const [answers = 0, tookMicros = 0, p50 = 0, p99 = 0, clientMicros = 0] = found;
    const rate = (answers / tookMicros) * 1e6;
    peer ||= rate;
    const cpuMicros = ((cpuMilliseconds(pid) - cpuBefore) / answers) * 1000;
    console.log(
      `${name.padEnd(24)} ${which.padEnd(6)} ${Math.round(rate).toLocaleString('en').padStart(9)}/s` +
        `  ${(rate / peer).toFixed(2)} of redis  ${cpuMicros.toFixed(1).padStart(6)} µs CPU each` +
        // Near one core, it is the client that is measured.
        `  client ${(clientMicros / tookMicros).toFixed(2)} of a core` +
        (inFlight === 1 ? `  p50 ${p50}, p99 ${p99.toFixed()} µs` : ''),
    );
  }
}

async function startRedis(directory: string) {
  const port = await freePort('127.0.0.1');
  const tlsPort = await freePort('127.0.0.1');
  const { certificateFor } = await testCertificates();
  const { keyPem, certificatePem } = await certificateFor('redis');
  const key = join(directory, 'key.pem');
  const certificate = join(directory, 'cert.pem');
  writeFileSync(key, keyPem);
  writeFileSync(certificate, certificatePem);
  const options = {
    bind: '127.0.0.1 ::1',
    port,
    save: '',
    appendonly: 'no',
    'tls-port': tlsPort,
    'tls-cert-file': certificate,
    'tls-key-file': key,
    'tls-ca-cert-file': certificate,
    'tls-auth-clients': 'no',
  };
  const words = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const redis = spawn('redis-server', words, { stdio: 'ignore' });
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
  const command = (...words: readonly (string | Buffer)[]) =>
    Buffer.concat([
      Buffer.from(`*${words.length}\r\n`),
      ...words.flatMap((word) => [Buffer.from(`$${word.length}\r\n`), Buffer.from(word), crlf]),
    ]);
  const write = command('SET', 'key', Buffer.alloc(bytes, 'x'));
  const socket = connect(port, '127.0.0.1');
  socket.write(write);
  await once(socket, 'data');
  socket.destroy();
  const answerBytes = `$${bytes}\r\n\r\n`.length + bytes;
  return {
    greeting: Buffer.alloc(0),
    greetedBytes: 0,
    read: { request: command('GET', 'key'), answerBytes },
    write: { request: write, answerBytes: '+OK\r\n'.length },
  };
}
const crlf = Buffer.from('\r\n');

/** A region for all connections that show this key. */
async function prepareMuster(
  port: number,
  key: string,
  bytes: number,
  replicas: number,
): Promise<Prepared> {
  const socket = connect(port, '127.0.0.1');
  const ask = async (frame: Uint8Array) => {
    socket.write(frame);
    // A socket without an encoding yields buffers; so short an answer comes in one piece.
    const [answer] = (await once(socket, 'data')) as [Buffer];
    const head = readHeader(viewOf(answer), 0);
    if (head.command === commands.OK) return { handle: head.handle, length: answer.length };
    throw new Error(decodeRefusal(answer.subarray(headerBytes))?.text);
  };
  const greeting = encodeFrame({ command: commands.AUTH }, Buffer.from(key));
  const { length: greetedBytes } = await ask(greeting);
  const wanted = { size: bytes, lease: leases.time, seconds: 600, label: '', replicas };
  const { handle } = await ask(encodeFrame({ command: commands.ALLOC }, encodeAllocation(wanted)));
  socket.destroy();
  const data = encodeWrite(0, Buffer.alloc(bytes, 'x'));
  return {
    greeting,
    greetedBytes,
    read: {
      request: encodeFrame({ command: commands.READ, handle }, encodeRead(0, bytes)),
      answerBytes: headerBytes + bytes,
    },
    write: {
      request: encodeFrame({ command: commands.WRITE, handle }, data),
      answerBytes: headerBytes,
    },
  };
}

/** The process that holds the memory of a node, once it is there. */
async function memoryProcess({ home }: BenchNode): Promise<number> {
  const isIt = (name: string) => {
    if (!/^\d+$/.test(name)) return false;
    try {
      const line = readFileSync(`/proc/${name}/cmdline`, 'latin1');
      return line.includes('__memory') && line.includes(home);
    } catch {
      // It has just ended.
      return false;
    }
  };
  for (;;) {
    const found = readdirSync('/proc').find(isIt);
    if (found !== undefined) return Number(found);
    await delay(20);
  }
}
