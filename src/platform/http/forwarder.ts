import { randomUUID } from 'node:crypto';
import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import {
  Agent,
  request as httpsRequest,
  type RequestOptions,
  request as sendRequest,
} from 'node:https';
import { type Duplex, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { checkNodeIdentity } from '../../cluster/pki/model/certificates.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import { tlsError } from '../../lib/tls-errors.ts';
import type { Upgrade } from './upgrade.ts';

interface ForwarderDeps {
  /** The certificate of this node. */
  credentials(): TlsCredentials;
  /** In the order they are to be tried. */
  controllers(): readonly ForwardTarget[];
  /** Default: `limits.forwardedCallsMax`. */
  readonly callsMax?: number;
}

/** A controller that does not answer the connection within this time is passed over. */
const connectMs = 3000;
/** The last one is not: there is nobody else, and a busy machine needs seconds for many connections. */
const lastConnectMs = 15_000;
/** How long an answer may take to begin after the whole request was sent: a long poll and some. */
const headersMs = 90_000;

/** Between two machines only (RFC 9110, 7.6.1); and what says who calls, which only we may say. */
const notPassedOn =
  /^(connection|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade|expect|x-muster-.*)$/i;
/** Nor this of a request: who sends its body says where that ends, or the rest becomes another request. */
const notAsked = /^content-length$/i;

/** Passes calls on to a controller, with this node's certificate. Bodies and answers are streamed. */
export class Forwarder {
  readonly #deps: ForwarderDeps;
  readonly #agents = new Map<string, Agent>();
  readonly #seal = randomUUID();
  /** Each takes a connection to a controller, and a stranger can make over a hundred on one of theirs. */
  readonly #calls: FairShare<AbortController>;
  #credentials = '';

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
    this.#calls = new FairShare(deps.callsMax ?? limits.forwardedCallsMax);
  }

  /** Cuts what is under way. */
  stop(): void {
    for (const agent of this.#agents.values()) agent.destroy();
    this.#agents.clear();
  }

  /**
   * Sends the call to the first controller that can be reached, and resolves with its answer.
   * @param source where the call came from
   * @param extra headers that say for whom
   * @param life aborts when the call is over, also when it went well
   * Rejects with UNAVAILABLE, and says which were tried and why they failed.
   */
  async send(
    request: IncomingMessage,
    source: string,
    extra: readonly string[],
    life: AbortSignal,
  ): Promise<IncomingMessage> {
    const signal = this.#admit(source, life);
    const body = new UntakenBody(request);
    const headers = [...this.#headers(request, source, extra), ...body.framing];
    const failures: Failure[] = [];
    const targets = this.#deps.controllers();
    for (const target of targets) {
      const exchange = new Exchange(target, {
        timeout: target === targets.at(-1) ? lastConnectMs : connectMs,
        agent: this.#agent(target),
        method: request.method,
        path: request.url ?? '/',
        headers,
        signal,
      });
      try {
        return await exchange.answer(body);
      } catch (error) {
        if (signal.aborted) throw toMusterError(signal.reason);
        failures.push({ at: target.https, error: tlsError(error) ?? toMusterError(error) });
        const isRead = request.method === 'GET' || request.method === 'HEAD';
        if (body.isTaken || (exchange.isConnected && !isRead)) break;
      }
    }
    throw unreachable(failures);
  }

  /** The same for a call that wants a WebSocket. */
  async sendUpgrade(
    request: IncomingMessage,
    source: string,
    extra: readonly string[],
  ): Promise<UpgradeAnswer> {
    const headers = this.#headers(request, source, extra);
    const failures: Failure[] = [];
    for (const target of this.#deps.controllers()) {
      try {
        const credentials = this.#deps.credentials();
        return await askUpgrade(target, request.url ?? '/', headers, credentials, headersMs);
      } catch (error) {
        failures.push({ at: target.https, error: tlsError(error) ?? toMusterError(error) });
      }
    }
    throw unreachable(failures);
  }

  /** Returns a signal that also aborts when the call has to make room for others. */
  #admit(source: string, life: AbortSignal): AbortSignal {
    if (life.aborted) throw toMusterError(life.reason);
    const call = new AbortController();
    const end = () => {
      this.#calls.giveBack(call);
      call.abort(life.reason);
    };
    life.addEventListener('abort', end, { once: true });
    for (const surplus of this.#calls.take(addressGroup(source), call))
      surplus.abort(tooManyCalls());
    return call.signal;
  }

  #headers({ rawHeaders }: IncomingMessage, source: string, extra: readonly string[]): string[] {
    const own = [sealHeader, this.#seal, forwardedForHeader, source, ...extra];
    return [...passedOn(rawHeaders), ...own];
  }

  /** One per controller and certificate. */
  #agent({ id, https }: ForwardTarget): Agent {
    const { keyPem: key, certificatePem: cert, caPem: ca } = this.#deps.credentials();
    if (`${cert}${ca}` !== this.#credentials) {
      // What is under way may end with the old certificate.
      this.#agents.clear();
      this.#credentials = `${cert}${ca}`;
    }
    const known = this.#agents.get(`${id} ${https}`);
    if (known !== undefined) return known;
    const agent = new Agent({
      keepAlive: true,
      key,
      cert,
      ca,
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(id),
    });
    this.#agents.set(`${id} ${https}`, agent);
    return agent;
  }
}

/** One request to one controller. Its head goes out at once, since its body may be silent for hours. */
class Exchange {
  readonly #origin: string;
  readonly #options: RequestOptions;
  /** May it have arrived there? */
  isConnected = false;

  constructor({ https }: ForwardTarget, options: RequestOptions) {
    this.#origin = `https://${https}`;
    this.#options = options;
  }

  /** The answer once it begins, which may be before the end of the body. */
  answer(body: UntakenBody): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const sent = sendRequest(this.#origin, this.#options);
      let isAnswered = false;
      sent.on('error', reject);
      sent.on('timeout', () => sent.destroy(new MusterError('TIMEOUT', 'it does not answer')));
      sent.once('finish', () => sent.setTimeout(isAnswered ? 0 : headersMs));
      sent.once('response', (answer) => {
        isAnswered = true;
        sent.setTimeout(0);
        answer.once('end', () => sent.writableFinished || sent.destroy());
        resolve(answer);
      });
      const begin = () => {
        this.isConnected = true;
        sent.setTimeout(0);
        const content = body.open();
        if (content === null) return void sent.end();
        sent.flushHeaders();
        content.pipe(sent);
        content.once('error', (error) => sent.destroy(error));
        // A controller that answers early does not want the rest.
        for (const over of ['response', 'close']) sent.once(over, () => content.destroy());
      };
      sent.once('socket', (socket) => {
        if (sent.reusedSocket) begin();
        else socket.once('secureConnect', begin);
      });
    });
  }
}

/** Hands the answer of a controller to the client as it comes. */
export async function passBack(answer: IncomingMessage, response: ServerResponse): Promise<void> {
  for (const [name, value] of Object.entries(answer.headers)) {
    if (value !== undefined && !notPassedOn.test(name)) response.setHeader(name, value);
  }
  // Calls of gRPC say there what became of them.
  answer.once('end', () => {
    if (Object.keys(answer.trailers).length > 0) response.addTrailers(answer.trailers);
  });
  response.writeHead(answer.statusCode ?? 502).flushHeaders();
  await pipeline(answer, response);
}

function passedOn(rawHeaders: readonly string[]): string[] {
  const kept: string[] = [];
  const named = new Set<string>();
  for (let at = 0; at < rawHeaders.length; at += 2) {
    if (rawHeaders[at]?.toLowerCase() !== 'connection') continue;
    for (const name of rawHeaders[at + 1]?.split(',') ?? []) named.add(name.trim().toLowerCase());
  }
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at] ?? '';
    if (notPassedOn.test(name) || notAsked.test(name) || named.has(name.toLowerCase())) continue;
    kept.push(name, rawHeaders[at + 1] ?? '');
  }
  return kept;
}

/**
 * The body of a request, left alone until a controller takes it: a connection that fails must not cost
 * the body, which the next controller needs.
 */
class UntakenBody {
  readonly #request: IncomingMessage;
  isTaken = false;

  constructor(request: IncomingMessage) {
    this.#request = request;
  }

  /**
   * Where it ends, whatever the client says about its headers. With GET, DELETE and some others Node leaves
   * that out by itself: the controller would take the body for the next request, and for one that this node
   * makes.
   */
  get framing(): readonly string[] {
    const { 'content-length': length, 'transfer-encoding': encoding } = this.#request.headers;
    if (encoding !== undefined) return ['transfer-encoding', 'chunked'];
    return length === undefined ? [] : ['content-length', length];
  }

  /** Null: there is none. */
  open(): Readable | null {
    const { 'content-length': length, 'transfer-encoding': encoding } = this.#request.headers;
    const isEmpty = encoding === undefined && (length === undefined || length === '0');
    return isEmpty ? null : Readable.from(this.#pieces(Number(length)), { objectMode: false });
  }

  /**
   * Begins to run only when somebody reads.
   * @param length NaN: it ends where it ends
   */
  async *#pieces(length: number): AsyncGenerator<Buffer> {
    this.isTaken = true;
    let received = 0;
    // A request without an encoding gives bytes.
    const pieces: AsyncIterable<Buffer> = this.#request.iterator({ destroyOnReturn: false });
    for await (const piece of pieces) {
      received += piece.length;
      // The same would become of what is beyond it.
      if (received > length) throw new Error('the body is longer than it was said to be');
      yield piece;
    }
  }
}

function tooManyCalls(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'this node passes on too many calls at once', {
    details: 'most of them came from this address',
    suggestion: 'make fewer at a time, or ask a controller itself',
  });
}

/** Why a controller did not answer. */
interface Failure {
  readonly at: string;
  readonly error: MusterError;
}

function unreachable(failures: readonly Failure[]): MusterError {
  const whys = failures.map(({ at, error: { message, details } }) => {
    return details === undefined ? `${at}: ${message}` : `${at}: ${message} (${details})`;
  });
  // Trying again is of no use where the machines do not trust each other.
  const distrust = failures.find(({ error }) => error.code === 'UNAUTHENTICATED')?.error.suggestion;
  return new MusterError('UNAVAILABLE', 'no controller of the cluster can be reached', {
    details: whys.length === 0 ? 'none is known here' : whys.join('; '),
    suggestion: distrust ?? 'is a controller running, and the network up? try again',
  });
}

/** Where a controller is reached. */
export interface ForwardTarget {
  /** Node id: who must answer there. */
  readonly id: string;
  /** `host:port` of its HTTPS door. */
  readonly https: string;
}

/**
 * Headers by which a node that forwards a call says for whom. A controller believes them only on a
 * connection with a node's certificate; a forwarding node throws away those it was sent.
 */

/** Address of the original caller, or `local`. Its presence says: this call is not the node's own. */
export const forwardedForHeader = 'x-muster-forwarded-for';
/** Role of the person at the node's local socket, as the node has it. The controller caps it. */
export const localRoleHeader = 'x-muster-local';
/** The same in all calls that one process passes on, and told to nobody but controllers. */
const sealHeader = 'x-muster-seal';

/** By connection. */
const seals = new WeakMap<object, unknown>();

/**
 * A call without the seal of those before it on its connection was hidden in one of them, by some mistake
 * about where that ends: it has none of the node's rights, and its answer would go to somebody else. Throws
 * UNAUTHENTICATED, and ends the connection.
 */
export function requireSeal({ socket, headers }: IncomingMessage): void {
  // A proxy before Muster has the calls of many on one connection, and no certificate of the cluster.
  if (!(socket instanceof TLSSocket && socket.authorized)) return;
  const seal = headers[sealHeader];
  const known = seals.get(socket) ?? seal;
  if (known === undefined) return;
  seals.set(socket, known);
  if (seal === known) return;
  socket.destroy();
  throw new MusterError('UNAUTHENTICATED', 'this call was hidden in another one');
}

/** What a controller answered to a client that wants a WebSocket. */
type UpgradeAnswer =
  | { readonly kind: 'refused'; readonly response: IncomingMessage }
  | {
      readonly kind: 'accepted';
      readonly response: IncomingMessage;
      readonly socket: Duplex;
      readonly head: Buffer;
    };

/**
 * Asks the controller for a WebSocket. Rejects when it cannot be reached.
 * @param headers of the client, and for whom it is
 */
async function askUpgrade(
  { id, https }: ForwardTarget,
  path: string,
  headers: readonly string[],
  { keyPem, certificatePem, caPem }: TlsCredentials,
  timeoutMs: number,
): Promise<UpgradeAnswer> {
  const asked = httpsRequest(`https://${https}${path}`, {
    headers: [...headers, 'connection', 'Upgrade', 'upgrade', 'websocket'],
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(id),
    // A connection of its own, which is the client's from then on.
    agent: false,
    timeout: timeoutMs,
  });
  asked.once('timeout', () => asked.destroy(new Error('it does not answer')));
  const { promise, resolve, reject } = Promise.withResolvers<UpgradeAnswer>();
  asked.once('error', reject);
  asked.once('response', (response) => resolve({ kind: 'refused', response }));
  asked.once('upgrade', (response, socket, head) => {
    socket.setTimeout(0);
    resolve({ kind: 'accepted', response, socket, head });
  });
  asked.end();
  return await promise;
}

/** Answers the client as the controller did, and joins the two connections until either ends. */
export function joinSockets(
  client: Upgrade,
  { response, socket, head }: Extract<UpgradeAnswer, { kind: 'accepted' }>,
  stopping: AbortSignal,
): void {
  const lines = [`HTTP/1.1 101 ${STATUS_CODES[101]}`];
  for (let at = 0; at < response.rawHeaders.length; at += 2) {
    lines.push(`${response.rawHeaders[at]}: ${response.rawHeaders[at + 1]}`);
  }
  client.socket.write(`${lines.join('\r\n')}\r\n\r\n`);
  client.socket.write(head);
  socket.write(client.head);
  // Whatever ends one connection ends both: a WebSocket has no half.
  const end = () => {
    client.socket.destroy();
    socket.destroy();
    stopping.removeEventListener('abort', end);
  };
  for (const side of [client.socket, socket]) side.on('error', end).once('close', end);
  stopping.addEventListener('abort', end);
  client.socket.pipe(socket);
  socket.pipe(client.socket);
}
