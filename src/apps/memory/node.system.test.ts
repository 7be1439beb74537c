/** Tests real memory processes: daemon restarts, crashes, persistence and GPU memory. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { buildFakeCuda } from '../../../tests/support/cuda-stand-in.ts';
import { until } from '../../../tests/support/until.ts';
import { MemoryClient } from '../../client/memory-client.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { detachedProcesses } from '../../lib/system/detached-processes.ts';
import { sameUserLauncher } from '../../lib/system/server-process.ts';
import { version as ownVersion } from '../../lib/version.ts';
import { testCertificates } from '../gateway/testing/gateways.ts';
import {
  commands,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWords,
  encodeWrite,
  gpuKeyMin,
  headerBytes,
  leases,
  readHeader,
  viewOf,
} from './model/frames.ts';
import { NodeMemory } from './node.ts';
import { reservePort } from './reserved-port.ts';

const log: Log = { debug() {}, info() {}, warn() {}, error() {} };
const megabyte = 1 << 20;

async function running(home: string): Promise<readonly string[]> {
  return (await readdir(home)).filter((name) => /^(mem|gpu)-/.test(name));
}

/** Creates a data directory for tests that restart the daemon. */
async function testHome(context: TestContext, { isOnDemand = false } = {}) {
  const home = await mkdtemp(join(tmpdir(), 'mem-'));
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node('memory');
  let last: NodeMemory | null = null;
  context.after(async () => {
    last?.end();
    await until('no memory process is left', async () => (await running(home)).length === 0);
    await rm(home, { recursive: true, force: true });
  });
  let tickets = 0;
  const removed = new Set<string>();
  return {
    home,
    /** Names whose access has been revoked. */
    removed,
    /**
     * Simulates a daemon restart and returns the `NodeMemory` of a daemon with the given version.
     */
    async daemon(
      version = ownVersion,
      lentBytes = 64 * megabyte,
      isForGpu = false,
      launcher = sameUserLauncher(home, home),
    ) {
      last?.stop();
      const memory = new NodeMemory({
        authFailed: () => {},
        processes: detachedProcesses(home, isForGpu ? 'gpu' : 'mem', launcher),
        ...(isForGpu && { gpu: () => ({ bus: '0000:01:00.0', lentBytes }) }),
        clock: createSystemClock(),
        log,
        nodeId,
        version,
        lentBytes,
        listenAddress: { host: '127.0.0.1', port: 0 },
        reservePort: async (address) => (isOnDemand ? await reservePort(address) : undefined),
        credentials: () => credentials,
        server: 'https://127.0.0.1:1',
        newTicket: () => `${version}-${++tickets}`,
        requestCluster: async (question) => {
          const isGood = question.kind === 'key' && question.key === 'good';
          if (isGood && !removed.has('key:good')) return 'key:good';
          if (question.kind === 'still' && !removed.has(question.name)) return question.name;
          throw new MusterError('PERMISSION_DENIED', 'no');
        },
        changed: () => {},
      });
      last = memory;
      await memory.start();
      return memory;
    },
    client: (memory: NodeMemory, ticket = memory.ticketFor('user:anna'), overrides = {}) =>
      MemoryClient.open({
        node: 'here',
        node_id: nodeId,
        host: '127.0.0.1',
        port: memory.port,
        ca_pem: caPem,
        ticket,
        ...overrides,
      }),
  };
}

const region = (size: number, lease: number = leases.untilFreed, isPersistent = false) =>
  encodeAllocation({ size, lease, seconds: 0, label: '', isPersistent });

async function plain(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  await once(socket, 'connect');
  socket.on('error', () => {});
  return socket;
}

/** Sends a frame on an unencrypted connection and resolves with the response header. */
async function roundTrip(socket: Socket, frame: Uint8Array) {
  socket.write(frame);
  const [response] = await once(socket, 'data');
  // A socket without an encoding emits Buffers.
  return readHeader(viewOf(response as Buffer), 0);
}

test('an outdated pin is forgiven only if the CA certifies the expected node', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const open = (overrides: object) =>
    home.client(memory, undefined, { certificate_sha256: '0'.repeat(64), ...overrides });
  (await open({})).close();
  const { caPem: otherCa } = await testCertificates();
  for (const wrong of [{ node_id: 'f'.repeat(32) }, { ca_pem: otherCa }])
    await assert.rejects(open(wrong), { code: 'UNAUTHENTICATED' });
});

test('the memory process starts with the first clients, and serves all of them', async (context) => {
  const home = await testHome(context, { isOnDemand: true });
  const memory = await home.daemon();
  const { port } = memory;
  assert.deepEqual(await running(home.home), []);
  assert.equal(memory.use.lentBytes, 64 * megabyte);
  assert.equal(await memory.roleOf('0'.repeat(16)), 'none');
  for (const client of await Promise.all([1, 2, 3].map(() => home.client(memory)))) {
    await client.request(commands.ALLOC, undefined, region(5));
    client.close();
  }
  assert.equal((await running(home.home)).length, 1);
  assert.equal((await home.daemon()).port, port);
});

test('regions and connections survive a daemon restart and upgrade', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon('1.0.0');
  const client = await home.client(memory);
  const { handle } = await client.request(commands.ALLOC, undefined, region(megabyte));
  await client.request(commands.WRITE, handle, encodeWrite(0, Buffer.from('hello')));
  memory.stop();
  const read = async (from: MemoryClient) =>
    String((await from.request(commands.READ, handle, encodeRead(0, 5))).payload);
  assert.equal(await read(client), 'hello');
  const next = await home.daemon('2.0.0');
  assert.equal(next.port, memory.port);
  assert.equal(await read(client), 'hello');
  const other = await home.client(next);
  assert.equal(await read(other), 'hello');
  const otherUser = await home.client(next, 'good');
  await assert.rejects(read(otherUser), { code: 'PERMISSION_DENIED' });
  await assert.rejects(home.client(next, 'bad'), { code: 'PERMISSION_DENIED' });
  const [found] = await next.list();
  assert.deepEqual([found?.owner, found?.sizeBytes], ['user:anna', megabyte]);
  await client.request(commands.FREE, handle);
  for (const each of [client, other, otherUser]) each.close();
  await until('the new daemon sees the freed region', () => next.use.regions === 0);
});

test('without a daemon, a recently used API key is accepted and a ticket is not', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const ticket = memory.ticketFor('user:anna');
  const open = [await home.client(memory, ticket), await home.client(memory, 'good')];
  memory.stop();
  open.push(await home.client(memory, 'good'));
  await assert.rejects(home.client(memory, ticket), { code: 'TIMEOUT' });
  for (const each of open) each.close();
  // Without a daemon, the process would wait 30 seconds before exiting.
  await home.daemon();
});

test('the memory process resumes after SIGSTOP, even during a daemon restart', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const client = await home.client(memory);
  const { handle } = await client.request(commands.ALLOC, undefined, region(5));
  const stop = async () => {
    const [name = ''] = await running(home.home);
    process.kill(Number(name.slice('mem-'.length)), 'SIGSTOP');
  };
  await stop();
  await client.request(commands.WRITE, handle, encodeWrite(0, Buffer.from('hello')));
  await stop();
  const next = await home.daemon();
  assert.equal(next.port, memory.port);
  const { payload } = await client.request(commands.READ, handle, encodeRead(0, 5));
  assert.equal(String(payload), 'hello');
  client.close();
});

test('revoking access closes open connections, and ends tickets', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const retained = await home.client(memory);
  const revoked = await home.client(memory, 'good');
  const ticket = memory.ticketFor('key:good');
  home.removed.add('key:good');
  await assert.rejects(home.client(memory, ticket), { code: 'PERMISSION_DENIED' });
  const isClosed = () =>
    revoked.request(commands.PING).then(
      () => false,
      () => true,
    );
  await until('the connection is closed', isClosed);
  await retained.request(commands.ALLOC, undefined, region(megabyte, leases.connection));
  retained.close();
});

test('an empty memory process exits with its daemon', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  assert.equal((await running(home.home)).length, 1);
  memory.stop();
  await until('the process has exited', async () => (await running(home.home)).length === 0);
  assert.equal((await home.daemon(ownVersion, 0)).port, 0);
  assert.equal((await running(home.home)).length, 0);
});

test('connections that stall mid-frame do not block others, and their regions are freed on close', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const cut = encodeFrame({ command: commands.WRITE, size: megabyte });
  const alloc = encodeFrame({ command: commands.ALLOC, version: 1, size: 1000 });
  const halves = await Promise.all(
    Array.from({ length: 500 }, async (_, index) => {
      const socket = await plain(memory.port);
      await roundTrip(socket, alloc);
      socket.write(cut.subarray(0, 1 + (index % headerBytes)));
      return socket;
    }),
  );
  const client = await plain(memory.port);
  const ping = encodeFrame({ command: commands.PING, requestId: 5 });
  assert.equal((await roundTrip(client, ping)).command, commands.PONG);
  await until('the daemon sees the regions', () => memory.use.regions === 500);
  for (const socket of halves) socket.destroy();
  assert.equal((await roundTrip(client, ping)).command, commands.PONG);
  await until('the regions are freed', () => memory.use.regions === 0);
  const large = encodeFrame({ command: commands.ALLOC }, region(65 * megabyte, 0));
  assert.equal((await roundTrip(client, large)).command, commands.ERROR);
  client.destroy();
});

test('acknowledged writes to a persistent region survive SIGKILL', async (context) => {
  const home = await testHome(context);
  const client = await home.client(await home.daemon());
  const allocation = region(4 * megabyte, leases.untilFreed, true);
  const { handle } = await client.request(commands.ALLOC, undefined, allocation);
  const number = (round: number) => Buffer.alloc(40_000, String.fromCharCode(65 + (round % 26)));
  const offsetOf = (round: number) => (round % 100) * 40_000;
  const [name = ''] = await running(home.home);
  let acknowledged = 0;
  const writeOn = async () => {
    for (let round = 0; round < 1000; round++) {
      const data = encodeWrite(offsetOf(round), number(round));
      const written = client.request(commands.WRITE, handle, data);
      if (round === 150) process.kill(Number(name.slice('mem-'.length)), 'SIGKILL');
      await written;
      acknowledged += 1;
    }
  };
  await assert.rejects(writeOn());
  assert.ok(acknowledged >= 150);
  assert.equal((await stat(join(home.home, 'memory'))).mode & 0o777, 0o700);
  const later = await home.client(await home.daemon());
  const read = async (round: number) =>
    (await later.request(commands.READ, handle, encodeRead(offsetOf(round), 40_000))).payload;
  for (let round = acknowledged - 99; round < acknowledged; round++)
    assert.ok(number(round).equals(await read(round)), `round ${round} of ${acknowledged}`);
  await later.request(commands.FREE, handle);
  later.close();
});

for (const kind of ['mem', 'gpu'] as const) {
  test(`regions of a killed process are reported as lost: ${kind}`, async (context) => {
    const home = await testHome(context);
    const isForGpu = kind === 'gpu';
    if (isForGpu && (await buildFakeCuda(home.home)) === null) return context.skip('needs gcc');
    const memory = await home.daemon(ownVersion, 64 * megabyte, isForGpu);
    await memory.ready();
    const client = await home.client(memory);
    const { handle } = await client.request(commands.ALLOC, undefined, region(megabyte));
    await until('the daemon sees the region', () => memory.use.regions === 1);
    const [name = ''] = await running(home.home);
    process.kill(Number(name.slice(`${kind}-`.length)), 'SIGKILL');
    await until('the process has exited', () => memory.port === 0);
    // The GPU process starts on demand. The host memory process restarts automatically.
    if (isForGpu) await memory.ready();
    await until('a new process is listening', () => memory.port > 0);
    const later = await home.client(memory);
    const lost = { code: 'DATA_LOSS', message: /this node lost its regions/ };
    await assert.rejects(later.request(commands.READ, handle, encodeRead(0, 1)), lost);
    await assert.rejects(later.request(commands.FREE, handle), { ...lost, code: 'NOT_FOUND' });
    later.close();
    // The next daemon cleans up after the killed process.
    await home.daemon(ownVersion, 64 * megabyte, isForGpu);
  });
}

test('GPU memory supports the same commands, starts on demand, and is lost when the GPU fails', async (context) => {
  const home = await testHome(context);
  const fails = await buildFakeCuda(home.home);
  if (fails === null) return context.skip('needs gcc');
  const memory = await home.daemon(ownVersion, 64 * megabyte, true);
  assert.equal(memory.port, 0);
  await writeFile(fails, 'cuMemcpyDtoH_v2 719');
  await assert.rejects(memory.ready(), { details: /GPU.*cannot be used/ });
  await rm(fails);
  await memory.ready();
  assert.equal(memory.use.lentBytes, 64 * megabyte);
  const client = await home.client(memory);
  const done = async (command: number, payload?: Uint8Array) =>
    (await client.request(command, handle, payload)).payload;
  const { handle } = await client.request(commands.ALLOC, undefined, region(5 * megabyte));
  assert.ok(handle.key >= gpuKeyMin);
  assert.deepEqual(await done(commands.READ, encodeRead(7, 3)), Buffer.alloc(3));
  const data = Buffer.from(Array.from({ length: 3 * megabyte }, (_, at) => at * 7 + (at >> 9)));
  await done(commands.WRITE, encodeWrite(megabyte + 1, data));
  await done(commands.WRITE, encodeWrite(8, Buffer.from('hello')));
  await done(commands.ADD, encodeWords(0, 5n));
  assert.equal(viewOf(await done(commands.CAS, encodeWords(0, 5n, 9n))).getBigUint64(0), 5n);
  await done(commands.REALLOC, region(4 * megabyte + 1));
  assert.ok(data.equals(await done(commands.READ, encodeRead(megabyte + 1, data.length))));
  assert.equal(String(await done(commands.READ, encodeRead(7, 6))), '\thello');
  await assert.rejects(done(commands.READ, encodeRead(4 * megabyte, 2)), {
    code: 'INVALID_ARGUMENT',
  });
  const ben = await home.client(memory, memory.ticketFor('user:ben'));
  await assert.rejects(ben.request(commands.READ, handle, encodeRead(0, 1)), {
    code: 'PERMISSION_DENIED',
  });
  ben.close();
  // A read that does not fit in the batch must not reach the GPU, or a client could stall the
  // process.
  await writeFile(fails, 'cuMemcpyDtoH_v2 719');
  const large = encodeFrame({ command: commands.READ, handle }, encodeRead(0, 4 * megabyte));
  const { payload } = await client.request(commands.BATCH, undefined, large);
  assert.match(String(payload), /at most 1 MiB/);
  await rm(fails);
  assert.equal(String(await done(commands.READ, encodeRead(8, 5))), 'hello');
  const tooMuch = client.request(commands.ALLOC, undefined, region(60 * megabyte));
  await assert.rejects(tooMuch, { code: 'RESOURCE_EXHAUSTED' });
  const persistent = client.request(commands.ALLOC, undefined, region(1, leases.untilFreed, true));
  await assert.rejects(persistent, { code: 'INVALID_ARGUMENT' });

  await writeFile(fails, 'cuMemcpyHtoD_v2 700');
  const lost = { message: /GPU .* was reset or removed/ };
  await assert.rejects(done(commands.WRITE, encodeWrite(0, data)), lost);
  await assert.rejects(done(commands.READ, encodeRead(0, 1)), lost);
  await done(commands.FREE);
  client.close();
  await until('the process exits', () => memory.port === 0);
  await rm(fails);
  await memory.ready();
});
