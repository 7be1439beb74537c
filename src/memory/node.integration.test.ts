import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { buildCudaStandIn } from '../../tests/support/cuda-stand-in.ts';
import { until } from '../../tests/support/until.ts';
import { MemoryClient } from '../client/memory-client.ts';
import { testCertificates } from '../gateway/testing/gateways.ts';
import { MusterError } from '../lib/errors.ts';
import { version as ownVersion } from '../lib/executable.ts';
import type { Log } from '../lib/ports/log.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { detachedProcesses } from '../lib/system/detached-processes.ts';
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

const log: Log = { debug() {}, info() {}, warn() {}, error() {} };
const megabyte = 1 << 20;

async function running(home: string): Promise<readonly string[]> {
  return (await readdir(home)).filter((name) => /^(mem|gpu)-/.test(name));
}

/** The home of a node whose daemon comes and goes. */
async function testHome(context: TestContext) {
  const home = await mkdtemp(join(tmpdir(), 'mem-'));
  const { caPem, node } = await testCertificates();
  const { nodeId, credentials } = await node();
  let last: NodeMemory | null = null;
  context.after(async () => {
    last?.end();
    await until('no memory is left', async () => (await running(home)).length === 0);
    await rm(home, { recursive: true, force: true });
  });
  let tickets = 0;
  const removed = new Set<string>();
  return {
    home,
    /** Who may not use memory any more. */
    removed,
    /** What a daemon of that version has of the memory. */
    async daemon(version = ownVersion, lentBytes = 64 * megabyte, isForGpu = false) {
      last?.stop();
      const memory = new NodeMemory({
        processes: detachedProcesses(home, isForGpu ? 'gpu' : 'mem', home),
        ...(isForGpu && { gpu: () => ({ bus: '0000:01:00.0', lentBytes }) }),
        clock: createSystemClock(),
        log,
        nodeId,
        version,
        lentBytes,
        place: { host: '127.0.0.1', port: 0 },
        credentials: () => credentials,
        server: 'https://127.0.0.1:1',
        newTicket: () => `${version}-${++tickets}`,
        ask: async (question) => {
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
    client: (memory: NodeMemory, ticket = memory.ticketFor('user:anna')) =>
      MemoryClient.open({
        node: 'here',
        node_id: nodeId,
        host: '127.0.0.1',
        port: memory.port,
        ca_pem: caPem,
        ticket,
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

/** Sends a frame on a plain connection; resolves with the header of what comes back. */
async function ask(socket: Socket, frame: Uint8Array) {
  socket.write(frame);
  const [answer] = await once(socket, 'data');
  // Without an encoding, it is a buffer.
  return readHeader(viewOf(answer as Buffer), 0);
}

test('regions and connections go on without a daemon, and with the next one of another version', async (context) => {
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
  const stranger = await home.client(next, 'good');
  await assert.rejects(read(stranger), { code: 'PERMISSION_DENIED' });
  await assert.rejects(home.client(next, 'bad'), { code: 'PERMISSION_DENIED' });
  const [found] = await next.list();
  assert.deepEqual([found?.owner, found?.sizeBytes], ['user:anna', megabyte]);
  await client.request(commands.FREE, handle);
  for (const each of [client, other, stranger]) each.close();
  await until('the next daemon knows', () => next.use.regions === 0);
});

test('while no daemon can be asked, who has used a key is known, and who has kept a ticket is not', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const ticket = memory.ticketFor('user:anna');
  const open = [await home.client(memory, ticket), await home.client(memory, 'good')];
  memory.stop();
  open.push(await home.client(memory, 'good'));
  await assert.rejects(home.client(memory, ticket), { code: 'TIMEOUT' });
  for (const each of open) each.close();
  // Alone, it would wait for half a minute whether somebody comes back.
  await home.daemon();
});

test('it goes on when somebody stops it, also for a daemon that starts meanwhile', async (context) => {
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

test('who is removed loses the connections that are open', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const stays = await home.client(memory);
  const goes = await home.client(memory, 'good');
  home.removed.add('key:good');
  const isCut = () =>
    goes.request(commands.PING).then(
      () => false,
      () => true,
    );
  await until('it is cut off', isCut);
  await stays.request(commands.ALLOC, undefined, region(megabyte, leases.connection));
  stays.close();
});

test('without regions and connections, it ends with its daemon', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  assert.equal((await running(home.home)).length, 1);
  memory.stop();
  await until('it has ended', async () => (await running(home.home)).length === 0);
  assert.equal((await home.daemon(ownVersion, 0)).port, 0);
  assert.equal((await running(home.home)).length, 0);
});

test('connections that stop in the middle of a frame hurt nobody, and give back what they had', async (context) => {
  const home = await testHome(context);
  const memory = await home.daemon();
  const cut = encodeFrame({ command: commands.WRITE, size: megabyte });
  const alloc = encodeFrame({ command: commands.ALLOC, version: 1, size: 1000 });
  const halves = await Promise.all(
    Array.from({ length: 500 }, async (_, index) => {
      const socket = await plain(memory.port);
      await ask(socket, alloc);
      socket.write(cut.subarray(0, 1 + (index % headerBytes)));
      return socket;
    }),
  );
  const client = await plain(memory.port);
  const ping = encodeFrame({ command: commands.PING, requestId: 5 });
  assert.equal((await ask(client, ping)).command, commands.PONG);
  await until('the daemon knows', () => memory.use.regions === 500);
  for (const socket of halves) socket.destroy();
  assert.equal((await ask(client, ping)).command, commands.PONG);
  await until('nothing is left of them', () => memory.use.regions === 0);
  const large = encodeFrame({ command: commands.ALLOC }, region(65 * megabyte, 0));
  assert.equal((await ask(client, large)).command, commands.ERROR);
  client.destroy();
});

test('what was acknowledged of a region that survives reboots is there after a kill in the middle', async (context) => {
  const home = await testHome(context);
  const client = await home.client(await home.daemon());
  const asked = region(4 * megabyte, leases.untilFreed, true);
  const { handle } = await client.request(commands.ALLOC, undefined, asked);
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
  test(`what a process had that was killed is told as lost: ${kind}`, async (context) => {
    const home = await testHome(context);
    const isForGpu = kind === 'gpu';
    if (isForGpu && (await buildCudaStandIn(home.home)) === null) return context.skip('needs gcc');
    const memory = await home.daemon(ownVersion, 64 * megabyte, isForGpu);
    await memory.ready();
    const client = await home.client(memory);
    const { handle } = await client.request(commands.ALLOC, undefined, region(megabyte));
    await until('the daemon knows', () => memory.use.regions === 1);
    const [name = ''] = await running(home.home);
    process.kill(Number(name.slice(`${kind}-`.length)), 'SIGKILL');
    await until('it has ended', () => memory.port === 0);
    // That of a GPU begins when somebody asks, the other one by itself.
    if (isForGpu) await memory.ready();
    await until('there is another one', () => memory.port > 0);
    const later = await home.client(memory);
    const lost = { code: 'NOT_FOUND', message: /what this node had is lost/ };
    await assert.rejects(later.request(commands.READ, handle, encodeRead(0, 1)), lost);
    await assert.rejects(later.request(commands.FREE, handle), lost);
    later.close();
    // The next daemon clears away what the killed one has left.
    await home.daemon(ownVersion, 64 * megabyte, isForGpu);
  });
}

test('memory of a GPU is as any other, is there only while somebody wants it, and lost with its card', async (context) => {
  const home = await testHome(context);
  const fails = await buildCudaStandIn(home.home);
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
  // What a batch has no room for is not asked of the card: that could take as long as somebody likes.
  await writeFile(fails, 'cuMemcpyDtoH_v2 719');
  const large = encodeFrame({ command: commands.READ, handle }, encodeRead(0, 4 * megabyte));
  const { payload } = await client.request(commands.BATCH, undefined, large);
  assert.match(String(payload), /at most 1 MiB/);
  await rm(fails);
  assert.equal(String(await done(commands.READ, encodeRead(8, 5))), 'hello');
  const tooMuch = client.request(commands.ALLOC, undefined, region(60 * megabyte));
  await assert.rejects(tooMuch, { code: 'RESOURCE_EXHAUSTED' });
  const lasting = client.request(commands.ALLOC, undefined, region(1, leases.untilFreed, true));
  await assert.rejects(lasting, { code: 'INVALID_ARGUMENT' });

  await writeFile(fails, 'cuMemcpyHtoD_v2 700');
  const lost = { message: /GPU .* was reset, or is gone/ };
  await assert.rejects(done(commands.WRITE, encodeWrite(0, data)), lost);
  await assert.rejects(done(commands.READ, encodeRead(0, 1)), lost);
  await done(commands.FREE);
  client.close();
  await until('it ends', () => memory.port === 0);
  await rm(fails);
  await memory.ready();
});
