import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { seedsOr } from '../../../tests/support/soak.ts';
import { copyOf } from '../../lib/bytes.ts';
import { Random } from '../../lib/testing/random.ts';
import {
  commands,
  decodeFacts,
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
import { Answers } from './outgoing.ts';
import { Regions } from './regions.ts';
import { afterClaim, type ReplicaRecord } from './replica-record.ts';
import { type BackupEvents, type BackupWire, Replication } from './replication.ts';
import { MemorySession } from './session.ts';

const machines = 4;
const sizeBytes = 200_000;
/** Across two pieces of what is copied. */
const offset = 49_149;
const answers = new Answers();
const anna = { since: 0, owner: 'user:anna' };

/** A machine, from one start to the next crash. */
interface Machine {
  readonly id: string;
  readonly regions: Regions;
  readonly replicas: Replication;
  isUp: boolean;
}

/** How a request ended; null: nobody knows. */
type Answer = {
  readonly command: number;
  readonly handle: Handle;
  readonly payload: Buffer;
} | null;

/** Machines, the network between them, and the cluster that decides, in a time of their own. */
class World {
  readonly random: Random;
  nowMs = 0;
  readonly #events: { readonly atMs: number; readonly run: () => void }[] = [];
  readonly machines: Machine[] = [];
  /** Pairs of machines that do not hear each other; `c` is the cluster. */
  readonly cuts = new Set<string>();
  /** Take all that they are told, and confirm nothing. */
  readonly mute = new Set<string>();
  record: ReplicaRecord | null = null;
  /** Nothing takes long any more. */
  isCalm = false;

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

  /** False: nothing happens any more. */
  step(): boolean {
    const event = this.#events.shift();
    if (!event) return false;
    this.nowMs = event.atMs;
    event.run();
    return true;
  }

  until(what: string, isSo: () => boolean, timeoutMs = 120_000): void {
    const endMs = this.nowMs + timeoutMs;
    while (!isSo()) assert.ok(this.step() && this.nowMs < endMs, `${what}, in time`);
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
        const answer = (record: ReplicaRecord | null | undefined) => {
          if (isDone || !machine.isUp) return;
          isDone = true;
          cancel();
          done(record);
        };
        const cancel = this.after(5000, () => answer(undefined));
        // What is on its way may arrive, and its answer not.
        this.after(this.latencyMs(), () => {
          // It lost the other one, and ended in that moment: two faults, and the region is lost.
          if (!machine.isUp && ['alone', 'take'].includes(claim.kind)) return;
          if (this.isCut(id, 'c')) return;
          this.record = afterClaim(this.record, id, claim);
          const { record } = this;
          this.after(this.latencyMs(), () => this.isCut(id, 'c') || answer(record));
        });
      },
      open: ({ handle }, events) => this.#connect(machine, handle, events),
    });
    regions.replicas = replicas;
    const machine: Machine = { id, regions, replicas, isUp: true };
    return machine;
  }

  #connect(from: Machine, handle: Handle, events: BackupEvents): BackupWire {
    const to = this.random.pick(this.machines.filter(({ id }) => id !== from.id));
    let isOpen = true;
    const close = () => {
      if (!isOpen) return;
      isOpen = false;
      if (from.isUp) events.closed(memoryErrors.NOMEM);
      this.after(this.latencyMs(), () => to.isUp && to.replicas.closed(from.id, handle));
    };
    /** In order, and not at all once something is cut: that is noticed later. */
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

  /** One request on a connection of its own. */
  ask(machine: Machine, frame: Uint8Array, done: (answer: Answer) => void): void {
    const said: Uint8Array[] = [];
    let isOver = false;
    const cancel = this.after(40_000, () => end(null));
    const end = (answer: Answer) => {
      if (isOver) return;
      isOver = true;
      cancel();
      done(answer);
    };
    const nobody = () => assert.fail('nobody is asked');
    const guide = { identify: nobody, route: nobody, canAsk: false, askOthers: nobody };
    const wire = {
      write: (bytes: Uint8Array, length: number) => {
        said.push(copyOf(bytes, 0, length));
        const all = Buffer.concat(said);
        const head = readHeader(viewOf(all), 0);
        if (machine.isUp && all.length === headerBytes + head.size)
          end({ ...head, payload: all.subarray(headerBytes) });
        return length;
      },
      pause: () => {},
      resume: () => {},
      end: () => end(null),
    };
    const parts = { regions: machine.regions, guide, answers, wire };
    const conversation = new MemorySession(parts, 'user:anna', true);
    conversation.received(frame, Math.floor(this.nowMs / 1000));
  }

  /** What a client finds that asks the cluster where to go. */
  get primary(): Machine | undefined {
    return this.machines.find(({ id }) => id === this.record?.primary);
  }
}

function allocated(world: World): Handle {
  const wanted = { size: sizeBytes, lease: leases.untilFreed, seconds: 0, label: 'sum' };
  const asked = encodeFrame(
    { command: commands.ALLOC },
    encodeAllocation({ ...wanted, replicas: 2 }),
  );
  let handle = noHandle;
  const [first] = world.machines;
  assert.ok(first);
  world.ask(first, asked, (answer) => {
    assert.equal(answer?.command, commands.OK, answer?.payload.toString());
    handle = answer.handle;
  });
  world.until('it is allocated', () => handle.key !== 0);
  return handle;
}

/** Adds and reads without end, and keeps what the answers allow. */
class Client {
  /** The largest sum that anybody was told of. */
  static readonly told = new WeakMap<World, { sum: number; asked: number; sums: Set<number> }>();
  readonly #world: World;
  readonly #handle: Handle;
  /** Where it was answered last. */
  #home: Machine | undefined;
  isStopped = false;

  constructor(world: World, handle: Handle) {
    this.#world = world;
    this.#handle = handle;
    if (!Client.told.has(world)) Client.told.set(world, { sum: 0, asked: 0, sums: new Set() });
  }

  run(): void {
    if (this.isStopped) return;
    const { random } = this.#world;
    this.#home ??= this.#world.primary;
    const primary = this.#home;
    const again = () => void this.#world.after(random.integer(1, 100), () => this.run());
    const told = Client.told.get(this.#world);
    if (!primary || !told) return again();
    const { sum } = told;
    const isAdd = random.chance(0.5);
    if (isAdd) told.asked += 1;
    const frame = isAdd
      ? encodeFrame({ command: commands.ADD, handle: this.#handle }, encodeWords(offset, 1n))
      : encodeFrame({ command: commands.READ, handle: this.#handle }, encodeRead(offset, 8));
    this.#world.ask(primary, frame, (answer) => {
      if (answer?.command === commands.OK) {
        const found = Number(viewOf(answer.payload).getBigUint64(0));
        assert.ok(found >= sum + (isAdd ? 1 : 0), `${found} after ${sum} was told`);
        assert.ok(found <= told.asked, `${found} of ${told.asked}`);
        if (isAdd) assert.ok(!told.sums.has(found), `${found} is told once`);
        if (isAdd) told.sums.add(found);
        told.sum = Math.max(told.sum, found);
      } else this.#home = undefined;
      again();
    });
  }
}

/** Cuts and crashes as they come, but never both machines that have the region. */
function disturb(world: World): void {
  const { random, cuts, record } = world;
  const names = [...world.machines.map(({ id }) => id), 'c'];
  if (random.chance(0.3)) cuts.clear();
  else if (random.chance(0.5)) {
    const one = random.pick(names);
    // All of its cables, or some.
    for (const other of names) if (random.chance(0.7)) cuts.add([one, other].toSorted().join());
  } else if (record?.backup) {
    const holders = world.machines.filter(({ id }) => [record.primary, record.backup].includes(id));
    // One that was just started anew has nothing yet.
    if (holders.every(({ regions }) => regions.count > 0)) world.crash(random.pick(holders).id);
  }
}

test('whatever fails, nothing acknowledged is lost, and nobody answers beside another', () => {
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
  // More than is passed on at once.
  const data = Buffer.alloc(100_000, 'hello');
  const [first] = world.machines;
  assert.ok(first);
  let isWritten = false;
  const end = sizeBytes - data.length;
  const write = encodeFrame({ command: commands.WRITE, handle }, encodeWrite(end, data));
  world.ask(first, write, (answer) => (isWritten = answer?.command === commands.OK));
  world.until('it is written', () => isWritten);
  const clients = Array.from({ length: 3 }, () => new Client(world, handle));
  for (const client of clients) client.run();
  for (let round = 0; round < 12; round++) {
    const endMs = world.nowMs + world.random.integer(0, 15_000);
    const { record } = world;
    // What goes wrong in the moment of a change is worth most.
    const isOver = world.random.chance(0.5) ? () => world.record !== record : () => false;
    while (world.nowMs < endMs && !isOver()) world.step();
    disturb(world);
  }
  world.cuts.clear();
  world.isCalm = true;
  const calmMs = world.nowMs + 20_000;
  while (world.nowMs < calmMs) world.step();
  const holders = () => world.machines.filter(({ regions }) => regions.count > 0);
  world.until('two machines have it', () => {
    const { regions, replicas } = world.primary ?? {};
    const isWhole = regions?.factsOf(regions.slotOf(handle), null, 0).replicasNow === 2;
    return replicas?.isLed(handle) === true && isWhole && holders().length === 2;
  });
  const told = Client.told.get(world);
  const { sum = 0 } = told ?? {};
  world.until('it goes on', () => (told?.sum ?? 0) > sum);
  for (const client of clients) client.isStopped = true;
  const stat = encodeFrame({ command: commands.STAT, handle });
  const free = encodeFrame({ command: commands.FREE, handle });
  const { primary } = world;
  assert.ok(primary);
  world.ask(primary, stat, (answer) => {
    const [facts] = decodeFacts(answer?.payload ?? Buffer.alloc(0)) ?? [];
    assert.deepEqual([facts?.replicas, facts?.replicasNow, facts?.label], [2, 2, 'sum']);
  });
  const read = encodeFrame({ command: commands.READ, handle }, encodeRead(end, data.length));
  world.ask(primary, read, (answer) => assert.ok(answer?.payload.equals(data)));
  world.ask(primary, free, (answer) => assert.equal(answer?.command, commands.OK));
  world.until('nothing is left of it', () => world.record === null && holders().length === 0);
}

test('who takes over says that nobody else has it, until another machine has all of it', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const [first] = world.machines;
  const copies = () => {
    const { regions, replicas } = world.primary ?? {};
    if (!replicas?.isLed(handle)) return 0;
    return regions?.factsOf(regions.slotOf(handle), null, 0).replicasNow;
  };
  world.until('two have it', () => copies() === 2);
  for (const other of ['1', '2', 'c']) world.cuts.add(`0,${other}`);
  world.until('another one leads', () => world.primary !== first && copies() !== 0);
  assert.equal(copies(), 1);
  world.until('two have it again', () => copies() === 2);
});

test('who has a new region hears of it, also when another machine answers for it by then', () => {
  const world = new World(7);
  world.isCalm = true;
  const [first] = world.machines;
  assert.ok(first);
  const wanted = { size: sizeBytes, lease: leases.untilFreed, seconds: 0, label: '' };
  const asked = encodeAllocation({ ...wanted, replicas: 2 });
  let told: Answer | undefined;
  world.ask(first, encodeFrame({ command: commands.ALLOC }, asked), (answer) => (told = answer));
  world.until('the cluster knows of it', () => world.record !== null);
  for (const other of ['1', '2', '3', 'c']) world.cuts.add(`0,${other}`);
  world.until('the other one takes over', () => world.record?.primary !== '0');
  world.cuts.clear();
  world.until('somebody says something', () => told !== undefined);
  assert.equal(told?.command, commands.OK);
  assert.equal(world.primary?.replicas.isLed(told.handle), true);
});

test('a machine that was removed from the cluster is replaced, and told nothing more', () => {
  for (let seed = 1; seed <= 20; seed++) {
    const world = new World(seed);
    allocated(world);
    const removed = world.record?.backup ?? '';
    const { primary } = world;
    assert.ok(primary && removed !== '');
    primary.replicas.removed([removed]);
    const backup = () => world.record?.backup ?? removed;
    world.until('another one has it', () => backup() !== removed);
    assert.equal(world.primary, primary);
  }
});

test('who waits for a backup that confirms nothing is answered without it', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const { primary, record } = world;
  assert.ok(primary && record?.backup);
  world.mute.add(record.backup);
  let command = 0;
  const add = encodeFrame({ command: commands.ADD, handle }, encodeWords(offset, 1n));
  world.ask(primary, add, (answer) => (command = answer?.command ?? 0));
  world.until('it is answered', () => command !== 0);
  assert.equal(command, commands.OK);
});

test('a copy stays though other machines say that they have such a region', () => {
  const world = new World(1);
  world.isCalm = true;
  const handle = allocated(world);
  const backup = world.machines.find(({ id }) => id === world.record?.backup);
  assert.ok(backup);
  const { regions, replicas } = backup;
  // What a machine of its own would say first.
  const facts = encodeAllocation({ size: 8, lease: leases.untilFreed, seconds: 0, label: '' });
  const begin = Uint8Array.of(1, 0, 0, 0, 2, ...facts);
  const own = { node: 9, key: handle.key };
  assert.equal(replicas.received('9', own, begin, { ...anna, since: 5 }), memoryErrors.BUSY);
  assert.equal(regions.sizeOf(regions.slotOf(handle)), sizeBytes);
  // One that answered for it once, on a connection of that time.
  assert.equal(replicas.received('0', handle, begin, { ...anna, since: 5 }), 0);
  assert.equal(replicas.received('9', handle, begin, { ...anna, since: 4 }), memoryErrors.BUSY);
  assert.equal(replicas.received('0', handle, Uint8Array.of(0), anna), 0);
});

test('whatever a machine says of a region that this one is to have, it hurts no other', () => {
  const word = fc.tuple(fc.integer({ min: 0, max: 7 }), fc.uint8Array({ maxLength: 60 }));
  fc.assert(
    fc.property(fc.array(word), (words) => {
      const world = new World(1);
      const handle = allocated(world);
      const backup = world.machines.find(({ id }) => id === world.record?.backup);
      assert.ok(backup && world.primary);
      const { regions, replicas } = world.primary;
      const { usedBytes } = regions;
      for (const [first, rest] of words) {
        const message = Uint8Array.of(first, ...rest);
        // To one that answers for it, from a stranger, and from who may.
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
