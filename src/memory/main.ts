import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { freemem, totalmem } from 'node:os';
import { isPortTaken } from '../drivers/network/free-port.ts';
import { toMusterError } from '../lib/errors.ts';
import { version } from '../lib/executable.ts';
import { limits } from '../lib/limits.ts';
import type { RandomSource } from '../lib/ports/random.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { openFilesMax, returnIdleMemory } from '../lib/system/current-process.ts';
import { outliveDaemon, readJsonLines, writeJsonLine } from '../lib/system/detached-processes.ts';
import { createSystemRandom } from '../lib/system/random.ts';
import type { CudaMemory } from './gpu/cuda-memory.ts';
import { gpuKeyMin, type Header, handleText, memoryErrors, parseHandle } from './model/frames.ts';
import { Regions } from './model/regions.ts';
import type { ReplicaRecord } from './model/replica-record.ts';
import {
  type BackedRegion,
  type BackupEvents,
  type BackupWire,
  Replication,
} from './model/replication.ts';
import type { GuideAnswer } from './model/session-state.ts';
import { RegionStore } from './persistence/region-store.ts';
import {
  type FromMemory,
  type MemoryPlace,
  type MemoryQuestion,
  type MemoryUse,
  type RegionHolding,
  type ToMemory,
  ticketMark,
  usualMemoryPort,
} from './ports.ts';
import { connectBackup } from './server/backup-connection.ts';
import type { RemoteProcesses } from './server/remote-processes.ts';
import { MemoryServer } from './server/server.ts';

/** What always stays free for the owner of the machine: this share of it. */
const keptFreeShare = 0.05;
/** What the cluster may take to answer. */
const answerMs = 15_000;
/** Who was let in once is known for so long while nobody can be asked. */
const knownMs = 8 * 3600 * 1000;
/** Without a daemon it ends after this time, once nothing is here. */
const aloneMs = 30_000;
const useMs = 1000;
const gpuIdleSecondsMax = 60;
/** Open files that are no connections. */
const otherFilesMax = 100;
const listedMax = 1000;

/**
 * The memory that a node lends, as a process: it holds regions and connections, with or without a daemon.
 * That of a GPU has one of its own, since drivers can hang or crash.
 */
export async function runMemory(home: string, kind: 'mem' | 'gpu'): Promise<void> {
  const clock = createSystemClock();
  returnIdleMemory(clock);
  await outliveDaemon(home, kind, clock, new RunningMemory(home));
  process.exit(0);
}

type Listen = ToMemory & { readonly kind: 'listen' };

class RunningMemory {
  readonly #clock = createSystemClock();
  readonly #ended = Promise.withResolvers<void>();
  readonly #daemons = new Set<Socket>();
  /** Who waits for an answer of the cluster. */
  readonly #asked = new Map<number, (answer: string | number) => void>();
  /** Who was let in lately, by the hash of what they showed. */
  readonly #known = new Map<string, { readonly name: string; readonly untilMs: number }>();
  #regions: Regions | null = null;
  #door: MemoryServer | null = null;
  #store: RegionStore | null = null;
  #gpu: CudaMemory | null = null;
  /** For how many seconds nobody has had or wanted memory of the GPU. */
  #idleSeconds = 0;
  #place: MemoryPlace | null = null;
  #questionCount = 0;
  #toldUse = '';
  /** Loaded when somebody starts a process. */
  #processes: Promise<RemoteProcesses> | null = null;
  #server = '';
  #cancelAlone: () => void = () => {};

  readonly #home: string;

  constructor(home: string) {
    this.#home = home;
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  heard(daemon: Socket): void {
    this.#daemons.add(daemon);
    this.#cancelAlone();
    daemon.on('error', () => {});
    daemon.once('close', () => {
      this.#daemons.delete(daemon);
      if (this.#daemons.size > 0) return;
      for (const done of this.#asked.values()) done(memoryErrors.TIMEOUT);
      this.#endAlone();
    });
    readJsonLines<ToMemory>(daemon, (message) => this.#take(message));
    const port = this.#door?.port ?? 0;
    this.#say({ kind: 'here', version, place: this.#place, port, use: this.#use() });
  }

  #say(message: FromMemory): void {
    for (const daemon of this.#daemons) writeJsonLine(daemon, message);
  }

  #use(): MemoryUse {
    const { lentBytes = 0, usedBytes = 0, count = 0 } = this.#regions ?? {};
    return { lentBytes, usedBytes, regions: count, connections: this.#door?.connections ?? 0 };
  }

  #take(message: ToMemory): void {
    switch (message.kind) {
      case 'listen':
        void this.#listen(message);
        break;
      case 'lend':
        if (this.#regions) this.#regions.lentBytes = message.lentBytes;
        this.#server = message.server;
        break;
      case 'credentials':
        this.#door?.useCredentials(message.credentials);
        this.#regions?.replicas?.removed(message.credentials.removedNodes ?? []);
        break;
      case 'answer':
        this.#asked.get(message.id)?.(message.answer);
        break;
      case 'list':
        this.#list(message);
        break;
      case 'holds': {
        const { id } = message;
        this.#say({ kind: 'holding', id, holding: this.#holdingOf(message.handle) });
        break;
      }
      case 'retire':
        if (this.#isEmpty) void this.#end();
        break;
      case 'end':
        void this.#end();
        break;
    }
  }

  get #isEmpty(): boolean {
    const { regions, connections } = this.#use();
    return regions === 0 && connections === 0;
  }

  /** Never rejects. */
  async #end(): Promise<void> {
    this.#door?.close();
    await this.#store?.close();
    this.#ended.resolve();
  }

  /** Nobody may come back for what is not there. */
  #endAlone(): void {
    this.#cancelAlone = this.#clock.after(aloneMs, () => {
      if (this.#isEmpty) void this.#end();
      else this.#endAlone();
    });
  }

  /** Never rejects. */
  async #listen(message: Listen): Promise<void> {
    const { place, credentials } = message;
    this.#server = message.server;
    let regions: Regions;
    try {
      regions =
        message.gpuBus === null ? this.#ownRegions(message) : await this.#gpuRegions(message);
    } catch (error) {
      await this.#fail(error);
      return;
    }
    regions.lentBytes = message.lentBytes;
    if (message.hasLost) regions.unknown = memoryErrors.CORRUPT;
    const door = new MemoryServer({
      regions,
      clock: this.#clock,
      socketsMax: openFilesMax() - otherFilesMax,
      ask: (question, done) => this.#ask(question, done),
      askOthers: (key, head, payload, done) => void this.#askOthers(key, head, payload).then(done),
    });
    try {
      await this.#store?.open();
      const port = await portFor(place);
      door.listen(place.host, port, credentials);
    } catch (error) {
      await this.#fail(error);
      return;
    }
    this.#regions = regions;
    this.#door = door;
    this.#place = place;
    this.#say({ kind: 'listening', port: door.port });
    void this.#store?.load();
    this.#tellUse();
  }

  #openBackup({ handle, owner, sizeBytes }: BackedRegion, events: BackupEvents): BackupWire {
    const { promise, resolve } = Promise.withResolvers<string | number>();
    this.#ask({ kind: 'backup', handle: handleText(handle), owner, size: sizeBytes }, resolve);
    return connectBackup(handle, promise, events);
  }

  #holdingOf(text: string): RegionHolding {
    const handle = parseHandle(text);
    const { replicas = null } = this.#regions ?? {};
    if (handle === undefined || replicas === null) return 'none';
    if (replicas.isLed(handle)) return 'primary';
    return replicas.isFollowed(handle) ? 'backup' : 'none';
  }

  #ownRegions({ nodeId }: Listen): Regions {
    const random = createSystemRandom();
    const regions = new Regions({
      node: nodeNumber(nodeId),
      newKey: () => newKey(random),
      isFree: (bytes) => bytes <= this.#freeBytes(),
      isStorable: (bytes) => store.hasRoomFor(bytes),
    });
    const store = new RegionStore({
      home: this.#home,
      nodeId,
      regions,
      clock: this.#clock,
      random,
      report: ({ message: problem, details = '' }) =>
        this.#say({ kind: 'problem', problem, details }),
    });
    this.#store = store;
    regions.replicas = this.#replicasOf(regions, nodeId);
    return regions;
  }

  #replicasOf(regions: Regions, nodeId: string): Replication {
    return new Replication({
      regions,
      nodeId,
      nowMs: () => this.#clock.now(),
      after: (delayMs, run) => this.#clock.after(delayMs, run),
      claim: (handle, claim, done) =>
        this.#ask({ kind: 'claim', handle: handleText(handle), claim }, (answer) => {
          const isAnswered = typeof answer === 'string';
          // The daemon has it from the cluster.
          done(isAnswered ? (JSON.parse(answer) as ReplicaRecord | null) : undefined);
        }),
      open: (region, events) => this.#openBackup(region, events),
    });
  }

  async #gpuRegions({ nodeId, gpuBus }: Listen): Promise<Regions> {
    const { CudaMemory: Memory } = await import('./gpu/cuda-memory.ts');
    const gpu = Memory.open(gpuBus ?? '');
    this.#gpu = gpu;
    const random = createSystemRandom();
    return new Regions({
      node: nodeNumber(nodeId),
      newKey: () => gpuKeyMin + newKey(random),
      isFree: (bytes) => bytes <= gpu.freeBytes,
      far: gpu,
    });
  }

  async #fail(error: unknown): Promise<void> {
    const { message: problem, details = '' } = toMusterError(error);
    this.#say({ kind: 'failed', problem, details });
    await this.#end();
  }

  /** Never rejects. */
  async #askOthers(
    key: string,
    { command, handle }: Header,
    payload: Uint8Array,
  ): Promise<GuideAnswer> {
    try {
      this.#processes ??= import('./server/remote-processes.ts').then(
        ({ RemoteProcesses: Processes }) => new Processes(),
      );
      const processes = await this.#processes;
      processes.server = this.#server;
      return await processes.answer(key, command, handle, payload);
    } catch {
      return memoryErrors.TIMEOUT;
    }
  }

  /** What the owner of the machine does not need: of what was promised, not all has been written to. */
  #freeBytes(): number {
    const untouched = Math.max(0, (this.#regions?.usedBytes ?? 0) - process.memoryUsage.rss());
    return freemem() - untouched - totalmem() * keptFreeShare;
  }

  /** When that has changed: tasks are placed by it. */
  #tellUse(): void {
    const use = this.#use();
    const text = `${use.lentBytes} ${use.usedBytes} ${use.regions}`;
    if (text !== this.#toldUse) this.#say({ kind: 'use', use });
    this.#toldUse = text;
    // It takes some hundred MiB of the card, and one that was reset works only for a new process.
    this.#idleSeconds = this.#gpu !== null && this.#isEmpty ? this.#idleSeconds + 1 : 0;
    if (this.#idleSeconds > (this.#gpu?.isLost ? 0 : gpuIdleSecondsMax)) {
      void this.#end();
      return;
    }
    this.#clock.after(useMs, () => this.#tellUse());
  }

  #ask(question: MemoryQuestion, done: (answer: string | number) => void): void {
    const mark = createHash('sha256').update(JSON.stringify(question)).digest('base64');
    this.#questionCount += 1;
    const id = this.#questionCount;
    const answered = (answer: string | number) => {
      cancel();
      this.#asked.delete(id);
      // A ticket is for a minute, and for one region perhaps: who has kept it is not let in again.
      const isTicket = question.kind === 'key' && question.key.startsWith(ticketMark);
      const isLetIn = (question.kind === 'key' && !isTicket) || question.kind === 'node';
      const isUnknown = answer === memoryErrors.TIMEOUT && isLetIn;
      done(isUnknown ? this.#remembered(mark) : answer);
      if (question.kind === 'still' && answer === memoryErrors.DENIED) this.#forget(question.name);
      if (!isLetIn || isUnknown) return;
      this.#known.delete(mark);
      if (typeof answer === 'string') this.#remember(mark, answer);
    };
    const cancel = this.#clock.after(answerMs, () => answered(memoryErrors.TIMEOUT));
    this.#asked.set(id, answered);
    if (this.#daemons.size === 0) answered(memoryErrors.TIMEOUT);
    else this.#say({ kind: 'asked', id, question });
  }

  #remember(mark: string, name: string): void {
    this.#known.set(mark, { name, untilMs: this.#clock.now() + knownMs });
    const [oldest] = this.#known.keys();
    if (this.#known.size > limits.knownCallersMax && oldest !== undefined)
      this.#known.delete(oldest);
  }

  #forget(name: string): void {
    for (const [mark, known] of this.#known) if (known.name === name) this.#known.delete(mark);
  }

  #remembered(mark: string): string | number {
    const known = this.#known.get(mark);
    return known && this.#clock.now() < known.untilMs ? known.name : memoryErrors.TIMEOUT;
  }

  #list({ id, cursor }: ToMemory & { readonly kind: 'list' }): void {
    const regions = this.#regions;
    const now = Math.floor(this.#clock.now() / 1000);
    const { slots = [], next = 0 } = regions?.list(cursor, null, listedMax) ?? {};
    const found = slots.flatMap((slot) => {
      if (!regions) return [];
      const { handle, size, ...facts } = regions.factsOf(slot, null, now);
      const { label, lease, seconds, isPersistent, replicas, replicasNow } = facts;
      const isBackup = regions.replicas?.isFollowed(handle) ?? false;
      const owner = regions.ownerNameOf(slot);
      return [
        {
          handle: handleText(handle),
          owner,
          label,
          lease,
          seconds,
          isPersistent,
          replicas,
          replicasNow,
          isBackup,
          sizeBytes: size,
        },
      ];
    });
    this.#say({ kind: 'regions', id, regions: found, next });
  }
}

function nodeNumber(nodeId: string): number {
  return Number.parseInt(nodeId.slice(0, 4), 16);
}

/** 47 bits that nobody can guess. */
function newKey(random: RandomSource): number {
  return Buffer.from(random.bytes(6)).readUIntBE(0, 6) % gpuKeyMin;
}

/** Rejects with UNAVAILABLE when the port is somebody else's. */
async function portFor({ host, port }: MemoryPlace): Promise<number> {
  const wanted = port ?? usualMemoryPort;
  // Its own sockets share a port, and with them those of others of the same user.
  const isTaken = wanted !== 0 && (await isPortTaken(host, wanted));
  if (!isTaken) return wanted;
  if (port === null) return 0;
  throw toMusterError(Object.assign(new Error('taken'), { code: 'EADDRINUSE', port }));
}
