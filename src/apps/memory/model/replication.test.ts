/** Tests replication in a deterministic simulation with crashes, partitions and delays. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { seedsOr } from '../../../../tests/support/soak.ts';
import { copyOf } from '../../../lib/bytes.ts';
import { Random } from '../../../lib/testing/random.ts';
import {
  commands,
  decodeRegionInfo,
  encodeAllocation,
  encodeFrame,
  encodeRead,
  encodeWords,
  encodeWrite,
  type Handle,
  headerBytes,
  leases,
  memoryErrors,
  noHandle,
  readHeader,
  viewOf,
} from './frames.ts';
import { ResponseBuffer } from './outgoing.ts';
import { Regions } from './regions.ts';
import { afterClaim, type ReplicaRecord } from './replica-record.ts';
import { type BackupEvents, type BackupTransport, Replication } from './replication.ts';
import { MemorySession } from './session.ts';

const machines = 4;
const sizeBytes = 200_000;
/** The counter at this offset spans two replication chunks. */
const offset = 49_149;
const responses = new ResponseBuffer();
const anna = { since: 0, owner: 'user:anna' };
const unexpected = () => assert.fail('unexpected request to the cluster');
const clusterClient = {
  identify: unexpected,
  route: unexpected,
  canForward: false,
  forward: unexpected,
};

/** One incarnation of a node, from its start until it crashes. */
interface Machine {
  readonly id: string;
  readonly regions: Regions;
  readonly replicas: Replication;
  isUp: boolean;
}

/** The response to a request, or null if the outcome is unknown. */
type Reply = {
  readonly command: number;
  readonly handle: Handle;
  readonly payload: Buffer;
} | null;

/** Simulates the nodes, the network and the controller in virtual time. */
class World {
  readonly random: Random;
  nowMs = 0;
  readonly #events: { readonly atMs: number; readonly run: () => void }[] = [];
  readonly machines: Machine[] = [];
  /** Partitioned pairs of nodes. `c` is the controller. */
  readonly cuts = new Set<string>();
  /** Nodes that receive messages but never acknowledge them. */
  readonly mute = new Set<string>();
  record: ReplicaRecord | null = null;
  /** Disables latency spikes. */
  isCalm = false;
  /** Number of messages that primaries have sent to backups. */
  messageCount = 0;

  constructor(seed: number) {
    this.random = new Random(seed);
    for (let index = 0; index < machines; index++) this.machines.push(this.#start(String(index)));
  }

  after(delayMs: number, run: () => void): () => void {
    const event = { atMs: this.nowMs + delayMs, run };
    const place = this.#events.findLastIndex(({ atMs }) => atMs <= event.atMs);
    this.#events.splice(place + 1, 0, event);
    return () => {
      const index = this.#events.indexOf(event);
      if (index >= 0) this.#events.splice(index, 1);
    };
  }

  /** Runs the next event. Returns false if there is none. */
  step(): boolean {
    const event = this.#events.shift();
    if (!event) return false;
    this.nowMs = event.atMs;
    event.run();
    return true;
  }

  until(what: string, condition: () => boolean, timeoutMs = 120_000): void {
    const endMs = this.nowMs + timeoutMs;
    while (!condition())
      assert.ok(this.step() && this.nowMs < endMs, `timed out waiting until ${what}`);
  }

  isCut(one: string, other: string): boolean {
    return this.cuts.has([one, other].toSorted().join());
  }

  latencyMs(): number {
    return !this.isCalm && this.random.chance(0.02)
      ? this.random.integer(0, 4000)
      : 1 + this.random.integer(0, 20);
  }

  #start(id: string): Machine {
    const regions = new Regions({
      node: Number(id),
      isFree: () => true,
      newKey: () => this.random.integer(1, 2 ** 31),
    });
    regions.lentBytes = 1 << 24;
    const replicas = new Replication({
      regions,
      nodeId: id,
      nowMs: () => this.nowMs,
      after: (delayMs, run) => this.after(delayMs, () => machine.isUp && run()),
      claim: (_, claim, done) => {
        let isDone = false;
        const reply = (record: ReplicaRecord | null | undefined) => {
          if (isDone || !machine.isUp) return;
          isDone = true;
          cancel();
          done(record);
        };
        const cancel = this.after(5000, () => reply(undefined));
        // A claim may arrive even though its response is lost.
        this.after(this.latencyMs(), () => {
          // Crashing right after losing the peer is a double fault that loses the region, so
          // exclude it.
          if (!machine.isUp && ['alone', 'take'].includes(claim.kind)) return;
          if (this.isCut(id, 'c')) return;
          this.record = afterClaim(this.record, id, claim);
          const { record } = this;
          this.after(this.latencyMs(), () => this.isCut(id, 'c') || reply(record));
        });
      },
      open: ({ handle }, events) => this.#connect(machine, handle, events),
    });
    regions.replicas = replicas;
    const machine: Machine = { id, regions, replicas, isUp: true };
    return machine;
  }

  #connect(from: Machine, handle: Handle, events: BackupEvents): BackupTransport {
    const to = this.random.pick(this.machines.filter(({ id }) => id !== from.id));
    let isOpen = true;
    const close = () => {
      if (!isOpen) return;
      isOpen = false;
      if (from.isUp) events.closed(memoryErrors.NOMEM);
      this.after(this.latencyMs(), () => to.isUp && to.replicas.closed(from.id, handle));
    };
    /** Messages arrive in order. After a partition none arrive, and the connection closes later. */
    let thereMs = 0;
    let backMs = 0;
    let isBroken = false;
    const pass = (isBack: boolean, run: () => void) => {
      const dueMs = Math.max(this.nowMs + this.latencyMs(), isBack ? backMs : thereMs);
      if (isBack) backMs = dueMs;
      else thereMs = dueMs;
      this.after(dueMs - this.nowMs, () => {
        isBroken ||= this.isCut(from.id, to.id) || !to.isUp || !from.isUp;
        if (isBroken) this.after(3000, close);
        else if (isOpen || !isBack) run();
      });
    };
    pass(true, () => events.opened(to.id));
    return {
      send: (payload) => {
        const message = copyOf(payload);
        this.messageCount += 1;
        pass(false, () => {
          const code = to.replicas.received(from.id, handle, message, anna);
          if (!this.mute.has(to.id)) pass(true, () => (code < 0 ? close() : events.confirmed()));
        });
      },
      close,
    };
  }

  crash(id: string): void {
    const index = Number(id);
    const machine = this.machines[index];
    assert.ok(machine);
    machine.isUp = false;
    this.machines[index] = this.#start(id);
  }

  /** Sends one request on a new connection. The returned function sends further bytes. */
  send(machine: Machine, frame: Uint8Array, done: (reply: Reply) => void) {
    const chunks: Uint8Array[] = [];
    let isOver = false;
    const cancel = this.after(40_000, () => end(null));
    const end = (reply: Reply) => {
      if (isOver) return;
      isOver = true;
      cancel();
      done(reply);
    };
    const wire = {
      write: (bytes: Uint8Array, length: number) => {
        chunks.push(copyOf(bytes, 0, length));
        const all = Buffer.concat(chunks);
        const head = readHeader(viewOf(all), 0);
        if (machine.isUp && all.length === headerBytes + head.size)
          end({ ...head, payload: all.subarray(headerBytes) });
        return length;
      },
      pause: () => {},
      resume: () => {},
      end: () => end(null),
    };
    const deps = { regions: machine.regions, clusterClient, responses, wire };
    const session = new MemorySession(deps, 'user:anna', true);
    const sendMore = (bytes: Uint8Array) => session.received(bytes, Math.floor(this.nowMs / 1000));
    sendMore(frame);
    return sendMore;
  }

  /** The primary according to the controller. */
  get primary(): Machine | undefined {
    return this.machines.find(({ id }) => id === this.record?.primary);
  }
}

function allocated(world: World): Handle {
  const allocation = { size: sizeBytes, lease: leases.untilFreed, seconds: 0, label: 'sum' };
  const encoded = encodeFrame(
    { command: commands.ALLOC },
    encodeAllocation({ ...allocation, replicas: 2 }),
  );
  let handle = noHandle;
  const [first] = world.machines;
  assert.ok(first);
  world.send(first, encoded, (reply) => {
    assert.equal(reply?.command, commands.OK, reply?.payload.toString());
    handle = reply.handle;
  });
  world.until('the region is allocated', () => handle.key !== 0);
  return handle;
}

/** Continuously increments and reads a counter, and checks each response for linearisability. */
class Client {
  /**
   * Shared by all clients: the largest sum returned, the number of ADDs sent, and the results of
   * the ADDs.
   */
  static readonly observed = new WeakMap<
    World,
    { sum: number; addsSent: number; sums: Set<number> }
  >();
  readonly #world: World;
  readonly #handle: Handle;
  /** The node that last responded successfully. */
  #home: Machine | undefined;
  isStopped = false;

  constructor(world: World, handle: Handle) {
    this.#world = world;
    this.#handle = handle;
    if (!Client.observed.has(world))
      Client.observed.set(world, { sum: 0, addsSent: 0, sums: new Set() });
  }

  run(): void {
    if (this.isStopped) return;
    const { random } = this.#world;
    this.#home ??= this.#world.primary;
    const primary = this.#home;
    const again = () => void this.#world.after(random.integer(1, 100), () => this.run());
    const observed = Client.observed.get(this.#world);
    if (!primary || !observed) return again();
    const { sum } = observed;
    const isAdd = random.chance(0.5);
    if (isAdd) observed.addsSent += 1;
    const frame = isAdd
      ? encodeFrame({ command: commands.ADD, handle: this.#handle }, encodeWords(offset, 1n))
      : encodeFrame({ command: commands.READ, handle: this.#handle }, encodeRead(offset, 8));
    this.#world.send(primary, frame, (reply) => {
      if (reply?.command === commands.OK) {
        const found = Number(viewOf(reply.payload).getBigUint64(0));
        assert.ok(found >= sum + (isAdd ? 1 : 0), `got ${found} after ${sum} was acknowledged`);
        assert.ok(found <= observed.addsSent, `${found} of ${observed.addsSent}`);
        if (isAdd) assert.ok(!observed.sums.has(found), `${found} was returned twice`);
        if (isAdd) observed.sums.add(found);
        observed.sum = Math.max(observed.sum, found);
      } else this.#home = undefined;
      again();
    });
  }
}

/** Injects a random partition or crash, but never loses both copies of the region. */
function disturb(world: World): void {
  const { random, cuts, record } = world;
  const names = [...world.machines.map(({ id }) => id), 'c'];
  if (random.chance(0.3)) cuts.clear();
  else if (random.chance(0.5)) {
    const one = random.pick(names);
    // Cut some or all of the node's links.
    for (const other of names) if (random.chance(0.7)) cuts.add([one, other].toSorted().join());
  } else if (record?.backup) {
    const holders = world.machines.filter(({ id }) => [record.primary, record.backup].includes(id));
    // A node that has just restarted holds no copy.
    if (holders.every(({ regions }) => regions.count > 0)) world.crash(random.pick(holders).id);
  }
}

test('no acknowledged write is lost and there is never a second primary, under random faults', () => {
  const committed = [...Array.from({ length: 24 }, (_, index) => index + 1), 34_384_201];
  for (const seed of seedsOr(committed, 5000)) {
    try {
      play(seed);
    } catch (error) {
      throw new Error(`MUSTER_TEST_SEED=${seed}`, { cause: error });
    }
  }
});

function play(seed: number): void {
  const world = new World(seed);
  const handle = allocated(world);
  // Large enough to be streamed in several chunks.
  const data = Buffer.alloc(100_000, 'hello');
  const [first] = world.machines;
  assert.ok(first);
  let isWritten = false;
  const end = sizeBytes - data.length;
  const write = encodeFrame({ command: commands.WRITE, handle }, encodeWrite(end, data));
  world.send(first, write, (reply) => (isWritten = reply?.command === commands.OK));
  world.until('the write is acknowledged', () => isWritten);
  const clients = Array.from({ length: 3 }, () => new Client(world, handle));
  for (const client of clients) client.run();
  for (let round = 0; round < 12; round++) {
    const endMs = world.nowMs + world.random.integer(0, 15_000);
    const { record } = world;
    // Faults right after a change of the record are the most likely to expose bugs.
    const isOver = world.random.chance(0.5) ? () => world.record !== record : () => false;
    while (world.nowMs < endMs && !isOver()) world.step();
    disturb(world);
  }
  world.cuts.clear();
  world.isCalm = true;
  const calmMs = world.nowMs + 20_000;
  while (world.nowMs < calmMs) world.step();
  const holders = () => world.machines.filter(({ regions }) => regions.count > 0);
  world.until('two nodes hold the region', () => {
    const { regions, replicas } = world.primary ?? {};
    const isWhole = regions?.infoOf(regions.slotOf(handle), null, 0).replicasNow === 2;
    return replicas?.isPrimary(handle) === true && isWhole && holders().length === 2;
  });
  const observed = Client.observed.get(world);
  const { sum = 0 } = observed ?? {};
  world.until('the counter advances', () => (observed?.sum ?? 0) > sum);
  for (const client of clients) client.isStopped = true;
  const stat = encodeFrame({ command: commands.STAT, handle });
  const free = encodeFrame({ command: commands.FREE, handle });
  const { primary } = world;
  assert.ok(primary);
  world.send(primary, stat, (reply) => {
    const [info] = decodeRegionInfo(reply?.payload ?? Buffer.alloc(0)) ?? [];
    assert.deepEqual([info?.replicas, info?.replicasNow, info?.label], [2, 2, 'sum']);
  });
  const read = encodeFrame({ command: commands.READ, handle }, encodeRead(end, data.length));
  world.send(primary, read, (reply) => assert.ok(reply?.payload.equals(data)));
  world.send(primary, free, (reply) => assert.equal(reply?.command, commands.OK));
  world.until(
    'the region is deleted everywhere',
    () => world.record === null && holders().length === 0,
  );
}

test('after a failover, the region reports one replica until a new backup is in sync', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const [first] = world.machines;
  const copies = () => {
    const { regions, replicas } = world.primary ?? {};
    if (!replicas?.isPrimary(handle)) return 0;
    return regions?.infoOf(regions.slotOf(handle), null, 0).replicasNow;
  };
  world.until('two replicas are in sync', () => copies() === 2);
  for (const other of ['1', '2', 'c']) world.cuts.add(`0,${other}`);
  world.until('the backup takes over', () => world.primary !== first && copies() !== 0);
  assert.equal(copies(), 1);
  world.until('two replicas are in sync again', () => copies() === 2);
});

test('an ALLOC returns its handle even if a failover happens first', () => {
  const world = new World(7);
  world.isCalm = true;
  const [first] = world.machines;
  assert.ok(first);
  const allocation = { size: sizeBytes, lease: leases.untilFreed, seconds: 0, label: '' };
  const encoded = encodeAllocation({ ...allocation, replicas: 2 });
  let observed: Reply | undefined;
  world.send(
    first,
    encodeFrame({ command: commands.ALLOC }, encoded),
    (reply) => (observed = reply),
  );
  world.until('the controller has a record', () => world.record !== null);
  for (const other of ['1', '2', '3', 'c']) world.cuts.add(`0,${other}`);
  world.until('the backup takes over', () => world.record?.primary !== '0');
  world.cuts.clear();
  world.until('the ALLOC completes', () => observed !== undefined);
  assert.equal(observed?.command, commands.OK);
  assert.equal(world.primary?.replicas.isPrimary(observed.handle), true);
});

test('a backup on a removed node is replaced', () => {
  for (let seed = 1; seed <= 20; seed++) {
    const world = new World(seed);
    allocated(world);
    const removed = world.record?.backup ?? '';
    const { primary } = world;
    assert.ok(primary && removed !== '');
    primary.replicas.removed([removed]);
    const backup = () => world.record?.backup ?? removed;
    world.until('another node is the backup', () => backup() !== removed);
    assert.equal(world.primary, primary);
  }
});

test('requests complete without a backup that never acknowledges', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const { primary, record } = world;
  assert.ok(primary && record?.backup);
  world.mute.add(record.backup);
  let command = 0;
  const add = encodeFrame({ command: commands.ADD, handle }, encodeWords(offset, 1n));
  world.send(primary, add, (reply) => (command = reply?.command ?? 0));
  world.until('the request completes', () => command !== 0);
  assert.equal(command, commands.OK);
});

/** Starts a WRITE that fills a new region with ones, and that the test sends in 200 pieces. */
function startLargeWrite(seed: number) {
  const world = new World(seed);
  world.isCalm = true;
  const handle = allocated(world);
  const data = Buffer.alloc(sizeBytes, 1);
  const frame = encodeFrame({ command: commands.WRITE, handle }, encodeWrite(0, data));
  const replies: Reply[] = [];
  assert.ok(world.primary);
  const sendMore = world.send(world.primary, frame.subarray(0, -sizeBytes), (it) =>
    replies.push(it),
  );
  return {
    world,
    handle,
    sendPieces(count: number) {
      for (let sent = 0; sent < count; sent++) sendMore(data.subarray(0, sizeBytes / 200));
    },
    isAcknowledged() {
      world.until('the write ends', () => replies.length > 0);
      return replies[0]?.command === commands.OK;
    },
    isStored() {
      world.until(
        'a node is the primary',
        () => world.primary?.replicas.isPrimary(handle) === true,
      );
      assert.ok(world.primary);
      const read = encodeFrame({ command: commands.READ, handle }, encodeRead(0, sizeBytes));
      world.send(world.primary, read, (it) => replies.push(it));
      world.until('the read ends', () => replies.length > 1);
      return replies[1]?.payload.equals(data);
    },
  };
}

test('a large write fills a bounded window, and survives a crash right after its response', () => {
  const { world, ...write } = startLargeWrite(1);
  const before = world.messageCount;
  write.sendPieces(200);
  assert.equal(world.messageCount - before, 65);
  assert.ok(write.isAcknowledged());
  world.crash('0');
  assert.ok(write.isStored());
});

test('a large write completes if the backup crashes in the middle', () => {
  for (const sent of [1, 40, 100, 199]) {
    const { world, ...write } = startLargeWrite(sent);
    write.sendPieces(sent);
    world.crash(world.record?.backup ?? '');
    write.sendPieces(200 - sent);
    assert.deepEqual([sent, write.isAcknowledged(), write.isStored()], [sent, true, true]);
  }
});

test('a large write fails if a failover loses its start, even if its node is the primary again', () => {
  for (const sent of [1, 40, 100]) {
    const { world, ...write } = startLargeWrite(sent);
    const backup = world.record?.backup ?? '';
    for (const other of ['1', '2', '3', 'c']) world.cuts.add(`0,${other}`);
    write.sendPieces(sent);
    world.until('the backup takes over', () => world.record?.primary === backup);
    world.cuts.clear();
    for (const pair of ['1,2', '1,3', '2,3']) world.cuts.add(pair);
    world.until('the first node is the backup', () => world.record?.backup === '0');
    world.crash(backup);
    world.until(
      'the first node takes over',
      () => world.primary?.id === '0' && world.primary.replicas.isPrimary(write.handle),
    );
    write.sendPieces(200 - sent);
    assert.ok(!write.isAcknowledged());
  }
});

test('another node cannot overwrite a backup by claiming the same key', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const backup = world.machines.find(({ id }) => id === world.record?.backup);
  assert.ok(backup);
  const { regions, replicas } = backup;
  // The `begin` message that such a node would send.
  const info = encodeAllocation({ size: 8, lease: leases.untilFreed, seconds: 0, label: '' });
  const begin = Uint8Array.of(1, 0, 0, 0, 2, ...info);
  const own = { node: 9, key: handle.key };
  assert.equal(replicas.received('9', own, begin, { ...anna, since: 5 }), memoryErrors.BUSY);
  assert.equal(regions.sizeOf(regions.slotOf(handle)), sizeBytes);
  // A former primary that still has a connection from an earlier epoch.
  assert.equal(replicas.received('0', handle, begin, { ...anna, since: 5 }), 0);
  assert.equal(replicas.received('9', handle, begin, { ...anna, since: 4 }), memoryErrors.BUSY);
  assert.equal(replicas.received('0', handle, Uint8Array.of(0), anna), 0);
});

test('arbitrary COPY messages do not affect other regions', async () => {
  const word = fc.tuple(fc.integer({ min: 0, max: 7 }), fc.uint8Array({ maxLength: 60 }));
  await fc.assert(
    fc.property(fc.array(word), (words) => {
      const world = new World(1);
      const handle = allocated(world);
      const backup = world.machines.find(({ id }) => id === world.record?.backup);
      assert.ok(backup && world.primary);
      const { regions, replicas } = world.primary;
      const { usedBytes } = regions;
      for (const [first, rest] of words) {
        const message = Uint8Array.of(first, ...rest);
        // Send to the primary, to the backup from an unknown node, and to the backup from the
        // primary.
        assert.ok(replicas.received('9', handle, message, anna) < 0);
        assert.ok(backup.replicas.received('9', handle, message, anna) <= 0);
        backup.replicas.received(world.primary.id, handle, message, anna);
      }
      assert.deepEqual([regions.count, regions.usedBytes], [1, usedBytes]);
      assert.ok(backup.regions.count <= 1);
    }),
    { numRuns: 200 },
  );
});

test('pipelined reads share one barrier, and the socket pauses only for further input', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  assert.ok(world.primary);
  let responseBytes = 0;
  let pauses = 0;
  const wire = {
    write: (_: Uint8Array, length: number) => {
      responseBytes += length;
      return length;
    },
    pause: () => void (pauses += 1),
    resume: () => {},
    end: () => assert.fail('the session ended'),
  };
  const deps = { regions: world.primary.regions, clusterClient, responses, wire };
  const session = new MemorySession(deps, 'user:anna', true);
  const read = encodeFrame({ command: commands.READ, handle }, encodeRead(offset, 8));
  world.messageCount = 0;
  session.received(Buffer.concat(Array.from({ length: 16 }, () => read)), 0);
  assert.deepEqual([world.messageCount, responseBytes, pauses], [1, 0, 0]);
  session.received(read, 0);
  assert.deepEqual([world.messageCount, responseBytes, pauses], [1, 0, 1]);
  world.until('all reads have responses', () => responseBytes === 17 * (headerBytes + 8));
});
