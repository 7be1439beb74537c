/**
 * The servers that a client may use, and the switch to another one when the current one fails.
 *
 * A machine that loses power does not close its connections. While requests are in progress, the
 * client therefore probes the current server, provided that it knows of another one.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { HttpConnections, HttpFailure, type HttpTarget } from './http-connections.ts';

const probeIntervalMs = 2000;
/** A leader that is unresponsive for this long has also lost its lease. */
const probeTimeoutMs = 3000;
/** Delay before the other servers are tried too, when the client first connects. */
const headStartMs = 500;

export interface Server {
  readonly origin: string;
  readonly connections: HttpConnections;
  /** The open WebSockets. */
  readonly sockets: Set<{ terminate(): void }>;
}

export class Servers {
  readonly #target: HttpTarget;
  readonly #known = new Map<string, Server>();
  #origins: readonly string[] = [];
  #current: Server;
  #check: Promise<void> | null = null;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(target: HttpTarget) {
    this.#target = target;
    this.#current = this.#serverAt(target.origin);
  }

  get current(): Server {
    return this.#current;
  }

  /** Sets the servers to which the client may switch. */
  setAlternatives(origins: readonly string[]): void {
    this.#origins = origins;
    if (origins.length === 0 || this.#isClosed) return;
    this.#timer ??= setInterval(() => {
      const { connections, sockets } = this.#current;
      if (connections.isBusy || sockets.size > 0) void this.check();
    }, probeIntervalMs).unref();
  }

  /** Switches to another server if the current one is down and the other is up. Never rejects. */
  check(): Promise<void> {
    this.#check ??= this.#switchIfDown().finally(() => {
      this.#check = null;
    });
    return this.#check;
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    for (const { connections } of this.#known.values()) connections.close();
  }

  async #switchIfDown(): Promise<void> {
    const former = this.#current;
    const others = this.#origins.filter((origin) => origin !== former.origin);
    if (others.length === 0 || (await probe(former).catch(() => null)) || this.#isClosed) return;
    const next = await Promise.any(others.map((origin) => probe(this.#serverAt(origin)))).catch(
      () => null,
    );
    if (next === null) return;
    this.#current = next;
    former.connections.abort(new HttpFailure('SERVER_ABANDONED', 'the server stopped responding'));
    for (const socket of former.sockets) socket.terminate();
  }

  #serverAt(origin: string): Server {
    const server = this.#known.get(origin) ?? {
      origin,
      connections: new HttpConnections({ ...this.#target, origin }),
      sockets: new Set(),
    };
    this.#known.set(origin, server);
    return server;
  }
}

/** Resolves with the server if it responds at all. */
async function probe(server: Server): Promise<Server> {
  await server.connections.exchange({
    method: 'GET',
    path: '/health',
    headers: {},
    responseTimeoutMs: 0,
    bodyIdleTimeoutMs: 0,
    signal: AbortSignal.timeout(probeTimeoutMs),
  });
  return server;
}

/**
 * Resolves with the first successful attempt, and aborts the others. The preferred origin gets a head
 * start. If all attempts fail, rejects with the error of the preferred one.
 */
export async function firstToRespond<Result>(
  preferred: string,
  others: readonly string[],
  attempt: (origin: string, signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const done = new AbortController();
  const { signal } = done;
  const first = attempt(preferred, signal);
  const later = others.map(async (origin) => {
    await delay(headStartMs, undefined, { signal });
    return await attempt(origin, signal);
  });
  try {
    return await Promise.any([first, ...later]).catch(() => first);
  } finally {
    done.abort();
  }
}

/** Parses the value of `controllersHeader`. */
export function originsIn(header: string): readonly string[] {
  return header.split(',').flatMap((address) => URL.parse(`https://${address}`)?.origin ?? []);
}
