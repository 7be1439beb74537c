import type { TlsCredentials } from '../cluster/identity/ports.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { Log } from '../lib/ports/log.ts';
import { memoryErrors } from './model/frames.ts';
import {
  type FromMemory,
  type MemoryPlace,
  type MemoryProcess,
  type MemoryProcesses,
  type MemoryQuestion,
  type MemoryRegion,
  type MemoryUse,
  type RegionHolding,
  type ToMemory,
  ticketMark,
} from './ports.ts';

/** Between two attempts to start it. */
const retryMs = 5000;
/** What it may take to say anything: one that hangs must not hold up the node. */
const answerMs = 10_000;
/** The same of one that an earlier daemon has left: it is ended then, with all that it may have. */
const foundMs = 60_000;
/** Who was told the way has to come within this time. */
const ticketMs = 60_000;

export interface NodeMemoryDeps {
  readonly processes: MemoryProcesses;
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeId: string;
  readonly version: string;
  readonly place: MemoryPlace;
  /** 0: none is lent. */
  readonly lentBytes: number;
  /**
   * For memory of a GPU instead of the machine's, and only once somebody asks for it: which one now, and how
   * much of it; null: none is free.
   */
  gpu?(): { readonly bus: string; readonly lentBytes: number } | null;
  /** `https://HOST:PORT` of this node. */
  readonly server: string;
  credentials(): TlsCredentials;
  /** Thirty-two random hexadecimal digits. */
  newTicket(): string;
  /** Asks the cluster. Rejects when it does not know, or says no. */
  ask(question: MemoryQuestion): Promise<string>;
  /** Its port or what it has lent is different. */
  changed(): void;
}

type Hello = Extract<FromMemory, { kind: 'here' }>;
/** What answers a question of the daemon. */
type Told = Extract<FromMemory, { kind: 'regions' | 'holding' }>;
const unused: MemoryUse = { lentBytes: 0, usedBytes: 0, regions: 0, connections: 0 };

/**
 * The memory that this node lends to programs, held by a process that goes on without the daemon. One that
 * has regions or connections is never replaced, whatever version it is of.
 */
export class NodeMemory {
  readonly #deps: NodeMemoryDeps;
  #current: MemoryProcess | null = null;
  #port = 0;
  #use = unused;
  #starting: Promise<void> | null = null;
  /** Why it did not start. */
  #problem = '';
  #isStopped = false;
  /** Has one ended with regions? */
  #hasLost = false;
  #cancelRetry: () => void = () => {};
  #requestCount = 0;
  readonly #requests = new Map<number, (told: Told) => void>();
  /** Who may say who they are by a ticket. */
  readonly #tickets = new Map<string, { readonly name: string; readonly untilMs: number }>();

  constructor(deps: NodeMemoryDeps) {
    this.#deps = deps;
  }

  /** 0: it lends none. */
  get port(): number {
    return this.#port;
  }

  get use(): MemoryUse {
    return this.#use;
  }

  /** Takes up what an earlier daemon has left. Never rejects. */
  async start(): Promise<void> {
    const { processes, version, place, server, log, credentials, gpu } = this.#deps;
    const found = await processes.find().catch(() => []);
    for (const memory of found) {
      const hello = await this.#attend(memory, () => {}, foundMs);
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
      this.#use = { ...hello.use, lentBytes };
      memory.tell({ kind: 'lend', lentBytes, server });
      memory.tell({ kind: 'credentials', credentials: credentials() });
      if (!isSame) {
        const { regions, connections } = hello.use;
        log.info('remote memory goes on as it was', { regions, connections, of: hello.version });
      }
      return;
    }
    if (!gpu) await this.#begin();
  }

  /** Starts it, where it waits for somebody to ask. Rejects with UNAVAILABLE: it does not work. */
  async ready(): Promise<void> {
    if (this.#port > 0) return;
    this.#starting ??= this.#begin().finally(() => {
      this.#starting = null;
    });
    await this.#starting;
    if (this.#port > 0) return;
    throw new MusterError('UNAVAILABLE', 'this node lends no such memory now', {
      details: this.#problem,
    });
  }

  /** Lets go of it: it goes on while it holds something. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    this.#current?.tell({ kind: 'retire' });
    this.#current?.release();
  }

  /** Ends it with all regions, for a node that leaves its cluster or ends all work. */
  end(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    this.#current?.end({ kind: 'end' });
  }

  credentialsChanged(): void {
    this.#current?.tell({ kind: 'credentials', credentials: this.#deps.credentials() });
  }

  /** What shows that somebody is who they are, to the memory of this node, for a minute. */
  ticketFor(name: string): string {
    const { clock, newTicket } = this.#deps;
    const nowMs = clock.now();
    for (const [ticket, { untilMs }] of this.#tickets) {
      if (untilMs > nowMs && this.#tickets.size < limits.memoryTicketsMax) break;
      this.#tickets.delete(ticket);
    }
    const ticket = `${ticketMark}${newTicket()}`;
    this.#tickets.set(ticket, { name, untilMs: nowMs + ticketMs });
    return ticket;
  }

  /** What it has of a region that is on two machines. Rejects with UNAVAILABLE while it does not say so. */
  async holdingOf(handle: string): Promise<RegionHolding> {
    const found = await this.#request((id) => ({ kind: 'holds', id, handle }));
    if (found?.kind === 'holding') return found.holding;
    throw new MusterError('UNAVAILABLE', 'the memory of this node does not answer');
  }

  /** Some thousand regions at most. */
  async list(): Promise<readonly MemoryRegion[]> {
    const all: MemoryRegion[] = [];
    let cursor = 0;
    do {
      const from = cursor;
      const found = await this.#request((id) => ({ kind: 'list', id, cursor: from }));
      if (found?.kind !== 'regions') break;
      all.push(...found.regions);
      cursor = found.next;
    } while (cursor > 0 && all.length < limits.memoryRegionsListedMax);
    return all.slice(0, limits.memoryRegionsListedMax);
  }

  /** Null: it does not answer. */
  async #request(question: (id: number) => ToMemory): Promise<Told | null> {
    if (this.#current === null) return null;
    const { promise, resolve } = Promise.withResolvers<Told | null>();
    this.#requestCount += 1;
    const id = this.#requestCount;
    this.#requests.set(id, resolve);
    const cancel = this.#deps.clock.after(answerMs, () => resolve(null));
    this.#current.tell(question(id));
    return await promise.finally(() => {
      cancel();
      this.#requests.delete(id);
    });
  }

  /** Never rejects. */
  async #begin(): Promise<void> {
    const { processes, clock, log, credentials, ...told } = this.#deps;
    const { nodeId, place, server, gpu } = told;
    const card = gpu?.();
    const lentBytes = card?.lentBytes ?? (gpu ? 0 : told.lentBytes);
    this.#problem = 'it has no GPU that is free, or its owner lends none of it';
    if (lentBytes === 0) return;
    try {
      const memory = await processes.start();
      if (this.#isTooLate(memory)) return;
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      // It may end before it is asked anything.
      promise.catch(() => memory.end({ kind: 'end' }));
      await this.#attend(memory, (message) => {
        if (message.kind === 'listening') resolve(message.port);
        if (message.kind !== 'failed') return;
        const { problem, details } = message;
        reject(new MusterError('UNAVAILABLE', problem, { details }));
      });
      const settings = { nodeId, place, lentBytes, server, credentials: credentials() };
      const hasLost = this.#hasLost;
      memory.tell({ kind: 'listen', ...settings, gpuBus: card?.bus ?? null, hasLost });
      const cancel = clock.after(answerMs, () => reject(new Error('it does not answer')));
      const port = await promise.finally(cancel);
      if (this.#isTooLate(memory)) return;
      this.#port = port;
      // It says so itself a moment later; who has waited for it asks now.
      this.#use = { ...this.#use, lentBytes };
      this.#current = memory;
      this.#deps.changed();
    } catch (error) {
      const { message, details = '' } = toMusterError(error);
      this.#problem = details === '' ? message : `${message}: ${details}`;
      log.warn('this node lends no memory to programs now', { problem: this.#problem });
      if (!gpu) this.#retryLater();
    }
  }

  /** Ends one that nobody knows: the next daemon starts another one for what is on the disk. */
  #isTooLate(memory: MemoryProcess): boolean {
    if (this.#isStopped) memory.end({ kind: 'end' });
    return this.#isStopped;
  }

  #retryLater(): void {
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => void this.#begin());
  }

  /** Listens to it. Resolves with its first word; null: it has gone. */
  async #attend(
    memory: MemoryProcess,
    also: (message: FromMemory) => void,
    timeoutMs = answerMs,
  ): Promise<Hello | null> {
    const { promise, resolve } = Promise.withResolvers<Hello | null>();
    memory.listen(
      (message) => {
        if (message.kind === 'here') resolve(message);
        else if (message.kind === 'uncaught_error') {
          this.#deps.log.error('uncaught exception in the memory process', {
            error: message.error,
          });
        } else if (message.kind === 'asked') void this.#answer(memory, message);
        else if (message.kind === 'problem') {
          const { problem, details } = message;
          this.#deps.log.warn('remote memory that survives a reboot has a problem', {
            problem,
            details,
          });
        } else if (message.kind === 'regions' || message.kind === 'holding')
          this.#requests.get(message.id)?.(message);
        else if (message.kind === 'use') {
          this.#use = message.use;
          this.#deps.changed();
        }
        also(message);
      },
      () => {
        resolve(null);
        also({ kind: 'failed', problem: 'it ended', details: '' });
        if (this.#current !== memory || this.#isStopped) return;
        const isGpu = this.#deps.gpu !== undefined;
        this.#hasLost ||= this.#use.regions > 0;
        if (!isGpu || this.#use.regions > 0) {
          this.#deps.log.warn(
            'the process with remote memory ended: its regions are lost, but for those on the disk',
          );
        }
        this.#current = null;
        this.#port = 0;
        this.#use = unused;
        this.#deps.changed();
        if (!isGpu) this.#retryLater();
      },
    );
    const cancel = this.#deps.clock.after(timeoutMs, () => resolve(null));
    return await promise.finally(cancel);
  }

  /** Never rejects. */
  async #answer(
    memory: MemoryProcess,
    { id, question }: Extract<FromMemory, { kind: 'asked' }>,
  ): Promise<void> {
    memory.tell({ kind: 'answer', id, answer: await this.#answerTo(question) });
  }

  async #answerTo(question: MemoryQuestion): Promise<string | number> {
    if (question.kind === 'key' && question.key.startsWith(ticketMark)) {
      const ticket = this.#tickets.get(question.key);
      const isGood = ticket !== undefined && this.#deps.clock.now() < ticket.untilMs;
      return isGood ? ticket.name : memoryErrors.DENIED;
    }
    try {
      return await this.#deps.ask(question);
    } catch (error) {
      return codes[toMusterError(error).code] ?? memoryErrors.TIMEOUT;
    }
  }
}

const codes: Readonly<Partial<Record<string, number>>> = {
  UNAUTHENTICATED: memoryErrors.DENIED,
  PERMISSION_DENIED: memoryErrors.DENIED,
  NOT_FOUND: memoryErrors.NOTFOUND,
  RESOURCE_EXHAUSTED: memoryErrors.NOMEM,
};
