import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { copyOf } from '../../lib/bytes.ts';
import { limits } from '../../lib/limits.ts';
import {
  commands,
  decodeFacts,
  decodeMemoryFacts,
  decodeRefusal,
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
import { Answers } from './outgoing.ts';
import { Regions } from './regions.ts';
import { MemorySession } from './session.ts';
import type { MemoryGuide } from './session-state.ts';

const { NOTFOUND, DENIED, OVERFLOW, INVALID, TIMEOUT } = memoryErrors;
const usual = { size: 1024, lease: 0, seconds: 0, label: '' };

interface Answer {
  readonly head: Header;
  readonly payload: Uint8Array;
}

/** A client that takes what comes as it likes. */
class Client {
  readonly conversation: MemorySession;
  readonly #said: Uint8Array[] = [];
  readonly #room: () => number;
  isEnded = false;
  isPaused = false;

  constructor(node: Node, name: string | null, isOpenToAll = true, room = () => Infinity) {
    this.#room = room;
    const wire = {
      write: (bytes: Uint8Array, length: number) => {
        const taken = Math.min(length, this.#room());
        this.#said.push(copyOf(bytes, 0, taken));
        return taken;
      },
      pause: () => void (this.isPaused = true),
      resume: () => void (this.isPaused = false),
      end: () => void (this.isEnded = true),
    };
    this.conversation = new MemorySession({ ...node, wire }, name, isOpenToAll);
  }

  /** All that came since it was asked last. */
  answers(): Answer[] {
    const bytes = Buffer.concat(this.#said.splice(0));
    const found: Answer[] = [];
    for (let at = 0; at < bytes.length; ) {
      assert.equal(bytes.readUInt32BE(at), frameMagic);
      const head = readHeader(viewOf(bytes), at);
      const end = at + headerBytes + (head.version === 1 && head.size === 0 ? 0 : head.size);
      assert.ok(end <= bytes.length, 'an answer is whole');
      found.push({ head, payload: bytes.subarray(at + headerBytes, end) });
      at = end;
    }
    return found;
  }

  send(...frames: readonly Uint8Array[]): Answer[] {
    const came = Buffer.concat(frames);
    // The chunk is part of a larger buffer, whose other bytes the session must not read.
    this.conversation.received(Buffer.concat([came, came]).subarray(0, came.length), 0);
    return this.answers();
  }

  ask(command: number, handle: Handle = noHandle, payload: Uint8Array = new Uint8Array(0)): Answer {
    const [answer, ...more] = this.send(encodeFrame({ command, handle, requestId: 9 }, payload));
    assert.ok(answer && more.length === 0);
    assert.equal(answer.head.requestId, 9);
    return answer;
  }

  /** The code of an error; 0: there was none. */
  codeOf(...asked: Parameters<Client['ask']>): number {
    const { head, payload } = this.ask(...asked);
    if (head.command !== commands.ERROR) return 0;
    const refusal = decodeRefusal(payload);
    assert.ok(refusal && refusal.text !== '');
    return refusal.code;
  }

  allocate(wanted: Partial<typeof usual> = {}): Handle {
    const payload = encodeAllocation({ ...usual, ...wanted });
    const { head } = this.ask(commands.ALLOC, noHandle, payload);
    assert.equal(head.command, commands.OK);
    return head.handle;
  }
}

type Node = { regions: Regions; answers: Answers; guide: MemoryGuide };
const answers = new Answers();
const guide: MemoryGuide = {
  identify: (key, done) => done(key === 'good' ? 'key:ci' : DENIED),
  route: (_, done) => done('10.0.0.1:9999'),
  canAsk: false,
  askOthers: ({ handle }, payload, done) => done({ handle, payload }),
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
  return { regions, answers, guide };
}

test('what is written is read, changed and counted', () => {
  const client = new Client(newNode(), 'user:anna');
  const handle = client.allocate({ label: 'weights' });
  client.ask(commands.WRITE, handle, encodeWrite(1000, Buffer.from('hello')));
  const read = client.ask(commands.READ, handle, encodeRead(999, 7)).payload;
  assert.deepEqual([...read], [0, ...Buffer.from('hello'), 0]);
  const sum = client.ask(commands.ADD, handle, encodeWords(8, -1n)).payload;
  assert.deepEqual(sum, Buffer.from(encodeWords(null, 2n ** 64n - 1n)));
  const swaps = [5n, 2n ** 64n - 1n].map((expected) =>
    viewOf(client.ask(commands.CAS, handle, encodeWords(8, expected, 7n)).payload).getBigUint64(0),
  );
  assert.deepEqual(swaps, [2n ** 64n - 1n, 2n ** 64n - 1n]);
  assert.equal(client.ask(commands.READ, handle, encodeRead(15, 1)).payload[0], 7);
  const larger = encodeAllocation({ ...usual, size: 100_000, lease: 255 });
  assert.deepEqual(client.ask(commands.REALLOC, handle, larger).head.handle, handle);
  const list = decodeFacts(
    client.ask(commands.LIST, noHandle, Buffer.alloc(4)).payload.subarray(4),
  );
  const facts = {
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
  assert.deepEqual(list, [facts]);
  assert.deepEqual(decodeFacts(client.ask(commands.STAT, handle).payload), [facts]);
  const all = decodeMemoryFacts(client.ask(commands.STAT).payload);
  assert.ok(all?.regions === 1 && all.ownBytes >= 100_000 && all.lentBytes === 1 << 30);
  assert.equal(client.codeOf(commands.FREE, handle), 0);
  assert.equal(client.codeOf(commands.FREE, handle), NOTFOUND);
});

test('mistakes are named, and hurt nobody', () => {
  const node = newNode();
  const anna = new Client(node, 'user:anna');
  const ben = new Client(node, 'user:ben');
  const handle = anna.allocate();
  const hello = Buffer.from('hello');
  assert.equal(ben.codeOf(commands.READ, handle, encodeRead(0, 1)), DENIED);
  assert.equal(ben.codeOf(commands.STAT, handle), DENIED);
  assert.equal(ben.codeOf(commands.READ, { node: 7, key: 99 }, encodeRead(0, 1)), NOTFOUND);
  assert.equal(ben.codeOf(commands.READ, { node: 8, key: handle.key }, encodeRead(0, 1)), NOTFOUND);
  anna.ask(commands.GRANT, handle, encodeGrant({ rights: 1, whom: 'user:ben' }));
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

test('why a region cannot be as it is wanted is said in words', () => {
  const anna = new Client(newNode(), 'user:anna');
  for (const [wanted, why] of [
    [{ size: 0 }, /a byte or more/],
    [{ size: limits.memoryRegionBytesMax + 1 }, /at most 4 GiB/],
    [{ lease: leases.time }, /a second or more/],
    [{ isPersistent: true }, /needs a lease/],
    [{ replicas: 2 }, /needs a lease/],
    [{ lease: 3 }, /a lease is 0/],
  ] as const) {
    const payload = encodeAllocation({ ...usual, ...wanted });
    assert.match(
      decodeRefusal(anna.ask(commands.ALLOC, noHandle, payload).payload)?.text ?? '',
      why,
    );
  }
});

test('who comes for one region has nothing else of its owner, but what it allocates', () => {
  const node = newNode();
  const owner = new Client(node, 'key:ci');
  const wanted = owner.allocate({ lease: 2 });
  const other = owner.allocate({ lease: 2 });
  const identify: MemoryGuide['identify'] = (_, done) => done(`key:ci\n${handleText(wanted)}`);
  const helper = new Client({ ...node, guide: { ...guide, identify } }, null, false);
  assert.equal(decodeText(helper.ask(commands.AUTH).payload), 'key:ci');
  const codes = [wanted, other, helper.allocate({ lease: 2 })].map((handle) =>
    helper.codeOf(commands.READ, handle, encodeRead(0, 8)),
  );
  assert.deepEqual(codes, [0, DENIED, 0]);
  assert.equal(helper.codeOf(commands.LIST, noHandle, new Uint8Array(4)), DENIED);
  assert.equal(helper.codeOf(commands.FREE, wanted), DENIED);
  assert.equal(helper.codeOf(commands.WRITE, other, encodeWrite(0, new Uint8Array(1e5))), DENIED);
  // Nor does it fill this node with what it allocates and frees.
  const wants = encodeAllocation(usual);
  for (let count = 1; count < limits.memoryFilesPerTaskMax; count++)
    helper.ask(commands.FREE, helper.allocate());
  assert.equal(helper.codeOf(commands.ALLOC, noHandle, wants), memoryErrors.QUOTA);
});

test('who says nothing has nothing on the network, and AUTH says who it is', () => {
  const stranger = new Client(newNode(), null, false);
  assert.equal(stranger.codeOf(commands.ALLOC, noHandle, encodeAllocation(usual)), DENIED);
  assert.equal(stranger.codeOf(commands.AUTH, noHandle, Buffer.from('bad')), DENIED);
  assert.equal(
    decodeText(stranger.ask(commands.AUTH, noHandle, Buffer.from('good')).payload),
    'key:ci',
  );
  stranger.allocate({ lease: 2 });
  assert.equal(
    decodeText(stranger.ask(commands.ROUTE_REQUEST, { node: 1, key: 1 }).payload),
    '10.0.0.1:9999',
  );
});

test('a request that waits for others holds up those after it', () => {
  let done: (name: string | number) => void = () => {};
  const slow = { ...guide, identify: (_: string, then: typeof done) => void (done = then) };
  const client = new Client({ ...newNode(), guide: slow }, null, false);
  const auth = encodeFrame({ command: commands.AUTH, requestId: 1 }, Buffer.from('good'));
  const ping = encodeFrame({ command: commands.PING, requestId: 2 });
  assert.deepEqual(client.send(auth, ping), []);
  assert.ok(client.isPaused);
  done(TIMEOUT);
  assert.deepEqual(
    client.answers().map(({ head }) => [head.requestId, head.command]),
    [
      [1, commands.ERROR],
      [2, commands.PONG],
    ],
  );
  assert.ok(!client.isPaused);
});

test('others are asked for a region that is elsewhere, 1 MiB at a time, in the name of who has a key', () => {
  const elsewhere: Handle = { node: 8, key: 5 };
  const megabyte = 1 << 20;
  const client = new Client({ ...newNode(), guide: { ...guide, canAsk: true } }, 'key:ci', false);
  const write = (size: number) => encodeWrite(0, new Uint8Array(size));
  const { head, payload } = client.ask(commands.WRITE, elsewhere, write(megabyte));
  assert.deepEqual([head.command, payload.length], [commands.OK, 8 + megabyte]);
  assert.equal(client.codeOf(commands.WRITE, elsewhere, write(megabyte + 1)), INVALID);
  assert.equal(
    client.ask(commands.READ, elsewhere, encodeRead(0, megabyte)).head.command,
    commands.OK,
  );
  assert.equal(client.codeOf(commands.READ, elsewhere, encodeRead(0, megabyte + 1)), INVALID);
  const stranger = new Client(newNode(), 'key:ci', false);
  assert.equal(stranger.codeOf(commands.WRITE, elsewhere, write(1)), NOTFOUND);
});

test('programs of Ether are understood, with the stray bytes that they send and without', () => {
  for (const stray of [true, false]) {
    const client = new Client(newNode(), null);
    const first = (command: number, head: Partial<Header>, payload = new Uint8Array(0)) => {
      const frame = encodeFrame({ command, version: 1, size: payload.length, ...head }, payload);
      const rest = stray && payload.length === 0 ? new Uint8Array(head.size ?? 0).fill(0x21) : '';
      const [answer, ...more] = client.send(frame, Buffer.from(rest));
      assert.ok(answer && more.length === 0);
      assert.deepEqual([answer.head.version, answer.head.requestId], [1, 0]);
      return answer;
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

test('after a header that makes no sense the connection is closed, with the reason', () => {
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
    assert.equal(decodeRefusal(error?.payload ?? Buffer.alloc(0))?.code, INVALID);
    assert.ok(client.isEnded && more.length === 0);
  }
});

test('a batch is answered in one frame, each request by itself', () => {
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
  const { payload } = client.ask(commands.BATCH, noHandle, Buffer.concat(frames));
  const sizes: number[] = [];
  for (let at = 0; at < payload.length; ) {
    const { command, size } = readHeader(viewOf(payload), at);
    sizes.push(command === commands.ERROR ? -1 : size);
    at += headerBytes + size;
  }
  assert.deepEqual(sizes, [0, 1, 1_000_000, -1, 0]);
  const nested = encodeFrame({ command: commands.BATCH });
  assert.equal(client.codeOf(commands.BATCH, noHandle, nested), INVALID);
  assert.equal(client.codeOf(commands.BATCH, noHandle, nested.subarray(1)), INVALID);
});

test('however bytes come and go, the answers are the same', () => {
  const data = Buffer.from(Array.from({ length: 200_000 }, (_, index) => index % 251));
  const first = { node: 7, key: 1 };
  const requests = Buffer.concat([
    encodeFrame({ command: commands.ALLOC }, encodeAllocation({ ...usual, size: 200_000 })),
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
  fc.assert(
    fc.property(cuts, cuts, (comes, goes) => {
      let turn = 0;
      const room = () => goes[turn++ % goes.length] ?? 0;
      const client = new Client(newNode(), 'user:anna', true, room);
      for (let [at, piece] = [0, 0]; at < requests.length; piece++) {
        const wanted = 1 + (comes[piece % comes.length] ?? 0) + (piece > 100 ? 50_000 : 0);
        const length = Math.min(wanted, requests.length - at);
        client.conversation.received(requests.subarray(at, at + length), 0);
        for (let tries = 0; client.isPaused && tries < 200_000; tries++) {
          if (tries > 1000) turn = goes.push(100_000) - 1;
          client.conversation.drained(0);
        }
        at += length;
      }
      assert.ok(!client.conversation.isBusy && client.conversation.keptBytes === 0);
      assert.deepEqual(client.answers(), whole);
    }),
    { numRuns: 50 },
  );
});

test('what is to survive a reboot is answered once it is stored, and refused when it cannot be', () => {
  const node = newNode();
  const client = new Client(node, 'user:anna');
  const wanted = { ...usual, lease: 2, isPersistent: true };
  /** What is answered when it could be stored, or not. */
  const disk = (code: number) => {
    node.regions.persistent.nextToStore(99, 0)?.settled(code);
    return client
      .answers()
      .map(({ head: { command }, payload }) =>
        command === commands.ERROR ? decodeRefusal(payload)?.code : command,
      );
  };
  const asked = (command: number, handle = noHandle, payload?: Uint8Array) =>
    client.send(encodeFrame({ command, handle, requestId: 9 }, payload));
  assert.deepEqual(asked(commands.ALLOC, noHandle, encodeAllocation(wanted)), []);
  assert.ok(client.isPaused);
  node.regions.persistent.nextToStore(99, 0)?.settled(0);
  const [allocated] = client.answers();
  assert.ok(allocated && !client.isPaused);
  const { handle } = allocated.head;
  const hello = encodeWrite(3, Buffer.from('hello'));
  const write = encodeFrame({ command: commands.WRITE, handle }, hello);
  assert.deepEqual([asked(commands.WRITE, handle, hello), disk(0)], [[], [commands.OK]]);
  const large = encodeAllocation({ ...usual, size: 100_000, lease: 255 });
  assert.deepEqual([asked(commands.REALLOC, handle, large), disk(0)], [[], [commands.OK]]);
  const many = encodeWrite(0, new Uint8Array(99_000));
  assert.deepEqual([asked(commands.WRITE, handle, many), disk(0)], [[], [commands.OK]]);
  assert.deepEqual([asked(commands.BATCH, noHandle, write), disk(0)], [[], [commands.OK]]);
  assert.deepEqual([asked(commands.BATCH, noHandle, write), disk(-1)], [[], [-1]]);
  // What comes together waits once.
  const read = encodeFrame({ command: commands.READ, handle }, encodeRead(3, 5));
  const three = Array.from({ length: 3 }, () => commands.OK);
  assert.deepEqual([client.send(write, read, write), disk(0)], [[], three]);
  assert.deepEqual([client.send(write, read, write), disk(-1)], [[], [-1, -1, -1]]);
  const none = encodeAllocation({ ...wanted, lease: 0 });
  assert.equal(client.codeOf(commands.ALLOC, noHandle, none), INVALID);
  assert.equal(client.codeOf(commands.READ, handle, encodeRead(3, 5)), 0);
  assert.deepEqual([asked(commands.FREE, handle), disk(0)], [[], [commands.OK]]);
  const other = encodeFrame({ command: commands.ALLOC }, encodeAllocation(wanted));
  assert.deepEqual([client.send(other), disk(-1)], [[], [-1]]);
  assert.equal(node.regions.count, 0);
});

test('who asks for a region that is on its way from the disk waits for it', () => {
  const node = newNode();
  const facts = { owner: 'user:anna', lease: 2, seconds: 0, label: '', grants: [] };
  for (const key of [5, 6]) node.regions.restore({ ...facts, key, size: 100 }, 0);
  const client = new Client(node, 'user:anna');
  const read = (key: number) =>
    client.send(
      encodeFrame({ command: commands.READ, handle: { node: 7, key } }, encodeRead(0, 2)),
    );
  assert.deepEqual(read(5), []);
  node.regions.fill(5, 0, Buffer.from('hello'));
  node.regions.wake(5);
  assert.equal(decodeText(client.answers()[0]?.payload ?? Buffer.of()), 'he');
  assert.deepEqual(read(6), []);
  node.regions.fill(6, 0, null);
  const [refused] = client.answers().map(({ payload }) => decodeRefusal(payload));
  assert.equal(refused?.code, memoryErrors.CORRUPT);
});

test('who has a large region copied or wiped holds up nobody else', () => {
  const node = newNode();
  const { memory } = node.regions;
  node.regions.lentBytes = 100 << 20;
  const [anna, ben, other] = ['anna', 'ben', 'anna'].map(
    (name) => new Client(node, `user:${name}`),
  );
  assert.ok(anna && ben && other);
  const sized = (size: number) => encodeAllocation({ ...usual, size, lease: leases.untilFreed });
  const handle = anna.allocate({ size: 30 << 20, lease: leases.untilFreed });
  anna.ask(commands.WRITE, handle, encodeWrite(25 << 20, Buffer.from('hello')));
  const resize = encodeFrame({ command: commands.REALLOC, handle }, sized(40 << 20));
  // Also when it comes in pieces.
  assert.deepEqual(anna.send(resize.subarray(0, 30)), []);
  assert.deepEqual(anna.send(resize.subarray(30)), []);
  const write = encodeFrame({ command: commands.WRITE, handle }, encodeWrite(0, Buffer.from('x')));
  assert.deepEqual(other.send(write), []);
  assert.equal(ben.codeOf(commands.PING), 0);
  let steps = 1;
  while (memory.work()) steps += 1;
  assert.ok(steps >= 30);
  assert.equal(anna.answers()[0]?.head.command, commands.OK);
  assert.equal(other.answers()[0]?.head.command, commands.OK);
  const read = (at: number) => String(anna.ask(commands.READ, handle, encodeRead(at, 5)).payload);
  assert.deepEqual([read(25 << 20), read(0)], ['hello', 'x\0\0\0\0']);
  assert.equal(node.regions.sizeOf(node.regions.slotOf(handle)), 40 << 20);
  const again = encodeFrame({ command: commands.REALLOC, handle }, sized(41 << 20));
  assert.match(String(anna.ask(commands.BATCH, noHandle, again).payload), /keeps its size/);
  // What was freed is wiped before others have it.
  anna.ask(commands.FREE, handle);
  assert.deepEqual(ben.send(encodeFrame({ command: commands.ALLOC }, sized(80 << 20))), []);
  assert.equal(anna.codeOf(commands.PING), 0);
  while (memory.work());
  assert.equal(ben.answers()[0]?.head.command, commands.OK);
  // To look through many regions takes long, too.
  for (let count = 0; count < 5000; count++) anna.allocate();
  const list = encodeFrame({ command: commands.LIST }, new Uint8Array(4));
  assert.deepEqual([...anna.send(list, list), ...other.send(list)], []);
  const told = () => anna.answers().length + other.answers().length;
  memory.work();
  assert.equal(told(), 1);
  while (memory.work());
  assert.equal(told(), 2);
});

test('whatever a request says, it has one answer, and the next one and others are well', () => {
  const node = newNode();
  const anna = new Client(node, 'user:anna');
  const ben = new Client(node, null);
  const hers = anna.allocate();
  const his = ben.allocate();
  const hello = Buffer.from('hello');
  anna.ask(commands.WRITE, hers, encodeWrite(0, hello));
  const known = Object.values(commands);
  const handles = fc.constantFrom(noHandle, hers, his, { node: 7, key: 2 ** 48 - 1 });
  const words = fc.array(fc.constantFrom(0, 1, 7, 255), { maxLength: 48 });
  fc.assert(
    fc.property(fc.constantFrom(...known, 0, 3, 64, 254), handles, words, (command, to, bytes) => {
      const asked = encodeFrame({ command, handle: to, requestId: 5 }, Uint8Array.from(bytes));
      const answered = ben.send(asked, encodeFrame({ command: commands.PING, requestId: 6 }));
      assert.deepEqual(
        answered.map(({ head }) => head.requestId),
        [5, 6],
      );
      const [{ head, payload } = assert.fail()] = answered;
      if (head.command !== commands.ERROR) return;
      const refusal = decodeRefusal(payload);
      assert.ok(refusal && refusal.code < 0 && refusal.text !== '');
    }),
    { numRuns: 5000 },
  );
  assert.deepEqual(anna.ask(commands.READ, hers, encodeRead(0, 5)).payload, hello);
});
