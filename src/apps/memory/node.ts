/**
 * The daemon's side of remote memory: manages the memory process and relays its requests to the
 * cluster.
 */
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { memoryLimits } from '../../domain/memory/limits.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { memoryErrors } from './model/frames.ts';
import { noRequests, type RequestCounts } from './model/request-stats.ts';
import {
  type FromMemory,
  type MemoryClusterRequest,
  type MemoryListenAddress,
  type MemoryProcess,
  type MemoryProcesses,
  type MemoryRegion,
  type MemoryUsage,
  type RegionRole,
  type ReservedPort,
  revalidationOf,
  type ToMemory,
  ticketKeySeparator,
  ticketPrefix,
} from './ports.ts';

/** Delay between attempts to start the memory process. */
const retryMs = 5000;
/** Timeout for any message from the process, so that a hung process does not block the node. */
const responseTimeoutMs = 10_000;
/**
 * Timeout for the first message from a process that a previous daemon left running. It is longer
 * than `responseTimeoutMs`, because terminating that process on timeout loses its regions.
 */
const adoptTimeoutMs = 60_000;
/** The runtime cannot watch a listening socket without accepting from it, so the daemon polls. */
const firstClientPollMs = 200;
/** Lifetime of a ticket. */
const ticketMs = 60_000;

export interface NodeMemoryDeps {
  readonly processes: MemoryProcesses;
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeId: string;
  readonly version: string;
  readonly listenAddress: MemoryListenAddress;
  /** Holds the port until the first client. Undefined if the process must start at once. */
  reservePort(address: MemoryListenAddress): Promise<ReservedPort | undefined>;
  /** 0 disables lending. */
  readonly lentBytes: number;
  /**
   * If set, this instance lends GPU memory instead of host memory and starts its process on demand.
   * Returns the GPU to use and how much of its memory to lend, or null if no GPU is free.
   * @param buses If given, only the GPUs with these PCI bus ids are considered.
   */
  gpu?(buses?: readonly string[]): { readonly bus: string; readonly lentBytes: number } | null;
  /** The URL of this node's API server, `https://HOST:PORT`. */
  readonly server: string;
  credentials(): TlsCredentials;
  /** Returns 32 random hexadecimal digits. */
  newTicket(): string;
  /** Sends a request to the cluster. Rejects if the request is denied or fails. */
  requestCluster(question: MemoryClusterRequest): Promise<string>;
  /** Called when the port or the memory usage changes. */
  changed(): void;
  /** Called when the memory server rejects the credential of the client at this address. */
  authFailed(address: string): void;
}

type Hello = Extract<FromMemory, { kind: 'here' }>;
/** A response from the memory process to a request of the daemon. */
type ProcessResponse = Extract<FromMemory, { kind: 'regions' | 'holding' }>;
const unused: MemoryUsage = { lentBytes: 0, usedBytes: 0, regions: 0, connections: 0 };

/**
 * Manages the process that holds the memory which this node lends. The process outlives the daemon.
 * While it has regions or connections it is never replaced, regardless of its version.
 */
export class NodeMemory {
  readonly #deps: NodeMemoryDeps;
  #current: MemoryProcess | null = null;
  #reserved: ReservedPort | undefined;
  #port = 0;
  #use = unused;
  #counts = noRequests;
  /** The PCI bus id of the GPU whose memory the process lends, if it is known. */
  #gpuBus: string | null = null;
  #starting: Promise<void> | null = null;
  /** Why the process failed to start. */
  #problem = '';
  #isStopped = false;
  /** Whether a process has exited while it held regions. */
  #hasLost = false;
  #cancelRetry: () => void = () => {};
  #requestCount = 0;
  readonly #requests = new Map<number, (response: ProcessResponse) => void>();
  /** Issued tickets, with the name that each one authenticates. */
  readonly #tickets = new Map<string, { readonly name: string; readonly untilMs: number }>();

  constructor(deps: NodeMemoryDeps) {
    this.#deps = deps;
  }

  /** The memory server's port, or 0 if no client can connect. */
  get port(): number {
    return this.#reserved?.port ?? this.#port;
  }

  /** Whether the node lends host memory, even if its process is restarting. */
  get isLending(): boolean {
    return this.#deps.lentBytes > 0;
  }

  get use(): MemoryUsage {
    return this.#use;
  }

  /** The request counters of the current process. They are up to a second old. */
  get counts(): RequestCounts {
    return this.#counts;
  }

  /**
   * Adopts the process of a previous daemon, or waits for the first client of host memory. Never rejects.
   */
  async start(): Promise<void> {
    const { processes, version, listenAddress: place, server, log, credentials, gpu } = this.#deps;
    const found = await processes.find().catch(() => []);
    for (const memory of found) {
      const hello = await this.#attach(memory, () => {}, adoptTimeoutMs);
      const isEmpty = hello?.use.regions === 0 && hello.use.connections === 0;
      const lentBytes = gpu ? (hello?.use.lentBytes ?? 0) : this.#deps.lentBytes;
      const isSame =
        hello?.version === version &&
        hello.place?.host === place.host &&
        hello.place.port === place.port;
      if (hello === null || hello.port === 0 || (isEmpty && (!isSame || lentBytes === 0))) {
        memory.end({ kind: 'end' });
        continue;
      }
      this.#current = memory;
      this.#port = hello.port;
      this.#gpuBus = hello.gpuBus;
      this.#use = { ...hello.use, lentBytes };
      memory.send({ kind: 'lend', lentBytes, server });
      memory.send({ kind: 'credentials', credentials: credentials() });
      if (!isSame) {
        const { regions, connections } = hello.use;
        log.info('keeping the existing memory process because it is in use', {
          regions,
          connections,
          of: hello.version,
        });
      }
      return;
    }
    if (!gpu && this.isLending) await this.#launchOnFirstUse(found.length > 0);
  }

  /** @param isReplacement The previous process may hold the port for another moment. */
  async #launchOnFirstUse(isReplacement: boolean): Promise<void> {
    const { reservePort, listenAddress, lentBytes, clock } = this.#deps;
    // After a failure, the process reports why it cannot listen.
    const reserved = isReplacement
      ? undefined
      : await reservePort(listenAddress).catch(() => undefined);
    if (reserved === undefined) return await this.#launch();
    if (this.#isStopped) return reserved.close();
    this.#reserved = reserved;
    this.#use = { ...unused, lentBytes };
    const poll = () => {
      if (reserved.hasClient()) void this.#launch();
      else this.#cancelRetry = clock.after(firstClientPollMs, poll);
    };
    poll();
  }

  #releasePort(): void {
    this.#reserved?.close();
    this.#reserved = undefined;
  }

  /**
   * Starts the process if it is not running. Rejects with UNAVAILABLE if it cannot start.
   * @param buses If given, the process must lend one of the GPUs with these PCI bus ids.
   */
  async ready(buses?: readonly string[]): Promise<void> {
    if (this.#port === 0) {
      this.#starting ??= this.#launch(buses).finally(() => {
        this.#starting = null;
      });
      await this.#starting;
    }
    if (this.#port > 0 && buses?.includes(this.#gpuBus) !== false) return;
    throw new MusterError('UNAVAILABLE', 'this type of memory is not available on the node', {
      details: this.#port > 0 ? 'the node lends the memory of a different GPU' : this.#problem,
    });
  }

  /** Disconnects from the process, which keeps running if it has regions or connections. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    this.#releasePort();
    this.#current?.send({ kind: 'retire' });
    this.#current?.release();
  }

  /**
   * Terminates the process with all its regions. Used when the node leaves the cluster or stops all
   * work.
   */
  end(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    this.#releasePort();
    this.#current?.end({ kind: 'end' });
  }

  credentialsChanged(): void {
    this.#current?.send({ kind: 'credentials', credentials: this.#deps.credentials() });
  }

  /** Issues a ticket that authenticates `name` to this node's memory server for one minute. */
  ticketFor(name: string, keyId?: string): string {
    const { clock, newTicket } = this.#deps;
    const nowMs = clock.now();
    for (const [ticket, { untilMs }] of this.#tickets) {
      if (untilMs > nowMs && this.#tickets.size < memoryLimits.memoryTicketsMax) break;
      this.#tickets.delete(ticket);
    }
    const ticket = `${ticketPrefix}${newTicket()}${keyId ? ticketKeySeparator + keyId : ''}`;
    this.#tickets.set(ticket, { name, untilMs: nowMs + ticketMs });
    return ticket;
  }

  /**
   * Returns this node's role for a replicated region. Rejects with UNAVAILABLE if the process does
   * not respond.
   */
  async roleOf(handle: string): Promise<RegionRole> {
    if (this.#reserved) return 'none';
    const found = await this.#request((id) => ({ kind: 'holds', id, handle }));
    if (found?.kind === 'holding') return found.holding;
    throw new MusterError('UNAVAILABLE', "the node's memory process is not responding");
  }

  /** Lists up to `memoryLimits.memoryRegionsListedMax` regions. */
  async list(): Promise<readonly MemoryRegion[]> {
    const all: MemoryRegion[] = [];
    let cursor = 0;
    do {
      const from = cursor;
      const found = await this.#request((id) => ({ kind: 'list', id, cursor: from }));
      if (found?.kind !== 'regions') break;
      all.push(...found.regions);
      cursor = found.next;
    } while (cursor > 0 && all.length < memoryLimits.memoryRegionsListedMax);
    return all.slice(0, memoryLimits.memoryRegionsListedMax);
  }

  /**
   * Sends a request to the process. Returns null if there is no process or it does not respond in
   * time.
   */
  async #request(question: (id: number) => ToMemory): Promise<ProcessResponse | null> {
    if (this.#current === null) return null;
    const { promise, resolve } = Promise.withResolvers<ProcessResponse | null>();
    this.#requestCount += 1;
    const id = this.#requestCount;
    this.#requests.set(id, resolve);
    const cancel = this.#deps.clock.after(responseTimeoutMs, () => resolve(null));
    this.#current.send(question(id));
    return await promise.finally(() => {
      cancel();
      this.#requests.delete(id);
    });
  }

  /** Starts the process. For host memory, retries later on failure. Never rejects. */
  async #launch(buses?: readonly string[]): Promise<void> {
    const { processes, clock, log, credentials, ...config } = this.#deps;
    const { nodeId, listenAddress: place, server, gpu } = config;
    const device = gpu?.(buses);
    const lentBytes = device?.lentBytes ?? (gpu ? 0 : config.lentBytes);
    this.#problem = 'no GPU is free, or GPU memory lending is disabled';
    if (lentBytes === 0) return;
    try {
      const memory = await processes.start(this.#reserved?.sockets);
      if (this.#endIfStopped(memory)) return;
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      // The process may exit before the promise is awaited.
      promise.catch(() => memory.end({ kind: 'end' }));
      await this.#attach(memory, (message) => {
        if (message.kind === 'listening') resolve(message.port);
        if (message.kind !== 'failed') return;
        const { problem, details } = message;
        reject(new MusterError('UNAVAILABLE', problem, { details }));
      });
      const reservedPort = this.#reserved?.port;
      const settings = {
        nodeId,
        place,
        reservedPort,
        lentBytes,
        server,
        credentials: credentials(),
      };
      const hasLost = this.#hasLost;
      memory.send({ kind: 'listen', ...settings, gpuBus: device?.bus ?? null, hasLost });
      const cancel = clock.after(responseTimeoutMs, () =>
        reject(new Error('the memory process did not respond')),
      );
      const port = await promise.finally(cancel);
      if (this.#endIfStopped(memory)) return;
      this.#port = port;
      this.#gpuBus = device?.bus ?? null;
      // Set `lentBytes` now. The process reports it shortly, but callers that waited for the start
      // need it immediately.
      this.#use = { ...this.#use, lentBytes };
      this.#current = memory;
      // They may have changed while the process was starting.
      this.credentialsChanged();
      this.#deps.changed();
    } catch (error) {
      const { message, details = '' } = toMusterError(error);
      this.#problem = details === '' ? message : `${message}: ${details}`;
      this.#use = unused;
      log.warn('memory process failed to start', { problem: this.#problem });
      if (!gpu) this.#retryLater();
    } finally {
      this.#releasePort();
    }
  }

  /**
   * Terminates a process that started after shutdown began, and returns whether it did. Otherwise
   * the next daemon would not find the process, and would start a second one for the same
   * persistent regions.
   */
  #endIfStopped(memory: MemoryProcess): boolean {
    if (this.#isStopped) memory.end({ kind: 'end' });
    return this.#isStopped;
  }

  #retryLater(): void {
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => void this.#launch());
  }

  /**
   * Subscribes to the process's messages. Resolves with its hello message, or null on exit or
   * timeout.
   */
  async #attach(
    memory: MemoryProcess,
    onMessage: (message: FromMemory) => void,
    timeoutMs = responseTimeoutMs,
  ): Promise<Hello | null> {
    const { promise, resolve } = Promise.withResolvers<Hello | null>();
    memory.listen(
      (message) => {
        if (message.kind === 'here') resolve(message);
        else if (message.kind === 'uncaught_error') {
          this.#deps.log.error('uncaught exception in the memory process', {
            error: message.error,
          });
        } else if (message.kind === 'asked') void this.#handleRequest(memory, message);
        else if (message.kind === 'auth_failed') this.#deps.authFailed(message.address);
        else if (message.kind === 'problem') {
          const { problem, details } = message;
          this.#deps.log.warn('persistent region storage error', {
            problem,
            details,
          });
        } else if (message.kind === 'regions' || message.kind === 'holding')
          this.#requests.get(message.id)?.(message);
        else if (message.kind === 'counts') this.#counts = message.counts;
        else if (message.kind === 'use') {
          this.#use = message.use;
          this.#deps.changed();
        }
        onMessage(message);
      },
      () => {
        resolve(null);
        onMessage({ kind: 'failed', problem: 'the memory process exited', details: '' });
        if (this.#current !== memory || this.#isStopped) return;
        const isGpu = this.#deps.gpu !== undefined;
        this.#hasLost ||= this.#use.regions > 0;
        if (!isGpu || this.#use.regions > 0) {
          this.#deps.log.warn('memory process exited; all of its non-persistent regions are lost');
        }
        this.#current = null;
        this.#port = 0;
        this.#use = unused;
        this.#counts = noRequests;
        this.#deps.changed();
        if (!isGpu) this.#retryLater();
      },
    );
    const cancel = this.#deps.clock.after(timeoutMs, () => resolve(null));
    return await promise.finally(cancel);
  }

  /** Handles a request from the memory process and sends the response. Never rejects. */
  async #handleRequest(
    memory: MemoryProcess,
    { id, question }: Extract<FromMemory, { kind: 'asked' }>,
  ): Promise<void> {
    memory.send({ kind: 'answer', id, answer: await this.#responseFor(question) });
  }

  async #responseFor(question: MemoryClusterRequest): Promise<string | number> {
    if (question.kind === 'key' && question.key.startsWith(ticketPrefix))
      return await this.#redeem(question.key);
    try {
      return await this.#deps.requestCluster(question);
    } catch (error) {
      return codes[toMusterError(error).code] ?? memoryErrors.TIMEOUT;
    }
  }

  /** Like an open connection, a ticket ends with its holder's access, but outlasts a lost controller. */
  async #redeem(key: string): Promise<string | number> {
    const ticket = this.#tickets.get(key);
    if (!ticket || this.#deps.clock.now() >= ticket.untilMs) return memoryErrors.DENIED;
    const access = await this.#responseFor(revalidationOf(ticket.name, key));
    return access === memoryErrors.DENIED ? access : ticket.name;
  }
}

const codes: Readonly<Partial<Record<string, number>>> = {
  UNAUTHENTICATED: memoryErrors.DENIED,
  PERMISSION_DENIED: memoryErrors.DENIED,
  INVALID_ARGUMENT: memoryErrors.INVALID,
  UNSATISFIABLE: memoryErrors.NOMEM,
  NOT_FOUND: memoryErrors.NOTFOUND,
  DATA_LOSS: memoryErrors.CORRUPT,
  RESOURCE_EXHAUSTED: memoryErrors.NOMEM,
};
