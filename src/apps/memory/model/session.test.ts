/** Tests the memory session state machine with a fake transport. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { memoryLimits } from '../../../domain/memory/limits.ts';
import { copyOf } from '../../../lib/bytes.ts';
import {
  commands,
  decodeErrorPayload,
  decodeMemoryStats,
  decodeRegionInfo,
  decodeText,
  encodeAllocation,
  encodeFrame,
  encodeGrant,
  encodeRead,
  encodeWords,
  encodeWrite,
  frameMagic,
  type Handle,
  type Header,
  handleText,
  headerBytes,
  leases,
  memoryErrors,
  noHandle,
  readHeader,
  viewOf,
} from './frames.ts';
import { ResponseBuffer } from './outgoing.ts';
import { Regions } from './regions.ts';
import { MemorySession } from './session.ts';
import type { MemoryClusterClient } from './session-state.ts';

const { NOTFOUND, DENIED, OVERFLOW, INVALID, TIMEOUT } = memoryErrors;
const defaults = { size: 1024, lease: 0, seconds: 0, label: '' };

interface Reply {
  readonly head: Header;
  readonly payload: Uint8Array;
}

/** A fake client. `room` returns how many bytes its socket accepts per write. */
class Client {
  readonly session: MemorySession;
  readonly #received: Uint8Array[] = [];
  readonly #room: () => number;
  isEnded = false;
  isPaused = false;

  constructor(node: Node, name: string | null, isOpenToAll = true, room = () => Infinity) {
    this.#room = room;
    const wire = {
      write: (bytes: Uint8Array, length: number) => {
        const taken = Math.min(length, this.#room());
        this.#received.push(copyOf(bytes, 0, taken));
        return taken;
      },
      pause: () => void (this.isPaused = true),
      resume: () => void (this.isPaused = false),
      end: () => void (this.isEnded = true),
    };
    this.session = new MemorySession({ ...node, wire }, name, isOpenToAll);
  }

  /** The number of bytes received since the last call to `responses`. */
  get receivedBytes(): number {
    return Buffer.concat(this.#received).length;
  }

  /** Returns the responses received since the last call. */
  responses(): Reply[] {
    const bytes = Buffer.concat(this.#received.splice(0));
    const found: Reply[] = [];
    for (let at = 0; at < bytes.length;) {
      assert.equal(bytes.readUInt32BE(at), frameMagic);
      const head = readHeader(viewOf(bytes), at);
      const end = at + headerBytes + (head.version === 1 && head.size === 0 ? 0 : head.size);
      assert.ok(end <= bytes.length, 'the response is truncated');
      found.push({ head, payload: bytes.subarray(at + headerBytes, end) });
      at = end;
    }
    return found;
  }

  send(...frames: readonly Uint8Array[]): Reply[] {
    const joined = Buffer.concat(frames);
    // The chunk is part of a larger buffer, whose other bytes the session must not read.
    this.session.received(Buffer.concat([joined, joined]).subarray(0, joined.length), 0);
    return this.responses();
  }

  request(
    command: number,
    handle: Handle = noHandle,
    payload: Uint8Array = new Uint8Array(0),
  ): Reply {
    const [reply, ...more] = this.send(encodeFrame({ command, handle, requestId: 9 }, payload));
    assert.ok(reply && more.length === 0);
    assert.equal(reply.head.requestId, 9);
    return reply;
  }

  /** Sends a request and returns its error code, or 0 on success. */
  codeOf(...args: Parameters<Client['request']>): number {
    const { head, payload } = this.request(...args);
    if (head.command !== commands.ERROR) return 0;
    const errorPayload = decodeErrorPayload(payload);
    assert.ok(errorPayload && errorPayload.text !== '');
    return errorPayload.code;
  }

  allocate(wanted: Partial<typeof defaults> = {}): Handle {
    const payload = encodeAllocation({ ...defaults, ...wanted });
    const { head } = this.request(commands.ALLOC, noHandle, payload);
    assert.equal(head.command, commands.OK);
    return head.handle;
  }
}

type Node = { regions: Regions; responses: ResponseBuffer; clusterClient: MemoryClusterClient };
const responses = new ResponseBuffer();
const clusterClient: MemoryClusterClient = {
  identify: (key, done) => done(key === 'good' ? 'key:ci' : DENIED),
  route: (_, done) => done('10.0.0.1:9999'),
  canForward: false,
  forward: ({ handle }, payload, done) => done({ handle, payload }),
};

function newNode(): Node {
  let key = 0;
  const regions = new Regions({
    node: 7,
    newKey: () => (key += 1),
    isFree: () => true,
    isStorable: () => true,
  });
  regions.lentBytes = 1 << 30;
  return { regions, responses, clusterClient };
}

test('a region can be written, read, updated atomically, resized, listed and freed', () => {
  const client = new Client(newNode(), 'user:anna');
  const handle = client.allocate({ label: 'weights' });
  client.request(commands.WRITE, handle, encodeWrite(1000, Buffer.from('hello')));
  const read = client.request(commands.READ, handle, encodeRead(999, 7)).payload;
  assert.deepEqual([...read], [0, ...Buffer.from('hello'), 0]);
  const sum = client.request(commands.ADD, handle, encodeWords(8, -1n)).payload;
  assert.deepEqual(sum, Buffer.from(encodeWords(null, 2n ** 64n - 1n)));
  const swaps = [5n, 2n ** 64n - 1n].map((expected) =>
    viewOf(client.request(commands.CAS, handle, encodeWords(8, expected, 7n)).payload).getBigUint64(
      0,
    ),
  );
  assert.deepEqual(swaps, [2n ** 64n - 1n, 2n ** 64n - 1n]);
  assert.equal(client.request(commands.READ, handle, encodeRead(15, 1)).payload[0], 7);
  const larger = encodeAllocation({ ...defaults, size: 100_000, lease: 255 });
  assert.deepEqual(client.request(commands.REALLOC, handle, larger).head.handle, handle);
  const list = decodeRegionInfo(
    client.request(commands.LIST, noHandle, Buffer.alloc(4)).payload.subarray(4),
  );
  const info = {
    handle,
    size: 100_000,
    seconds: 0,
    lease: 0,
    rights: 7,
    label: 'weights',
    isPersistent: false,
    replicas: 1,
    replicasNow: 1,
  };
  assert.deepEqual(list, [info]);
  assert.deepEqual(decodeRegionInfo(client.request(commands.STAT, handle).payload), [info]);
  const all = decodeMemoryStats(client.request(commands.STAT).payload);
  assert.ok(all?.regions === 1 && all.ownBytes >= 100_000 && all.lentBytes === 1 << 30);
  assert.equal(client.codeOf(commands.FREE, handle), 0);
  assert.equal(client.codeOf(commands.FREE, handle), NOTFOUND);
});

test('invalid requests get the matching error code', () => {
  const node = newNode();
  const anna = new Client(node, 'user:anna');
  const ben = new Client(node, 'user:ben');
  const handle = anna.allocate();
  const hello = Buffer.from('hello');
  assert.equal(ben.codeOf(commands.READ, handle, encodeRead(0, 1)), DENIED);
  assert.equal(ben.codeOf(commands.STAT, handle), DENIED);
  assert.equal(ben.codeOf(commands.READ, { node: 7, key: 99 }, encodeRead(0, 1)), NOTFOUND);
  assert.equal(ben.codeOf(commands.READ, { node: 8, key: handle.key }, encodeRead(0, 1)), NOTFOUND);
  anna.request(commands.GRANT, handle, encodeGrant({ rights: 1, grantee: 'user:ben' }));
  assert.equal(ben.codeOf(commands.READ, handle, encodeRead(0, 1)), 0);
  assert.equal(ben.codeOf(commands.WRITE, handle, encodeWrite(0, hello)), DENIED);
  assert.equal(ben.codeOf(commands.FREE, handle), DENIED);
  const past: readonly [number, Uint8Array][] = [
    [commands.READ, encodeRead(1024, 1)],
    [commands.READ, encodeRead(2 ** 63, 1)],
    [commands.WRITE, encodeWrite(1020, hello)],
    [commands.CAS, encodeWords(1017, 0n, 1n)],
    [commands.ADD, encodeWords(2 ** 64 - 2 ** 40, 1n)],
  ];
  for (const [command, payload] of past)
    assert.equal(anna.codeOf(command, handle, payload), OVERFLOW);
  for (const command of [0x03, 0x3f, commands.OK, commands.READ, commands.CAS, commands.GRANT])
    assert.equal(anna.codeOf(command, handle), INVALID);
  assert.equal(anna.codeOf(commands.ALLOC, noHandle, Buffer.alloc(15)), INVALID);
});

test('an invalid allocation gets a specific error text', () => {
  const anna = new Client(newNode(), 'user:anna');
  for (const [wanted, pattern] of [
    [{ size: 0 }, /at least 1 byte/],
    [{ size: memoryLimits.memoryRegionBytesMax + 1 }, /limit is 4 GiB/],
    [{ lease: leases.time }, /at least 1 second/],
    [{ isPersistent: true }, /needs a timed or until-freed lease/],
    [{ replicas: 2 }, /needs a timed or until-freed lease/],
    [{ lease: 3 }, /the lease must be 0/],
  ] as const) {
    const payload = encodeAllocation({ ...defaults, ...wanted });
    assert.match(
      decodeErrorPayload(anna.request(commands.ALLOC, noHandle, payload).payload)?.text ?? '',
      pattern,
    );
  }
});

test('a ticket-scoped session can access only its region and its own allocations', () => {
  const node = newNode();
  const owner = new Client(node, 'key:ci');
  const wanted = owner.allocate({ lease: 2 });
  const other = owner.allocate({ lease: 2 });
  const identify: MemoryClusterClient['identify'] = (_, done) =>
    done(`key:ci\n${handleText(wanted)}`);
  const helper = new Client(
    { ...node, clusterClient: { ...clusterClient, identify } },
    null,
    false,
  );
  assert.equal(decodeText(helper.request(commands.AUTH).payload), 'key:ci');
  const codes = [wanted, other, helper.allocate({ lease: 2 })].map((handle) =>
    helper.codeOf(commands.READ, handle, encodeRead(0, 8)),
  );
  assert.deepEqual(codes, [0, DENIED, 0]);
  assert.equal(helper.codeOf(commands.LIST, noHandle, new Uint8Array(4)), DENIED);
  assert.equal(helper.codeOf(commands.FREE, wanted), DENIED);
  assert.equal(helper.codeOf(commands.WRITE, other, encodeWrite(0, new Uint8Array(1e5))), DENIED);
  // Repeated ALLOC and FREE cannot grow the session's scope without bound.
  const allocation = encodeAllocation(defaults);
  for (let count = 1; count < memoryLimits.memoryFilesPerTaskMax; count++)
    helper.request(commands.FREE, helper.allocate());
  assert.equal(helper.codeOf(commands.ALLOC, noHandle, allocation), memoryErrors.QUOTA);
});

test('a network client must authenticate with AUTH before it can allocate', () => {
  const outsider = new Client(newNode(), null, false);
  assert.equal(outsider.codeOf(commands.ALLOC, noHandle, encodeAllocation(defaults)), DENIED);
  assert.equal(outsider.codeOf(commands.AUTH, noHandle, Buffer.from('bad')), DENIED);
  assert.equal(
    decodeText(outsider.request(commands.AUTH, noHandle, Buffer.from('good')).payload),
    'key:ci',
  );
  outsider.allocate({ lease: 2 });
  assert.equal(
    decodeText(outsider.request(commands.ROUTE_REQUEST, { node: 1, key: 1 }).payload),
    '10.0.0.1:9999',
  );
});

test('a request that waits for the cluster blocks later requests', () => {
  let done: (name: string | number) => void = () => {};
  const slow = { ...clusterClient, identify: (_: string, then: typeof done) => void (done = then) };
  const client = new Client({ ...newNode(), clusterClient: slow }, null, false);
  const auth = encodeFrame({ command: commands.AUTH, requestId: 1 }, Buffer.from('good'));
  const ping = encodeFrame({ command: commands.PING, requestId: 2 });
  assert.deepEqual(client.send(auth, ping), []);
  assert.ok(client.isPaused);
  done(TIMEOUT);
  assert.deepEqual(
    client.responses().map(({ head }) => [head.requestId, head.command]),
    [
      [1, commands.ERROR],
      [2, commands.PONG],
    ],
  );
  assert.ok(!client.isPaused);
});

test('requests of up to 1 MiB for a remote region are forwarded if the client has an API key', () => {
  const elsewhere: Handle = { node: 8, key: 5 };
  const megabyte = 1 << 20;
  const client = new Client(
    { ...newNode(), clusterClient: { ...clusterClient, canForward: true } },
    'key:ci',
    false,
  );
  const write = (size: number) => encodeWrite(0, new Uint8Array(size));
  const { head, payload } = client.request(commands.WRITE, elsewhere, write(megabyte));
  assert.deepEqual([head.command, payload.length], [commands.OK, 8 + megabyte]);
  assert.equal(client.codeOf(commands.WRITE, elsewhere, write(megabyte + 1)), INVALID);
  assert.equal(
    client.request(commands.READ, elsewhere, encodeRead(0, megabyte)).head.command,
    commands.OK,
  );
  assert.equal(client.codeOf(commands.READ, elsewhere, encodeRead(0, megabyte + 1)), INVALID);
  const outsider = new Client(newNode(), 'key:ci', false);
  assert.equal(outsider.codeOf(commands.WRITE, elsewhere, write(1)), NOTFOUND);
});

test('Ether clients work with and without their stray bytes', () => {
  for (const stray of [true, false]) {
    const client = new Client(newNode(), null);
    const first = (command: number, head: Partial<Header>, payload = new Uint8Array(0)) => {
      const frame = encodeFrame({ command, version: 1, size: payload.length, ...head }, payload);
      const rest = stray && payload.length === 0 ? new Uint8Array(head.size ?? 0).fill(0x21) : '';
      const [reply, ...more] = client.send(frame, Buffer.from(rest));
      assert.ok(reply && more.length === 0);
      assert.deepEqual([reply.head.version, reply.head.requestId], [1, 0]);
      return reply;
    };
    assert.equal(first(commands.PING, {}).head.command, commands.PONG);
    const { handle } = first(commands.ALLOC, { size: 100_000 }).head;
    const data = Buffer.alloc(90_000, 5);
    assert.equal(first(commands.WRITE, { handle }, data).head.command, commands.OK);
    const { payload } = first(commands.READ, { handle, size: 200_000 });
    assert.deepEqual(payload, Buffer.concat([data, Buffer.alloc(10_000)]));
    assert.equal(first(commands.FREE, { handle }).head.command, commands.OK);
    const { head } = first(commands.READ, { handle, size: 3 });
    assert.deepEqual([head.command, head.size], [commands.ERROR, 0]);
    assert.equal(first(commands.PING, {}).head.command, commands.PONG);
  }
});

test('an invalid header gets an error and closes the connection', () => {
  const ping = encodeFrame({ command: commands.PING });
  const wrong: readonly Uint8Array[] = [
    Buffer.from('GET / HTTP/1.1\r\nHost: node:9999\r\n\r\n'),
    encodeFrame({ command: commands.PING, version: 3 }),
    encodeFrame({ command: commands.PING, flags: 1 }),
    encodeFrame({ command: commands.PING, size: 2 ** 32 - 1 }),
    encodeFrame({ command: commands.WRITE, size: (16 << 20) + 1 }),
    encodeFrame({ command: commands.ALLOC, version: 1, requestId: 1 }),
  ];
  for (const frame of wrong) {
    const client = new Client(newNode(), 'user:anna');
    const [pong, error, ...more] = client.send(ping, frame, ping);
    assert.equal(pong?.head.command, commands.PONG);
    assert.equal(decodeErrorPayload(error?.payload ?? Buffer.alloc(0))?.code, INVALID);
    assert.ok(client.isEnded && more.length === 0);
  }
});

test('a batch gets one frame with a separate response for each request', () => {
  const client = new Client(newNode(), 'user:anna');
  const handle = client.allocate({ size: 1 << 20 });
  const frames = [
    encodeFrame(
      { command: commands.WRITE, handle, requestId: 1 },
      encodeWrite(0, Buffer.from('a')),
    ),
    encodeFrame({ command: commands.READ, handle, requestId: 2 }, encodeRead(0, 1)),
    encodeFrame({ command: commands.READ, handle, requestId: 3 }, encodeRead(0, 1_000_000)),
    encodeFrame({ command: commands.READ, handle, requestId: 4 }, encodeRead(0, 100_000)),
    encodeFrame({ command: commands.FREE, handle, requestId: 5 }),
  ];
  const { payload } = client.request(commands.BATCH, noHandle, Buffer.concat(frames));
  const sizes: number[] = [];
  for (let at = 0; at < payload.length;) {
    const { command, size } = readHeader(viewOf(payload), at);
    sizes.push(command === commands.ERROR ? -1 : size);
    at += headerBytes + size;
  }
  assert.deepEqual(sizes, [0, 1, 1_000_000, -1, 0]);
  const nested = encodeFrame({ command: commands.BATCH });
  assert.equal(client.codeOf(commands.BATCH, noHandle, nested), INVALID);
  assert.equal(client.codeOf(commands.BATCH, noHandle, nested.subarray(1)), INVALID);
});

test('responses do not depend on how input and output are split', async () => {
  const data = Buffer.from(Array.from({ length: 200_000 }, (_, index) => index % 251));
  const first = { node: 7, key: 1 };
  const requests = Buffer.concat([
    encodeFrame({ command: commands.ALLOC }, encodeAllocation({ ...defaults, size: 200_000 })),
    encodeFrame({ command: commands.WRITE, handle: first }, encodeWrite(0, data)),
    encodeFrame({ command: commands.ALLOC, version: 1, size: 8 }),
    Buffer.from('stray by'),
    encodeFrame({ command: commands.READ, handle: first }, encodeRead(0, 200_000)),
    encodeFrame({ command: commands.WRITE, handle: first }, encodeWrite(1, data)),
    encodeFrame({ command: commands.READ, handle: first }, encodeRead(5, 60_000)),
    encodeFrame({ command: commands.PING }),
  ]);
  const whole = new Client(newNode(), 'user:anna').send(requests);
  assert.deepEqual(
    whole.map(({ payload }) => payload.length > 59_999),
    [false, false, false, true, false, true, false],
  );
  assert.ok(data.equals(whole[3]?.payload ?? data.subarray(1)));
  const cuts = fc.array(fc.oneof(fc.nat(30), fc.nat(70_000)), { minLength: 1, maxLength: 20 });
  await fc.assert(
    fc.property(cuts, cuts, (inputSizes, outputSizes) => {
      let turn = 0;
      const room = () => outputSizes[turn++ % outputSizes.length] ?? 0;
      const client = new Client(newNode(), 'user:anna', true, room);
      for (let at = 0, piece = 0; at < requests.length; piece++) {
        const wanted =
          1 + (inputSizes[piece % inputSizes.length] ?? 0) + (piece > 100 ? 50_000 : 0);
        const length = Math.min(wanted, requests.length - at);
        client.session.received(requests.subarray(at, at + length), 0);
        for (let tries = 0; client.isPaused && tries < 200_000; tries++) {
          if (tries > 1000) turn = outputSizes.push(100_000) - 1;
          client.session.drained(0);
        }
        at += length;
      }
      assert.ok(!client.session.isBusy && client.session.bufferedBytes === 0);
      assert.deepEqual(client.responses(), whole);
    }),
    { numRuns: 50 },
  );
});

test('changes to a persistent region are acknowledged once stored, and fail if storing fails', () => {
  const node = newNode();
  const client = new Client(node, 'user:anna');
  const wanted = { ...defaults, lease: 2, isPersistent: true };
  /** Completes the pending disk write with this code and returns the responses. */
  const disk = (code: number) => {
    node.regions.persistent.nextToStore(99, 0)?.settled(code);
    return client
      .responses()
      .map(({ head: { command }, payload }) =>
        command === commands.ERROR ? decodeErrorPayload(payload)?.code : command,
      );
  };
  const submit = (command: number, handle = noHandle, payload?: Uint8Array) =>
    client.send(encodeFrame({ command, handle, requestId: 9 }, payload));
  assert.deepEqual(submit(commands.ALLOC, noHandle, encodeAllocation(wanted)), []);
  assert.ok(client.isPaused);
  node.regions.persistent.nextToStore(99, 0)?.settled(0);
  const [allocated] = client.responses();
  assert.ok(allocated && !client.isPaused);
  const { handle } = allocated.head;
  const hello = encodeWrite(3, Buffer.from('hello'));
  const write = encodeFrame({ command: commands.WRITE, handle }, hello);
  assert.deepEqual([submit(commands.WRITE, handle, hello), disk(0)], [[], [commands.OK]]);
  const large = encodeAllocation({ ...defaults, size: 100_000, lease: 255 });
  assert.deepEqual([submit(commands.REALLOC, handle, large), disk(0)], [[], [commands.OK]]);
  const many = encodeWrite(0, new Uint8Array(99_000));
  assert.deepEqual([submit(commands.WRITE, handle, many), disk(0)], [[], [commands.OK]]);
  assert.deepEqual([submit(commands.BATCH, noHandle, write), disk(0)], [[], [commands.OK]]);
  assert.deepEqual([submit(commands.BATCH, noHandle, write), disk(-1)], [[], [-1]]);
  // Requests that arrive together share one disk write.
  const read = encodeFrame({ command: commands.READ, handle }, encodeRead(3, 5));
  const three = Array.from({ length: 3 }, () => commands.OK);
  assert.deepEqual([client.send(write, read, write), disk(0)], [[], three]);
  assert.deepEqual([client.send(write, read, write), disk(-1)], [[], [-1, -1, -1]]);
  const none = encodeAllocation({ ...wanted, lease: 0 });
  assert.equal(client.codeOf(commands.ALLOC, noHandle, none), INVALID);
  // The failed writes are still queued, so a read waits for them.
  assert.deepEqual([client.send(read), disk(0)], [[], [commands.OK]]);
  assert.equal(client.codeOf(commands.READ, handle, encodeRead(3, 5)), 0);
  assert.deepEqual([submit(commands.FREE, handle), disk(0)], [[], [commands.OK]]);
  const other = encodeFrame({ command: commands.ALLOC }, encodeAllocation(wanted));
  assert.deepEqual([client.send(other), disk(-1)], [[], [-1]]);
  assert.equal(node.regions.count, 0);
});

test('a read of a persistent region waits until the data that it returns is on disk', () => {
  const node = newNode();
  const writer = new Client(node, 'user:anna');
  const reader = new Client(node, 'user:anna');
  const startDiskWrite = () => node.regions.persistent.nextToStore(999, 0);
  const allocation = encodeAllocation({ ...defaults, size: 300_000, lease: 2, isPersistent: true });
  const [changed = noHandle, other = noHandle] = [0, 1].map(() => {
    writer.send(encodeFrame({ command: commands.ALLOC }, allocation));
    startDiskWrite()?.settled(0);
    return writer.responses()[0]?.head.handle;
  });
  const read = (handle: Handle, length: number) =>
    encodeFrame({ command: commands.READ, handle }, encodeRead(0, length));
  const write = encodeFrame(
    { command: commands.WRITE, handle: changed },
    encodeWrite(0, new Uint8Array(200_000).fill(7)),
  );
  // A small read is buffered, and a large one is streamed.
  for (const length of [1, 100_000]) {
    // The second half of the write has not arrived yet.
    writer.send(write.subarray(0, 150_000));
    const batch = startDiskWrite();
    assert.equal(reader.send(read(other, length)).length, 1, 'other regions are not delayed');
    reader.session.received(read(changed, length), 0);
    assert.ok(reader.receivedBytes <= headerBytes, 'no data is sent before it is on disk');
    batch?.settled(0);
    assert.deepEqual(
      reader.responses().map(({ payload }) => payload.at(-1)),
      [7],
    );
    assert.deepEqual(writer.send(write.subarray(150_000)), []);
    startDiskWrite()?.settled(0);
    assert.equal(writer.responses().length, 1);
  }
});

test('a request waits while its region is loaded from disk', () => {
  const node = newNode();
  const info = { owner: 'user:anna', lease: 2, seconds: 0, label: '', grants: [] };
  for (const key of [5, 6]) node.regions.restore({ ...info, key, size: 100 }, 0);
  const client = new Client(node, 'user:anna');
  const read = (key: number) =>
    client.send(
      encodeFrame({ command: commands.READ, handle: { node: 7, key } }, encodeRead(0, 2)),
    );
  assert.deepEqual(read(5), []);
  node.regions.fill(5, 0, Buffer.from('hello'));
  node.regions.activate(5);
  assert.equal(decodeText(client.responses()[0]?.payload ?? Buffer.of()), 'he');
  assert.deepEqual(read(6), []);
  node.regions.fill(6, 0, null);
  const [refused] = client.responses().map(({ payload }) => decodeErrorPayload(payload));
  assert.equal(refused?.code, memoryErrors.CORRUPT);
});

test('resizing, wiping and listing do not block other clients', () => {
  const node = newNode();
  const { memory } = node.regions;
  node.regions.lentBytes = 100 << 20;
  const [anna, ben, other] = ['anna', 'ben', 'anna'].map(
    (name) => new Client(node, `user:${name}`),
  );
  assert.ok(anna && ben && other);
  const sized = (size: number) => encodeAllocation({ ...defaults, size, lease: leases.untilFreed });
  const handle = anna.allocate({ size: 30 << 20, lease: leases.untilFreed });
  anna.request(commands.WRITE, handle, encodeWrite(25 << 20, Buffer.from('hello')));
  const resize = encodeFrame({ command: commands.REALLOC, handle }, sized(40 << 20));
  // The request may arrive in several chunks.
  assert.deepEqual(anna.send(resize.subarray(0, 30)), []);
  assert.deepEqual(anna.send(resize.subarray(30)), []);
  const write = encodeFrame({ command: commands.WRITE, handle }, encodeWrite(0, Buffer.from('x')));
  assert.deepEqual(other.send(write), []);
  assert.equal(ben.codeOf(commands.PING), 0);
  let steps = 1;
  while (memory.work()) steps += 1;
  assert.ok(steps >= 30);
  assert.equal(anna.responses()[0]?.head.command, commands.OK);
  assert.equal(other.responses()[0]?.head.command, commands.OK);
  const read = (at: number) =>
    String(anna.request(commands.READ, handle, encodeRead(at, 5)).payload);
  assert.deepEqual([read(25 << 20), read(0)], ['hello', 'x\0\0\0\0']);
  assert.equal(node.regions.sizeOf(node.regions.slotOf(handle)), 40 << 20);
  const again = encodeFrame({ command: commands.REALLOC, handle }, sized(41 << 20));
  assert.match(
    String(anna.request(commands.BATCH, noHandle, again).payload),
    /cannot be resized in a BATCH/,
  );
  // Freed memory is wiped before it is reused.
  anna.request(commands.FREE, handle);
  assert.deepEqual(ben.send(encodeFrame({ command: commands.ALLOC }, sized(80 << 20))), []);
  assert.equal(anna.codeOf(commands.PING), 0);
  while (memory.work());
  assert.equal(ben.responses()[0]?.head.command, commands.OK);
  // Listing many regions is also deferred.
  for (let count = 0; count < 5000; count++) anna.allocate();
  const list = encodeFrame({ command: commands.LIST }, new Uint8Array(4));
  assert.deepEqual([...anna.send(list, list), ...other.send(list)], []);
  const responseCount = () => anna.responses().length + other.responses().length;
  memory.work();
  assert.equal(responseCount(), 1);
  while (memory.work());
  assert.equal(responseCount(), 2);
});

test('an arbitrary request gets exactly one response and does not affect others', async () => {
  const node = newNode();
  const anna = new Client(node, 'user:anna');
  const ben = new Client(node, null);
  const hers = anna.allocate();
  const his = ben.allocate();
  const hello = Buffer.from('hello');
  anna.request(commands.WRITE, hers, encodeWrite(0, hello));
  const known = Object.values(commands);
  const handles = fc.constantFrom(noHandle, hers, his, { node: 7, key: 2 ** 48 - 1 });
  const words = fc.array(fc.constantFrom(0, 1, 7, 255), { maxLength: 48 });
  await fc.assert(
    fc.property(fc.constantFrom(...known, 0, 3, 64, 254), handles, words, (command, to, bytes) => {
      const frame = encodeFrame({ command, handle: to, requestId: 5 }, Uint8Array.from(bytes));
      const replies = ben.send(frame, encodeFrame({ command: commands.PING, requestId: 6 }));
      assert.deepEqual(
        replies.map(({ head }) => head.requestId),
        [5, 6],
      );
      const [{ head, payload } = assert.fail()] = replies;
      if (head.command !== commands.ERROR) return;
      const errorPayload = decodeErrorPayload(payload);
      assert.ok(errorPayload && errorPayload.code < 0 && errorPayload.text !== '');
    }),
    { numRuns: 5000 },
  );
  assert.deepEqual(anna.request(commands.READ, hers, encodeRead(0, 5)).payload, hello);
});

test('input that arrives while a session is blocked is kept in order, in linear time', () => {
  let room = 0;
  const client = new Client(newNode(), null, true, () => room);
  const requestIds = Array.from({ length: 300 }, (_, index) => index);
  const pings = Buffer.concat(
    requestIds.map((requestId) =>
      encodeFrame({ command: commands.PING, requestId }, Buffer.alloc(0)),
    ),
  );
  // The chunks split frames, and share one buffer.
  const shared = Buffer.alloc(100);
  for (let at = 0; at < pings.length; at += shared.length)
    client.session.received(shared.subarray(0, pings.copy(shared, 0, at)), 0);
  assert.ok(client.isPaused && client.session.bufferedBytes > pings.length / 2);
  room = Infinity;
  client.session.drained(0);
  assert.deepEqual(
    client.responses().map(({ head }) => head.requestId),
    requestIds,
  );
  assert.equal(client.session.bufferedBytes, 0);

  // When a client resets a paused socket, the runtime delivers its whole receive buffer of up to 32 MiB.
  room = 0;
  const started = process.cpuUsage();
  for (let sent = 0; sent < 32 << 20; sent += pings.length) client.session.received(pings, 0);
  const { user, system } = process.cpuUsage(started);
  assert.ok(user + system < 3_000_000, `buffering took ${user + system} µs of CPU time`);
});
