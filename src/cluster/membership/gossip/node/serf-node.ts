/** Connects the Serf state machine to sockets, the clock and the snapshot file. */
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import type { Address } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type {
  ByteStream,
  ByteStreamHandlers,
  Datagrams,
  Streams,
} from '../../../../lib/ports/network.ts';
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
import type { JoinResult } from '../model/swim/swim.ts';
import type { SwimInput } from '../model/swim/swim-types.ts';
import { StreamDecoder } from '../model/wire/stream.ts';
import type { SnapshotFile } from '../ports.ts';

/** Event handlers. They run synchronously, one at a time, and must return quickly. */
export interface SerfHandlers {
  memberChanged?(change: MemberChange, member: Member): void;
  userEvent?(event: Extract<SerfOutput, { type: 'userEvent' }>): void;
  /** An incoming query. The handler may call `respond`. */
  query?(query: IncomingQuery): void;
  /** The keyring changed and should be persisted. */
  keysChanged?(): void;
  /**
   * Another node uses the same name, and the members voted for that node. This node has stopped
   * gossiping.
   */
  nameLost?(): void;
}

export interface SerfNodeDeps {
  /** Serf options, except for the snapshot, which is read from `snapshotFile`. */
  readonly serf: Omit<SerfOptions, 'snapshot'>;
  readonly datagrams: Datagrams;
  readonly streams: Streams;
  readonly clock: Clock;
  readonly log: Log;
  readonly handlers: SerfHandlers;
  /**
   * The file in which known members are saved, so that the node can rejoin after a restart. Null
   * disables it.
   */
  readonly snapshotFile: SnapshotFile | null;
  /** Rejoin the nodes in the snapshot even after a graceful leave. */
  readonly rejoinAfterLeave?: boolean;
}

/** The acks and responses that a query received. */
export interface QueryResult {
  readonly acks: readonly string[];
  readonly responses: readonly { readonly from: string; readonly payload: Uint8Array }[];
}

/** Runs a Serf state machine, performs its I/O, and exposes its commands as promises. */
export class SerfNode {
  readonly #deps: SerfNodeDeps;
  #serf: Serf | undefined;
  #cancelTimer: () => void = () => {};
  #timerAt = Infinity;
  #lastRequest = 0;
  /**
   * Incoming TCP connections that await a response, by the id under which the state machine knows
   * the request.
   */
  readonly #requests = new Map<number, ByteStream>();
  #isRunning = false;
  #left: (() => void) | undefined;
  /** Reject functions of the pending commands. */
  readonly #pending = new Set<(error: MusterError) => void>();
  #snapshotWritten: Promise<void> = Promise.resolve();

  constructor(deps: SerfNodeDeps) {
    this.#deps = deps;
  }

  /** Opens the sockets and starts gossiping. Rejects with INVALID_CONFIG if the port is in use. */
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
    this.#flush();
    this.#rejoin(previous);
  }

  /**
   * Stops immediately, which peers detect as a failure. Idempotent, and safe to call before
   * `start`.
   */
  async stop(): Promise<void> {
    this.#isRunning = false;
    this.#cancelTimer();
    this.#timerAt = Infinity;
    this.#left?.();
    this.#rejectPending(stopped());
    await Promise.all([this.#deps.datagrams.stop(), this.#deps.streams.stop()]);
    await this.#snapshotWritten;
  }

  /**
   * Announces that this node is leaving, and resolves when the announcement has had time to reach
   * the other members. Call `stop` afterwards.
   */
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

  /** Duration of the last acknowledged direct ping to a member. Undefined before the first one. */
  roundTripMs(name: string): number | undefined {
    return this.#serf?.roundTripMs(name);
  }

  /**
   * Joins a cluster through the given nodes. Resolves with the number that responded, or rejects
   * with UNAVAILABLE if none did.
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

  /**
   * Resolves when the tags have been broadcast. Rejects with INVALID_ARGUMENT if they are too
   * large.
   */
  async setTags(tags: Tags): Promise<void> {
    const serf = this.#running();
    await this.#await<void>((done) => serf.setTags(tags, done));
  }

  /** Broadcasts a user event to all nodes. Throws PAYLOAD_TOO_LARGE. */
  sendEvent(name: string, payload: Uint8Array, canCoalesce = true): void {
    const serf = this.#running();
    this.#command(() => serf.sendEvent(name, payload, canCoalesce));
  }

  /**
   * Sends a query, and resolves with all results at its timeout. `callbacks` receives them as they
   * arrive.
   */
  async query(
    request: QueryRequest,
    callbacks: {
      acked?(from: string): void;
      responded?(from: string, payload: Uint8Array): void;
    } = {},
  ): Promise<QueryResult> {
    const serf = this.#running();
    const acks: string[] = [];
    const responses: { readonly from: string; readonly payload: Uint8Array }[] = [];
    await this.#await<void>((done) => {
      serf.query(request, {
        acked: (from) => {
          acks.push(from);
          callbacks.acked?.(from);
        },
        responded: (from, payload) => {
          responses.push({ from, payload });
          callbacks.responded?.(from, payload);
        },
        ended: done,
      });
    });
    return { acks, responses };
  }

  /**
   * Responds to a query. Throws PAYLOAD_TOO_LARGE, or TIMEOUT if the query's deadline has passed.
   */
  respond(query: IncomingQuery, payload: Uint8Array): void {
    const serf = this.#running();
    this.#command(() => serf.respond(query, payload));
  }

  /**
   * Marks a failed member as having left, so that nodes stop trying to reconnect to it (`serf
   * force-leave`). With `prune`, also removes it from the member list.
   */
  async removeMember(name: string, { prune = false } = {}): Promise<void> {
    const serf = this.#running();
    await this.#await<void>((done) => serf.removeMember(name, prune, done));
  }

  /** Changes or lists the gossip encryption keys on all nodes. */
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

  /**
   * Runs a command and waits for its callback. Rejects if, before the callback runs, this node
   * stops or has to give up its name to another node.
   */
  #await<Result>(command: (done: (result: Result) => void) => void): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      this.#pending.add(reject);
      const done = (result: Result): void => {
        this.#pending.delete(reject);
        resolve(result);
      };
      try {
        this.#command(() => command(done));
      } catch (error) {
        this.#pending.delete(reject);
        reject(toMusterError(error));
      }
    });
  }

  #rejectPending(error: MusterError): void {
    const pending = [...this.#pending];
    this.#pending.clear();
    for (const reject of pending) reject(error);
  }

  /** Advances the state machine's clock, runs the command and executes the outputs. */
  #command(command: () => void): void {
    this.#serf?.handle(this.#deps.clock.now(), { type: 'wake' });
    command();
    this.#flush();
  }

  #feed(input: SwimInput): void {
    if (!this.#isRunning) return;
    this.#serf?.handle(this.#deps.clock.now(), input);
    this.#flush();
  }

  /** Executes the state machine's outputs and schedules its next wake-up. */
  #flush(): void {
    const serf = this.#serf;
    if (serf === undefined) return;
    for (const output of serf.drain()) this.#execute(output);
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

  #execute(output: SerfOutput): void {
    const { datagrams, handlers, log } = this.#deps;
    if (output.type === 'packet') datagrams.send(output.to, output.bytes);
    else if (output.type === 'ask') this.#sendRequest(output);
    else if (output.type === 'answer') this.#sendResponse(output.exchange, output.bytes);
    else if (output.type === 'member') {
      const { change, member } = output;
      log.info('gossip member event', { change, node: member.name, host: member.address.host });
      handlers.memberChanged?.(change, member);
    } else if (output.type === 'userEvent') handlers.userEvent?.(output);
    else if (output.type === 'query') handlers.query?.(output.query);
    else if (output.type === 'keys') handlers.keysChanged?.();
    else if (output.type === 'snapshot') this.#writeSnapshot(output);
    else if (output.type === 'left') this.#left?.();
    else {
      log.error('lost a node name conflict: another node uses this name');
      this.#rejectPending(stopped());
      handlers.nameLost?.();
    }
  }

  #sendRequest({ exchange, to, bytes, timeoutMs }: Extract<SerfOutput, { type: 'ask' }>): void {
    const decoder = new StreamDecoder(this.#deps.serf.wire);
    let isDone = false;
    const stream = this.#deps.streams.dial(to, timeoutMs, {
      data: (chunk) => {
        const message = isDone ? undefined : decoder.push(chunk);
        if (message === undefined) return;
        isDone = true;
        stream.destroy();
        this.#feed({ type: 'answered', exchange, message });
      },
      closed: (problem) => {
        if (isDone) return;
        isDone = true;
        const reason = problem?.message ?? 'the peer closed the connection without a response';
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

  #sendResponse(exchange: number, bytes: Uint8Array | undefined): void {
    const stream = this.#requests.get(exchange);
    this.#requests.delete(exchange);
    if (bytes === undefined) stream?.destroy();
    else stream?.write(bytes, true);
  }

  /**
   * Writes to the snapshot file, one write at a time. A failure is only logged, because the file
   * merely helps the node to rejoin after a restart.
   */
  #writeSnapshot({ text, replaces }: { text: string; replaces: boolean }): void {
    const { snapshotFile, log } = this.#deps;
    if (snapshotFile === null) return;
    this.#snapshotWritten = this.#snapshotWritten
      .then(() => (replaces ? snapshotFile.replace(text) : snapshotFile.append(text)))
      .catch((error: unknown) => {
        log.warn('cannot write the gossip snapshot', {
          problem: toMusterError(error).message,
        });
      });
  }

  /** Tries to join the nodes from the snapshot in turn, until one responds. */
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
  return new MusterError('UNAVAILABLE', 'gossip is not running on this node', {
    suggestion: 'start the node; if another node has the same name, choose a different one',
  });
}

function parseAddress(text: string): Address | undefined {
  const [, bracketed, plain, port] = /^(?:\[(.+)\]|([^:]+)):(\d+)$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  return host === undefined ? undefined : { host, port: Number(port) };
}
