/** An HTTPS load generator that runs in a child process. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';

/** Parameters of a load test. */
export interface Load {
  /** Defaults to 127.0.0.1. */
  readonly host?: string;
  readonly port: number;
  /** Number of keep-alive connections. Each has one request in flight. */
  readonly connections: number;
  /** Duration. The test ends early after `requestsMax` responses. */
  readonly seconds: number;
  readonly requestsMax: number;
  /** A complete HTTP/1.1 request, sent repeatedly. */
  readonly request: string;
}

export interface LoadFigures {
  readonly requests: number;
  readonly requestsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Number of responses with a non-2xx status. */
  readonly refused: number;
}

/** Generates the load in a child process, so that it does not distort the server's measurements. */
export async function applyLoad(load: Load): Promise<LoadFigures> {
  const child = fork(import.meta.filename);
  child.send(load);
  const [figures] = await once(child, 'message');
  child.kill();
  // The child process (below) sends only this type.
  return figures as LoadFigures;
}

interface Budget {
  requestsLeft: number;
  readonly exhausted: PromiseWithResolvers<void>;
}

/** One connection. It frames responses by Content-Length and ignores their bodies. */
class Client {
  readonly latenciesMs: number[] = [];
  refused = 0;
  readonly #socket: TLSSocket;
  readonly #request: Buffer;
  readonly #budget: Budget;
  /** The incomplete response head received so far. */
  #head = '';
  /** Bytes of the current response that have not arrived yet. */
  #bytesLeft = 0;
  #sentMs = 0;

  constructor(socket: TLSSocket, request: string, budget: Budget) {
    this.#socket = socket;
    this.#budget = budget;
    this.#request = Buffer.from(request);
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
  }

  send(): void {
    this.#sentMs = performance.now();
    this.#socket.write(this.#request);
  }

  /** Parses only the head, so that reading a large response costs less than producing it. */
  #onData(chunk: Buffer): void {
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
    else this.#budget.exhausted.resolve();
  }
}

async function run(load: Load): Promise<LoadFigures> {
  const { host = '127.0.0.1', port, connections, seconds, requestsMax, request } = load;
  const budget = { requestsLeft: requestsMax, exhausted: Promise.withResolvers<void>() };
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
  await Promise.race([time, budget.exhausted.promise]);
  const tookSeconds = (performance.now() - startMs) / 1000;
  const latencies = clients.flatMap((client) => client.latenciesMs).toSorted((a, b) => a - b);
  const percentile = (fraction: number) => latencies[Math.floor(latencies.length * fraction)] ?? 0;
  return {
    requests: latencies.length,
    requestsPerSecond: latencies.length / tookSeconds,
    p50Ms: percentile(0.5),
    p99Ms: percentile(0.99),
    refused: clients.reduce((sum, client) => sum + client.refused, 0),
  };
}

if (import.meta.main && process.send !== undefined) {
  process.once('message', (load: Load) => {
    void run(load).then((figures) => process.send?.(figures));
  });
}
