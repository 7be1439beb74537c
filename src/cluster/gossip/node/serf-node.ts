import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type {
  ByteStream,
  ByteStreamHandlers,
  Datagrams,
  Streams,
} from '../../../lib/ports/network.ts';
import type { SnapshotFile } from '../../inventory/ports.ts';
import type { Coordinate } from '../model/serf/coordinates.ts';
import type { KeyOperation, KeyResult } from '../model/serf/internal-queries.ts';
import type { QueryRequest } from '../model/serf/queries.ts';
import { Serf } from '../model/serf/serf.ts';
import type {
  IncomingQuery,
  Member,
  MemberChange,
  SerfOptions,
  SerfOutput,
  Tags,
} from '../model/serf/serf-types.ts';
import { Snapshot } from '../model/serf/snapshot.ts';
import type { Address } from '../model/swim/address.ts';
import type { JoinResult } from '../model/swim/swim.ts';
import type { SwimInput } from '../model/swim/swim-types.ts';
import { StreamDecoder } from '../model/wire/stream.ts';

/** What a node tells as it happens. Handlers run one after the other and must be quick. */
export interface SerfHandlers {
  memberChanged?(change: MemberChange, member: Member): void;
  userEvent?(event: Extract<SerfOutput, { type: 'userEvent' }>): void;
  /** A query to answer, with `respond`, or not. */
  query?(query: IncomingQuery): void;
  /** The key ring changed: keep it. */
  keysChanged?(): void;
  /** Another node has our name, and keeps it. This node has stopped taking part. */
  nameLost?(): void;
}

export interface SerfNodeDeps {
  /** All but the snapshot, which comes from `snapshotFile`. */
  readonly serf: Omit<SerfOptions, 'snapshot'>;
  readonly datagrams: Datagrams;
  readonly streams: Streams;
  readonly clock: Clock;
  readonly log: Log;
  readonly handlers: SerfHandlers;
  /** Null: nothing is remembered over a restart. */
  readonly snapshotFile: SnapshotFile | null;
  /** Look for the nodes of the snapshot even after a graceful leave. */
  readonly rejoinAfterLeave?: boolean;
}

/** What came of a query. */
export interface QueryResult {
  readonly acks: readonly string[];
  readonly responses: readonly { readonly from: string; readonly payload: Uint8Array }[];
}

/** Drives Serf's machine: time, sockets and the snapshot file go in, packets and news come out. */
export class SerfNode {
  readonly #deps: SerfNodeDeps;
  #serf: Serf | undefined;
  #cancelTimer: () => void = () => {};
  #timerAt = Infinity;
  #lastRequest = 0;
  /** Streams of others that wait for our answer, by exchange. */
  readonly #requests = new Map<number, ByteStream>();
  #isRunning = false;
  #left: (() => void) | undefined;
  /** Ends the commands that still wait for the machine. */
  readonly #waiting = new Set<(error: MusterError) => void>();
  #snapshotWritten: Promise<void> = Promise.resolve();

  constructor(deps: SerfNodeDeps) {
    this.#deps = deps;
  }

  /** Takes part from here on. Rejects with INVALID_CONFIG when the port is taken. */
  async start(): Promise<void> {
    if (this.#isRunning) return;
    const { snapshotFile, rejoinAfterLeave = false, streams, datagrams, serf, clock } = this.#deps;
    const snapshot =
      snapshotFile === null ? null : new Snapshot(await snapshotFile.read(), rejoinAfterLeave);
    const previous = [...(snapshot?.alive ?? [])];
    this.#serf = new Serf({ ...serf, snapshot });
    this.#isRunning = true;
    try {
      await streams.start((stream) => this.#accept(stream));
      await datagrams.start((from, bytes) => this.#feed({ type: 'packet', from, bytes }));
    } catch (error) {
      await this.stop();
      throw error;
    }
    this.#serf.start(clock.now());
    this.#settle();
    this.#rejoin(previous);
  }

  /** Stops at once, as a crash would look to others. Idempotent; legal before start. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    this.#cancelTimer();
    this.#timerAt = Infinity;
    this.#left?.();
    this.#giveUp(stopped());
    await Promise.all([this.#deps.datagrams.stop(), this.#deps.streams.stop()]);
    await this.#snapshotWritten;
  }

  /** Says goodbye, and resolves when all others know. Stop it then. */
  async leave(): Promise<void> {
    const serf = this.#running();
    if (serf.state !== 'alive') return;
    await this.#await<void>((done) => {
      this.#left = done;
      serf.leave();
    });
  }

  get name(): string {
    return this.#deps.serf.name;
  }

  members(): readonly Member[] {
    return this.#serf?.members() ?? [];
  }

  stats(): Readonly<Record<string, number>> {
    return { ...this.#serf?.stats(), unsent_packets: this.#deps.datagrams.unsent };
  }

  /** Estimated round-trip time between two nodes in ms; undefined while one of them is not known. */
  roundTripMs(a: string, b: string): number | undefined {
    return this.#serf?.roundTripMs(a, b);
  }

  /** Where a node is in the delay space of the network; undefined while it is not known. */
  coordinateOf(name: string): Coordinate | undefined {
    return this.#serf?.coordinateOf(name);
  }

  /**
   * Joins the cluster of any of these nodes. Resolves with how many answered; rejects with UNAVAILABLE
   * when none did.
   */
  async join(addresses: readonly Address[], { ignoreOld = false } = {}): Promise<number> {
    const serf = this.#running();
    const { contacted, problems } = await this.#await<JoinResult>((done) =>
      serf.join(addresses, ignoreOld, done),
    );
    if (contacted === 0) {
      throw new MusterError('UNAVAILABLE', 'no node of the cluster could be joined', {
        details: problems.join('; '),
        suggestion: 'check the addresses, the firewall (7946 udp and tcp) and the encryption key',
      });
    }
    return contacted;
  }

  get tags(): Tags {
    return this.#serf?.tags ?? this.#deps.serf.tags;
  }

  /** Resolves when the change was gossiped. Rejects with INVALID_ARGUMENT when they are too large. */
  async setTags(tags: Tags): Promise<void> {
    const serf = this.#running();
    await this.#await<void>((done) => serf.setTags(tags, done));
  }

  /** Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce = true): void {
    const serf = this.#running();
    this.#command(() => serf.sendEvent(name, payload, canCoalesce));
  }

  /** Asks, and resolves with all that came when the time is up. `heard` is told at once. */
  async query(
    request: QueryRequest,
    heard: { acked?(from: string): void; responded?(from: string, payload: Uint8Array): void } = {},
  ): Promise<QueryResult> {
    const serf = this.#running();
    const acks: string[] = [];
    const responses: { readonly from: string; readonly payload: Uint8Array }[] = [];
    await this.#await<void>((done) => {
      serf.query(request, {
        acked: (from) => {
          acks.push(from);
          heard.acked?.(from);
        },
        responded: (from, payload) => {
          responses.push({ from, payload });
          heard.responded?.(from, payload);
        },
        ended: done,
      });
    });
    return { acks, responses };
  }

  /** Throws PAYLOAD_TOO_LARGE, TIMEOUT. */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    const serf = this.#running();
    this.#command(() => serf.respond(query, payload));
  }

  /** Sends a failed member away; `prune`: and forgets it. */
  async removeMember(name: string, { prune = false } = {}): Promise<void> {
    const serf = this.#running();
    await this.#await<void>((done) => serf.removeMember(name, prune, done));
  }

  /** Changes or lists the keys of all nodes. */
  async changeKeys(
    operation: KeyOperation,
    key: Uint8Array = new Uint8Array(0),
  ): Promise<KeyResult> {
    const serf = this.#running();
    return this.#await<KeyResult>((done) => serf.changeKeys(operation, key, done));
  }

  #running(): Serf {
    const serf = this.#serf;
    if (serf !== undefined && this.#isRunning && serf.state !== 'nameLost') return serf;
    throw stopped();
  }

  /** Does a command and waits until the machine calls back; rejects when it never will. */
  #await<Result>(command: (done: (result: Result) => void) => void): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      this.#waiting.add(reject);
      const done = (result: Result): void => {
        this.#waiting.delete(reject);
        resolve(result);
      };
      try {
        this.#command(() => command(done));
      } catch (error) {
        this.#waiting.delete(reject);
        reject(toMusterError(error));
      }
    });
  }

  #giveUp(error: MusterError): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const reject of waiting) reject(error);
  }

  /** Brings the machine to the present, does the command and carries out what follows. */
  #command(command: () => void): void {
    this.#serf?.handle(this.#deps.clock.now(), { type: 'wake' });
    command();
    this.#settle();
  }

  #feed(input: SwimInput): void {
    if (!this.#isRunning) return;
    this.#serf?.handle(this.#deps.clock.now(), input);
    this.#settle();
  }

  /** Carries out what the machine decided, and sees to it that it is woken in time. */
  #settle(): void {
    const serf = this.#serf;
    if (serf === undefined) return;
    for (const output of serf.drain()) this.#carryOut(output);
    const wakeAt = this.#isRunning ? serf.wakeAt() : Infinity;
    if (wakeAt === this.#timerAt) return;
    this.#cancelTimer();
    this.#timerAt = wakeAt;
    if (wakeAt === Infinity) return;
    const { clock } = this.#deps;
    this.#cancelTimer = clock.after(Math.max(0, wakeAt - clock.now()), () => {
      this.#timerAt = Infinity;
      this.#feed({ type: 'wake' });
    });
  }

  #carryOut(output: SerfOutput): void {
    const { datagrams, handlers, log } = this.#deps;
    if (output.type === 'packet') datagrams.send(output.to, output.bytes);
    else if (output.type === 'ask') this.#ask(output);
    else if (output.type === 'answer') this.#answer(output.exchange, output.bytes);
    else if (output.type === 'member') {
      const { change, member } = output;
      log.info('a member changed', { change, node: member.name, host: member.address.host });
      handlers.memberChanged?.(change, member);
    } else if (output.type === 'userEvent') handlers.userEvent?.(output);
    else if (output.type === 'query') handlers.query?.(output.query);
    else if (output.type === 'keys') handlers.keysChanged?.();
    else if (output.type === 'snapshot') this.#writeSnapshot(output);
    else if (output.type === 'left') this.#left?.();
    else {
      log.error('another node has the name of this one, and keeps it');
      this.#giveUp(stopped());
      handlers.nameLost?.();
    }
  }

  #ask({ exchange, to, bytes, timeoutMs }: Extract<SerfOutput, { type: 'ask' }>): void {
    const decoder = new StreamDecoder(this.#deps.serf.wire);
    let isOver = false;
    const stream = this.#deps.streams.dial(to, timeoutMs, {
      data: (chunk) => {
        const message = isOver ? undefined : decoder.push(chunk);
        if (message === undefined) return;
        isOver = true;
        stream.destroy();
        this.#feed({ type: 'answered', exchange, message });
      },
      closed: (problem) => {
        if (isOver) return;
        isOver = true;
        const reason = problem?.message ?? 'it closed the stream without an answer';
        this.#feed({ type: 'failed', exchange, reason });
      },
    });
    stream.write(bytes, false);
  }

  #accept(stream: ByteStream): ByteStreamHandlers {
    const decoder = new StreamDecoder(this.#deps.serf.wire);
    this.#lastRequest -= 1;
    const exchange = this.#lastRequest;
    return {
      data: (chunk) => {
        const message = decoder.push(chunk);
        if (message === undefined) return;
        this.#requests.set(exchange, stream);
        this.#feed({ type: 'request', exchange, message });
      },
      closed: () => {
        this.#requests.delete(exchange);
      },
    };
  }

  #answer(exchange: number, bytes: Uint8Array | undefined): void {
    const stream = this.#requests.get(exchange);
    this.#requests.delete(exchange);
    if (bytes === undefined) stream?.destroy();
    else stream?.write(bytes, true);
  }

  /** Writes come one after the other, and a failed one is only told: a snapshot is a convenience. */
  #writeSnapshot({ text, replaces }: { text: string; replaces: boolean }): void {
    const { snapshotFile, log } = this.#deps;
    if (snapshotFile === null) return;
    this.#snapshotWritten = this.#snapshotWritten
      .then(() => (replaces ? snapshotFile.replace(text) : snapshotFile.append(text)))
      .catch((error: unknown) => {
        log.warn('the snapshot of known nodes cannot be written', {
          problem: toMusterError(error).message,
        });
      });
  }

  /** Looks for the nodes that were alive before a restart, one after the other, until one answers. */
  #rejoin(previous: readonly (readonly [name: string, address: string])[]): void {
    const [next, ...others] = previous;
    const serf = this.#serf;
    if (next === undefined || serf === undefined || !this.#isRunning) return;
    const [name, text] = next;
    const address = parseAddress(text);
    if (name === serf.name || address === undefined) {
      this.#rejoin(others);
      return;
    }
    this.#command(() =>
      serf.join([address], false, ({ contacted }) => {
        if (contacted === 0) this.#rejoin(others);
      }),
    );
  }
}

function stopped(): MusterError {
  return new MusterError('UNAVAILABLE', 'this node takes no part in gossip', {
    suggestion: 'start the node; if another one has its name, choose a different name',
  });
}

function parseAddress(text: string): Address | undefined {
  const [, bracketed, plain, port] = /^(?:\[(.+)\]|([^:]+)):(\d+)$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  return host === undefined ? undefined : { host, port: Number(port) };
}
