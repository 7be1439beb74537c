/**
 * This process as the cluster sees it: a name, the progress of its calls, and a request that ends with it.
 */
import { randomBytes } from 'node:crypto';
import { basename } from 'node:path';
import { PassThrough } from 'node:stream';
import { type ProgramReport, reportIntervalMs } from '../core/tasks/programs/model.ts';
import { apiPath, type Transport } from './transport.ts';

const nameLengthMax = 60;

/** The state that all clients of this process share. */
export const program = {
  id: randomBytes(8).toString('hex'),
  // oxlint-disable-next-line eslint/no-restricted-properties -- the name belongs to the process
  name: basename(process.argv[1] ?? 'node').slice(0, nameLengthMax),
  function: '',
  doneCount: 0,
  /** For each run in progress, the number of calls that it has left, or null if that is unknown. */
  remaining: new Map<object, number | null>(),
  /** The same for the runs abandoned since the last one started, so a stopped program looks incomplete. */
  abandoned: [] as (number | null)[],
};

/** Returns the name under which lists show a function. */
export function functionName({ name }: { readonly name: string }): string {
  return name.slice(0, nameLengthMax) || '<anonymous>';
}

const exitHooks = new Set<() => void>();

function runExitHooks(): void {
  for (const hook of exitHooks) hook();
}

/** Calls `hook` when the program has nothing left to do. Returns a function that removes it. */
export function beforeExit(hook: () => void): () => void {
  // oxlint-disable-next-line eslint/no-restricted-properties -- the listener does not decide when to exit
  if (exitHooks.size === 0) process.on('beforeExit', runExitHooks);
  exitHooks.add(hook);
  return () => {
    exitHooks.delete(hook);
    // oxlint-disable-next-line eslint/no-restricted-properties -- removes the listener above
    if (exitHooks.size === 0) process.off('beforeExit', runExitHooks);
  };
}

function reportLine(): string {
  const { doneCount: done, remaining, abandoned } = program;
  const total = [...remaining.values(), ...abandoned].reduce<number | null>(
    (sum, left) => (sum === null || left === null ? null : sum + left),
    done,
  );
  const report: ProgramReport = {
    function: program.function,
    calls_done: done,
    calls_total: total,
  };
  return `${JSON.stringify(report)}\n`;
}

/**
 * Sends reports while a client has workers. If the process ends meanwhile, the system closes the connection,
 * and the controller cancels the workers. Reporting does not keep the process alive.
 */
export class Reporter {
  readonly #transport: Transport;
  readonly #isNeeded: () => boolean;
  #timer: NodeJS.Timeout | undefined;
  #request: { readonly body: PassThrough; readonly done: Promise<void> } | undefined;

  constructor(transport: Transport, isNeeded: () => boolean) {
    this.#transport = transport;
    this.#isNeeded = isNeeded;
  }

  /** Idempotent. */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#timer = setInterval(() => {
      if (this.#isNeeded()) this.#report();
      else void this.stop();
    }, reportIntervalMs).unref();
    this.#report();
  }

  /** Never rejects. */
  async stop(): Promise<void> {
    const request = this.#request;
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#request = undefined;
    request?.body.end(reportLine());
    // The timer keeps the process alive for the response, but not for an unreachable controller.
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, reportIntervalMs);
    await Promise.race([request?.done, promise]);
    clearTimeout(timer);
  }

  #report(): void {
    this.#request ??= this.#open();
    if (!this.#request.body.writableNeedDrain) this.#request.body.write(reportLine());
  }

  #open() {
    const body = new PassThrough();
    const path = apiPath('programs', program.id, 'reports');
    const done = this.#transport
      .open({ method: 'PUT', path, stream: body, responseTimeoutMs: 0, isBackground: true })
      .then(
        (response) => void response.resume(),
        // The next report opens another request.
        () => {},
      )
      .finally(() => {
        if (this.#request?.body === body) this.#request = undefined;
      });
    return { body, done };
  }
}
