/**
 * Entry point of the memory process, which holds a node's regions and serves the remote memory
 * protocol.
 */

import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { freemem, totalmem } from 'node:os';
import type { CudaMemory } from '../../apps/memory/cuda-memory.ts';
import { defaultErrorTexts, localPlacementTexts } from '../../apps/memory/model/errors.ts';
import {
  gpuKeyMin,
  type Header,
  handleText,
  memoryErrors,
  parseHandle,
} from '../../apps/memory/model/frames.ts';
import { Regions } from '../../apps/memory/model/regions.ts';
import type { ReplicaRecord } from '../../apps/memory/model/replica-record.ts';
import {
  type BackedRegion,
  type BackupEvents,
  type BackupTransport,
  Replication,
} from '../../apps/memory/model/replication.ts';
import type { ForwardedResponse } from '../../apps/memory/model/session-state.ts';
import { LossMarker } from '../../apps/memory/persistence/loss-marker.ts';
import { RegionStore } from '../../apps/memory/persistence/region-store.ts';
import {
  type FromMemory,
  type MemoryClusterRequest,
  type MemoryListenAddress,
  type MemoryUsage,
  type RegionAccess,
  type RegionRole,
  type ToMemory,
  ticketPrefix,
} from '../../apps/memory/ports.ts';
import { portFor } from '../../apps/memory/reserved-port.ts';
import { MemoryServerError } from '../../client/memory-client.ts';
import type { AccessCriteria } from '../../client/remote-memory.ts';
import { memoryLimits } from '../../domain/memory/limits.ts';
import { toMusterError } from '../../lib/errors.ts';
import { restrictServerSyscalls } from '../../lib/linux/restrict-syscalls.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import {
  openFilesMax,
  returnIdleMemory,
  watchMemoryLimit,
} from '../../lib/system/current-process.ts';
import {
  readJsonLines,
  serveDaemonConnections,
  writeJsonLine,
} from '../../lib/system/detached-processes.ts';
import { createSystemRandom } from '../../lib/system/random.ts';
import { RestartFile } from '../../lib/system/restart-file.ts';
import { firstListenerFd, serverMemoryBytesMax } from '../../lib/system/server-process.ts';
import { version } from '../../lib/version.ts';
import { connectBackup } from './backup-connection.ts';
import { RegionRelays } from './region-relays.ts';
import type { RemoteProcesses } from './remote-processes.ts';
import { MemoryServer } from './server.ts';

/** The fraction of the machine's memory that regions must leave free for the machine's owner. */
const reservedFraction = 0.05;
/** Timeout for requests to the cluster. */
const clusterTimeoutMs = 15_000;
/** How long a successful authentication can be reused while the cluster is unreachable. */
const authCacheMs = 8 * 3600 * 1000;
/**
 * While no daemon is connected, the process checks at this interval whether it still has regions or
 * clients, and exits if it has neither.
 */
const orphanCheckMs = 30_000;
const usagePollMs = 1000;
const gpuIdleSecondsMax = 60;
/** File descriptors reserved for uses other than connections. */
const otherFilesMax = 100;
const listedMax = 1000;

/**
 * Runs the memory process, which keeps its regions and connections while the daemon is down. GPU
 * memory has a separate process, because GPU drivers can hang or crash.
 */
export async function main([home = '', device]: readonly string[]): Promise<void> {
  const kind = device === 'gpu' ? 'gpu' : 'mem';
  const clock = createSystemClock();
  returnIdleMemory(clock);
  const restartFile = kind === 'mem' ? new RestartFile<SavedMemory>(home, kind, process.env) : null;
  const memory = new RunningMemory(home, restartFile);
  watchMemoryLimit(
    clock,
    () => serverMemoryBytesMax(memory.peakLentBytes),
    () => process.exit(1),
  );
  if ((await restartFile?.recover((saved) => memory.restore(saved))) === false) process.exit(1);
  await serveDaemonConnections(home, kind, clock, memory);
  await restartFile?.remove();
  process.exit(0);
}

type Listen = ToMemory & { readonly kind: 'listen' };

/** What a memory process needs in order to replace a crashed one without a daemon. */
interface SavedMemory {
  readonly listen: Listen;
  readonly port: number;
}

class RunningMemory {
  /** Regions stay when the owner lends less, so the memory limit follows the largest amount. */
  peakLentBytes = 0;
  readonly #clock = createSystemClock();
  readonly #ended = Promise.withResolvers<void>();
  readonly #daemons = new Set<Socket>();
  /** Callbacks of pending cluster requests, by request id. */
  readonly #pending = new Map<number, (answer: string | number) => void>();
  /** Recently authenticated callers, by the hash of their credential. */
  readonly #authCache = new Map<string, { readonly name: string; readonly untilMs: number }>();
  #regions: Regions | null = null;
  #memoryServer: MemoryServer | null = null;
  #store: RegionStore | null = null;
  #lossMarker: LossMarker | null = null;
  #gpu: CudaMemory | null = null;
  /** How many seconds the GPU process has had no regions and no connections. */
  #idleSeconds = 0;
  #listenAddress: MemoryListenAddress | null = null;
  #requestCount = 0;
  #reportedUsage = '';
  #reportedCounts = '';
  /** Loaded when a client first starts a remote process. */
  #processes: Promise<RemoteProcesses> | null = null;
  #server = '';
  #cancelOrphanCheck: () => void = () => {};

  readonly #home: string;

  readonly #restartFile: RestartFile<SavedMemory> | null;
  /** The `listen` message, with the changes of later messages. */
  #settings: Listen | null = null;

  constructor(home: string, restartFile: RestartFile<SavedMemory> | null) {
    this.#home = home;
    this.#restartFile = restartFile;
  }

  /** Serves the persistent regions of a crashed process on its port. Returns false if that fails. */
  async restore({ listen, port }: SavedMemory): Promise<boolean> {
    this.peakLentBytes = listen.lentBytes;
    await this.#listen({ ...listen, reservedPort: undefined, hasLost: true }, port);
    this.#exitWhenEmpty();
    return this.#memoryServer !== null;
  }

  #save(change: Partial<Listen> = {}): void {
    this.#settings &&= { ...this.#settings, ...change };
    if (this.#settings && this.#memoryServer)
      this.#restartFile?.save({ listen: this.#settings, port: this.#memoryServer.port });
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  onConnection(daemon: Socket): void {
    this.#daemons.add(daemon);
    this.#cancelOrphanCheck();
    daemon.on('error', () => {});
    daemon.once('close', () => {
      this.#daemons.delete(daemon);
      if (this.#daemons.size > 0) return;
      for (const done of this.#pending.values()) done(memoryErrors.TIMEOUT);
      this.#exitWhenEmpty();
    });
    readJsonLines<ToMemory>(daemon, (message) => this.#handleMessage(message));
    const port = this.#memoryServer?.port ?? 0;
    const { gpuBus = null } = this.#settings ?? {};
    const place = this.#listenAddress;
    this.#send({ kind: 'here', version, place, port, use: this.#usage(), gpuBus });
    this.#reportedCounts = '';
  }

  #send(message: FromMemory): void {
    for (const daemon of this.#daemons) writeJsonLine(daemon, message);
  }

  #usage(): MemoryUsage {
    const { lentBytes = 0, usedBytes = 0, count = 0 } = this.#regions ?? {};
    return {
      lentBytes,
      usedBytes,
      regions: count,
      persistentRegions: this.#regions?.persistent.count ?? 0,
      persistentNames: this.#regions?.persistent.names() ?? [],
      connections: this.#memoryServer?.connections ?? 0,
    };
  }

  #handleMessage(message: ToMemory): void {
    if ('lentBytes' in message)
      this.peakLentBytes = Math.max(this.peakLentBytes, message.lentBytes);
    switch (message.kind) {
      case 'listen':
        void this.#listen(message);
        break;
      case 'lend':
        if (this.#regions) this.#regions.lentBytes = message.lentBytes;
        this.#server = message.server;
        this.#save({ lentBytes: message.lentBytes, server: message.server });
        break;
      case 'credentials':
        this.#save({ credentials: message.credentials });
        this.#memoryServer?.useCredentials(message.credentials);
        this.#regions?.replicas?.removed([
          ...(message.credentials.removedNodes ?? []),
          ...(message.credentials.untrustedNodes ?? []),
        ]);
        break;
      case 'answer':
        this.#pending.get(message.id)?.(message.answer);
        break;
      case 'list':
        this.#list(message);
        break;
      case 'holds': {
        const { id } = message;
        this.#send({ kind: 'holding', id, holding: this.#regionRoleOf(message.handle) });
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
    const { regions, connections } = this.#usage();
    return regions === 0 && connections === 0;
  }

  /** Closes the server and the store, and lets the process exit. Never rejects. */
  async #end(): Promise<void> {
    this.#memoryServer?.close();
    await this.#updateLossMarker();
    await this.#store?.close();
    this.#ended.resolve();
  }

  /** Never rejects. */
  async #updateLossMarker(): Promise<void> {
    const regions = this.#regions;
    if (regions) await this.#lossMarker?.update(regions.count > regions.persistent.count);
  }

  /** Exits once the process has no regions and no clients, because a daemon may never reconnect. */
  #exitWhenEmpty(): void {
    this.#cancelOrphanCheck = this.#clock.after(orphanCheckMs, () => {
      if (this.#isEmpty) void this.#end();
      else this.#exitWhenEmpty();
    });
  }

  /** Sets up the regions, starts the server and reports the result to the daemon. Never rejects. */
  async #listen(message: Listen, fixedPort = message.place.port): Promise<void> {
    this.#settings = message;
    const { place, reservedPort, credentials } = message;
    this.#server = message.server;
    let regions: Regions;
    try {
      regions =
        message.gpuBus === null ? this.#hostRegions(message) : await this.#gpuRegions(message);
    } catch (error) {
      await this.#fail(error);
      return;
    }
    // Not at startup, because the GPU driver may run a program that creates its device files.
    restrictServerSyscalls();
    regions.lentBytes = message.lentBytes;
    if (message.hasLost || this.#lossMarker?.wasFound) regions.unknown = memoryErrors.CORRUPT;
    const memoryServer = new MemoryServer({
      regions,
      clock: this.#clock,
      socketsMax: openFilesMax() - otherFilesMax,
      requestCluster: (question, done) => this.#requestCluster(question, done),
      authFailed: (address) => this.#send({ kind: 'auth_failed', address }),
      forward: (key, head, payload, done) =>
        void this.#handleProcessCommand(key, head, payload).then(done),
      relays: new RegionRelays((key, criteria) => this.#accessFor(key, criteria)),
    });
    try {
      await this.#store?.open();
      const port = reservedPort ?? (await portFor({ ...place, port: fixedPort }));
      memoryServer.listen(
        place.host,
        port,
        credentials,
        reservedPort ? [firstListenerFd, firstListenerFd + 1] : [],
      );
    } catch (error) {
      await this.#fail(error);
      return;
    }
    this.#regions = regions;
    this.#memoryServer = memoryServer;
    this.#listenAddress = place;
    this.#save();
    this.#send({ kind: 'listening', port: memoryServer.port });
    void this.#store?.load();
    this.#reportUsage();
  }

  #openBackup({ handle, owner, sizeBytes }: BackedRegion, events: BackupEvents): BackupTransport {
    const { promise, resolve } = Promise.withResolvers<string | number>();
    this.#requestCluster(
      { kind: 'backup', handle: handleText(handle), owner, size: sizeBytes },
      resolve,
    );
    return connectBackup(handle, promise, events);
  }

  #regionRoleOf(text: string): RegionRole {
    const handle = parseHandle(text);
    const { replicas = null } = this.#regions ?? {};
    if (handle === undefined || replicas === null) return 'none';
    if (replicas.isPrimary(handle)) return 'primary';
    return replicas.isBackup(handle) ? 'backup' : 'none';
  }

  #hostRegions({ nodeId }: Listen): Regions {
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
        this.#send({ kind: 'problem', problem, details }),
    });
    this.#store = store;
    this.#lossMarker = new LossMarker(this.#home);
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
        this.#requestCluster({ kind: 'claim', handle: handleText(handle), claim }, (answer) => {
          const isAnswered = typeof answer === 'string';
          // The daemon passes on the controller's record as JSON.
          done(isAnswered ? (JSON.parse(answer) as ReplicaRecord | null) : undefined);
        }),
      open: (region, events) => this.#openBackup(region, events),
    });
  }

  async #gpuRegions({ nodeId, gpuBus }: Listen): Promise<Regions> {
    const { CudaMemory: Memory } = await import('../../apps/memory/cuda-memory.ts');
    const gpu = Memory.open(gpuBus ?? '');
    this.#gpu = gpu;
    const random = createSystemRandom();
    return new Regions({
      node: nodeNumber(nodeId),
      newKey: () => gpuKeyMin + newKey(random),
      isFree: (bytes) => bytes <= gpu.freeBytes,
      deviceMemory: gpu,
    });
  }

  async #fail(error: unknown): Promise<void> {
    const { message: problem, details = '' } = toMusterError(error);
    this.#send({ kind: 'failed', problem, details });
    await this.#end();
  }

  /** Handles a command for remote processes through the cluster's API. Never rejects. */
  async #handleProcessCommand(
    key: string,
    { command, handle }: Header,
    payload: Uint8Array,
  ): Promise<ForwardedResponse> {
    try {
      return await (await this.#remoteProcesses()).execute(key, command, handle, payload);
    } catch {
      return memoryErrors.TIMEOUT;
    }
  }

  async #remoteProcesses(): Promise<RemoteProcesses> {
    this.#processes ??= import('./remote-processes.ts').then(
      ({ RemoteProcesses: Processes }) => new Processes(),
    );
    const processes = await this.#processes;
    processes.server = this.#server;
    return processes;
  }

  /** Locates or places a region. A client without an API key acts as a local user of this node. */
  async #accessFor(key: string | null, criteria: AccessCriteria): Promise<RegionAccess> {
    if (key !== null) return await (await this.#remoteProcesses()).accessFor(key, criteria);
    const { gpu: _gpu, gpuIndex: _index, replicas: _replicas, ...local } = criteria;
    const { promise, resolve } = Promise.withResolvers<string | number>();
    this.#requestCluster({ kind: 'local', criteria: local }, resolve);
    const answer = await promise;
    // The daemon passes on the controller's response as JSON.
    if (typeof answer === 'string') return JSON.parse(answer) as RegionAccess;
    const text = localPlacementTexts[answer] ?? defaultErrorTexts[answer];
    throw new MemoryServerError(answer, text ?? '');
  }

  /**
   * Returns the memory that can still be lent: the system's free memory, minus the reserve for the
   * machine's owner, minus the pages of existing regions that are not resident yet.
   */
  #freeBytes(): number {
    const untouched = Math.max(0, (this.#regions?.usedBytes ?? 0) - process.memoryUsage.rss());
    return freemem() - untouched - totalmem() * reservedFraction;
  }

  /** Reports usage to the daemon whenever it changes, because task placement depends on it. */
  #reportUsage(): void {
    const use = this.#usage();
    const text = `${use.lentBytes} ${use.usedBytes} ${use.regions} ${use.persistentRegions} ${use.persistentNames?.join()}`;
    if (text !== this.#reportedUsage) this.#send({ kind: 'use', use });
    this.#reportedUsage = text;
    const counts = this.#memoryServer?.stats.counts;
    const countsText = JSON.stringify(counts);
    if (counts && countsText !== this.#reportedCounts) this.#send({ kind: 'counts', counts });
    this.#reportedCounts = countsText;
    void this.#updateLossMarker();
    // Exit when idle: a CUDA context uses several hundred MiB of GPU memory, and after a GPU reset
    // only a new process can use the device.
    this.#idleSeconds = this.#gpu !== null && this.#isEmpty ? this.#idleSeconds + 1 : 0;
    if (this.#idleSeconds > (this.#gpu?.isLost ? 0 : gpuIdleSecondsMax)) {
      void this.#end();
      return;
    }
    this.#clock.after(usagePollMs, () => this.#reportUsage());
  }

  #requestCluster(question: MemoryClusterRequest, done: (answer: string | number) => void): void {
    const digest = createHash('sha256').update(JSON.stringify(question)).digest('base64');
    this.#requestCount += 1;
    const id = this.#requestCount;
    const settle = (answer: string | number) => {
      cancel();
      this.#pending.delete(id);
      // Tickets are never cached: they expire after a minute and may be limited to one region.
      const isTicket = question.kind === 'key' && question.key.startsWith(ticketPrefix);
      const isCacheable = (question.kind === 'key' && !isTicket) || question.kind === 'node';
      const isUnverified = answer === memoryErrors.TIMEOUT && isCacheable;
      done(isUnverified ? this.#cachedName(digest) : answer);
      if (question.kind === 'still' && answer === memoryErrors.DENIED)
        this.#evictName(question.name);
      if (!isCacheable || isUnverified) return;
      this.#authCache.delete(digest);
      if (typeof answer === 'string') this.#cacheName(digest, answer);
    };
    const cancel = this.#clock.after(clusterTimeoutMs, () => settle(memoryErrors.TIMEOUT));
    this.#pending.set(id, settle);
    if (this.#daemons.size === 0) settle(memoryErrors.TIMEOUT);
    else this.#send({ kind: 'asked', id, question });
  }

  #cacheName(digest: string, name: string): void {
    this.#authCache.set(digest, { name, untilMs: this.#clock.now() + authCacheMs });
    const [oldest] = this.#authCache.keys();
    if (this.#authCache.size > memoryLimits.cachedCallersMax && oldest !== undefined)
      this.#authCache.delete(oldest);
  }

  #evictName(name: string): void {
    for (const [digest, cached] of this.#authCache)
      if (cached.name === name) this.#authCache.delete(digest);
  }

  #cachedName(digest: string): string | number {
    const cached = this.#authCache.get(digest);
    return cached && this.#clock.now() < cached.untilMs ? cached.name : memoryErrors.TIMEOUT;
  }

  #list({ id, cursor }: ToMemory & { readonly kind: 'list' }): void {
    const regions = this.#regions;
    const now = Math.floor(this.#clock.now() / 1000);
    const { slots = [], next = 0 } = regions?.list(cursor, null, listedMax) ?? {};
    const found = slots.flatMap((slot) => {
      if (!regions) return [];
      const { handle, size, ...info } = regions.infoOf(slot, null, now);
      const { label, lease, seconds, isPersistent, replicas, replicasNow } = info;
      const isBackup = regions.replicas?.isBackup(handle) ?? false;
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
    this.#send({ kind: 'regions', id, regions: found, next });
  }
}

function nodeNumber(nodeId: string): number {
  return Number.parseInt(nodeId.slice(0, 4), 16);
}

/** Returns an unguessable 47-bit region key. */
function newKey(random: RandomSource): number {
  return Buffer.from(random.bytes(6)).readUIntBE(0, 6) % gpuKeyMin;
}
