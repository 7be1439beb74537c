import { fork } from 'node:child_process';
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';

/** What to send, how, and for how long. */
export interface Load {
  /** Absent: 127.0.0.1. */
  readonly host?: string;
  readonly port: number;
  /** Keep-alive connections, each with one request under way at a time. */
  readonly connections: number;
  /** Ends earlier when so many requests were answered. */
  readonly seconds: number;
  readonly requestsMax: number;
  /** A whole HTTP/1.1 request, sent again and again. */
  readonly request: string;
}

export interface LoadFigures {
  readonly requests: number;
  readonly requestsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Answers with another status than 2xx. */
  readonly refused: number;
}

/** Applies the load from a process of its own: in the server's process it would measure itself. */
export async function applyLoad(load: Load): Promise<LoadFigures> {
  const child = fork(import.meta.filename);
  child.send(load);
  const [figures] = await once(child, 'message');
  child.kill();
  // The child below sends nothing else.
  return figures as LoadFigures;
}

interface Budget {
  requestsLeft: number;
  readonly spent: PromiseWithResolvers<void>;
}

/** One connection. Answers are cut by their content-length; nothing else of them is looked at. */
class Client {
  readonly latenciesMs: number[] = [];
  refused = 0;
  readonly #socket: TLSSocket;
  readonly #request: Buffer;
  readonly #budget: Budget;
  /** The start of an answer whose head is not whole. */
  #head = '';
  /** What is still to come of an answer. */
  #bytesLeft = 0;
  #sentMs = 0;

  constructor(socket: TLSSocket, request: string, budget: Budget) {
    this.#socket = socket;
    this.#budget = budget;
    this.#request = Buffer.from(request);
    socket.on('data', (chunk: Buffer) => this.#take(chunk));
  }

  send(): void {
    this.#sentMs = performance.now();
    this.#socket.write(this.#request);
  }

  /** Of a long answer only the head is looked at: reading it must not cost more than making it. */
  #take(chunk: Buffer): void {
    if (this.#bytesLeft > 0) {
      this.#bytesLeft -= chunk.length;
    } else {
      this.#head += chunk.toString('latin1');
      const headEnd = this.#head.indexOf('\r\n\r\n');
      if (headEnd < 0) return;
      const length = /content-length: (\d+)/i.exec(this.#head)?.[1];
      this.#bytesLeft = headEnd + 4 + Number(length) - this.#head.length;
      if (!this.#head.startsWith('HTTP/1.1 2')) this.refused += 1;
      this.#head = '';
    }
    if (this.#bytesLeft > 0) return;
    this.latenciesMs.push(performance.now() - this.#sentMs);
    this.#budget.requestsLeft -= 1;
    if (this.#budget.requestsLeft > 0) this.send();
    else this.#budget.spent.resolve();
  }
}

async function run(load: Load): Promise<LoadFigures> {
  const { host = '127.0.0.1', port, connections, seconds, requestsMax, request } = load;
  const budget = { requestsLeft: requestsMax, spent: Promise.withResolvers<void>() };
  const clients = await Promise.all(
    Array.from({ length: connections }, async () => {
      const socket = connect({ port, host, rejectUnauthorized: false });
      await once(socket, 'secureConnect');
      return new Client(socket, request, budget);
    }),
  );
  for (const client of clients) client.send();
  const startMs = performance.now();
  const time = new Promise<void>((resolve) => setTimeout(resolve, seconds * 1000));
  await Promise.race([time, budget.spent.promise]);
  const tookSeconds = (performance.now() - startMs) / 1000;
  const latencies = clients.flatMap((client) => client.latenciesMs).toSorted((a, b) => a - b);
  const at = (share: number) => latencies[Math.floor(latencies.length * share)] ?? 0;
  return {
    requests: latencies.length,
    requestsPerSecond: latencies.length / tookSeconds,
    p50Ms: at(0.5),
    p99Ms: at(0.99),
    refused: clients.reduce((sum, client) => sum + client.refused, 0),
  };
}

if (import.meta.main && process.send !== undefined) {
  process.once('message', (load: Load) => {
    void run(load).then((figures) => process.send?.(figures));
  });
}
