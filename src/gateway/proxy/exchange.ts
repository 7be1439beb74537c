import type { Socket } from 'node:net';
import { limits } from '../../lib/limits.ts';
import type { StreamHandlers } from '../../lib/ports/network.ts';
import { BodyReader } from '../model/body-reader.ts';
import { HeadBuffer, headEnd } from '../model/head-buffer.ts';
import { type AnswerHead, HeadProblem, type RequestHead, readAnswer } from '../model/http1.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { ReplicaConnection } from './connection-pool.ts';
import type { Refusal } from './error-response.ts';
import type { LoadBalancer } from './load-balancer.ts';

/** A connection that waited longer is not used where the request could not be sent again. */
const surelyOpenMs = 1000;
const safeMethods = new Set(['GET', 'HEAD', 'OPTIONS']);
/** `100 Continue`, and a few early hints; nobody needs more before an answer. */
const informedMax = 16;

/** Who asked, and gets the answer. */
export interface Asker {
  /** Something came before the answer: 100 Continue, early hints. */
  informed(head: AnswerHead): void;
  /**
   * Returns in which form the answer is wanted: all of it as it came, its body alone as it came, or that
   * without what frames it.
   */
  answered(head: AnswerHead): 'whole' | 'framed' | 'plain';
  /** False: no more until `resume`. */
  piece(bytes: Uint8Array): boolean;
  /** The answer is complete. */
  ended(): void;
  /** From now on both ends speak as they like. @param rest what the replica has said already */
  upgraded(head: AnswerHead, socket: Socket, rest: Buffer): void;
  /** More of the body of the request may be written. */
  drained(): void;
  /** There is no answer. */
  refused(refusal: Refusal): void;
  /** The answer has begun, and will never be complete. */
  cut(): void;
}

/** One request on its way to a replica, and its answer on the way back. */
export class Exchange implements StreamHandlers {
  readonly #replicas: LoadBalancer;
  readonly #service: string;
  readonly #request: RequestHead;
  /** The head as the replica gets it. */
  readonly #text: string;
  readonly #asker: Asker;
  readonly #tried: string[] = [];
  #replica: ServiceReplica | null = null;
  #connection: ReplicaConnection | null = null;
  /** Of the body, before there is a connection. */
  #waiting: Uint8Array[] = [];
  #isBodySent = false;
  #isRequestComplete: boolean;
  /** What has come of the head of the answer. */
  readonly #unread = new HeadBuffer();
  #informedCount = 0;
  #answer: AnswerHead | null = null;
  #body: BodyReader | null = null;
  #isFramed = false;
  #isOver = false;
  /** Monotonic ms: since when the replica has been asked. */
  askedAt = 0;
  /** Among those that are under way. */
  place = 0;

  constructor(
    replicas: LoadBalancer,
    about: {
      readonly service: string;
      readonly request: RequestHead;
      readonly text: string;
    },
    asker: Asker,
  ) {
    this.#replicas = replicas;
    this.#service = about.service;
    this.#request = about.request;
    this.#text = about.text;
    this.#asker = asker;
    this.#isRequestComplete = about.request.framing.kind === 'none';
  }

  get replica(): ServiceReplica | null {
    return this.#replica;
  }

  get isAnswered(): boolean {
    return this.#answer !== null;
  }

  /** Could it be sent again without anybody noticing? */
  get #isRepeatable(): boolean {
    return !this.#isBodySent && safeMethods.has(this.#request.method);
  }

  start(): void {
    const replica = this.#replicas.choose(this.#service, this.#tried);
    if (replica === undefined) {
      this.#fail(this.#replicas.whyNone(this.#service, this.#tried.length));
      return;
    }
    this.#replica = replica;
    this.#replicas.began(this, replica.id);
    const idleMs = this.#isRepeatable ? Number.POSITIVE_INFINITY : surelyOpenMs;
    const { connections } = this.#replicas;
    // What becomes a WebSocket does not come back.
    const idle = this.#request.isWebSocket ? undefined : connections.takeIdle(replica, idleMs);
    if (idle === undefined) void this.#open(replica);
    else this.#send(idle);
  }

  /** Never rejects. */
  async #open(replica: ServiceReplica): Promise<void> {
    try {
      const { connections } = this.#replicas;
      const connection = this.#request.isWebSocket
        ? new ReplicaConnection(replica.id, await connections.openSocket(replica))
        : await connections.open(replica);
      if (this.#isOver || this.#replica !== replica) connections.giveBack(connection);
      else this.#send(connection);
    } catch {
      if (this.#isOver || this.#replica !== replica) return;
      this.#replicas.unreachable(replica.id);
      this.#next(replica);
    }
  }

  #next(replica: ServiceReplica): void {
    this.#leave();
    this.#tried.push(replica.id);
    this.start();
  }

  #leave(): void {
    if (this.#replica !== null) this.#replicas.ended(this, this.#replica.id);
    this.#replica = null;
  }

  #send(connection: ReplicaConnection): void {
    this.#connection = connection;
    connection.user = this;
    this.askedAt = this.#replicas.now();
    connection.write(Buffer.from(this.#text, 'latin1'));
    if (this.#waiting.length === 0) return;
    for (const piece of this.#waiting) connection.write(piece);
    this.#isBodySent = true;
    this.#waiting = [];
    this.#asker.drained();
  }

  /** More of the body, framed as the head says. False: no more until `drained`. */
  write(piece: Uint8Array): boolean {
    if (this.#connection === null) {
      this.#waiting.push(piece);
      return false;
    }
    this.#isBodySent = true;
    return this.#connection.write(piece);
  }

  /** That was all of it. */
  complete(): void {
    this.#isRequestComplete = true;
  }

  /** Whoever asked can take more. */
  resume(): void {
    this.#connection?.resume();
  }

  /** Whoever asked has gone. */
  abort(): void {
    if (this.#isOver) return;
    this.#finish()?.destroy();
  }

  /** The replica is gone, or does not answer: another one may. */
  giveUp(refusal: Refusal): void {
    if (this.#isOver || this.#answer !== null || this.#replica === null) return;
    const connection = this.#connection;
    this.#connection = null;
    if (connection !== null) {
      connection.user = null;
      connection.destroy();
    }
    if (this.#isRepeatable) this.#next(this.#replica);
    else this.#fail(refusal);
  }

  drained(): void {
    this.#asker.drained();
  }

  closed(isClean: boolean): void {
    const connection = this.#connection;
    const replica = this.#replica;
    this.#connection = null;
    if (this.#isOver || replica === null) return;
    if (this.#answer !== null) {
      const isWhole = isClean && this.#answer.framing.kind === 'open';
      this.#finish();
      if (isWhole) this.#asker.ended();
      else this.#asker.cut();
    } else if (
      this.#isRepeatable &&
      this.#unread.length === 0 &&
      connection?.isUsedAgain === true
    ) {
      // Its server had closed it while the request was on its way: the replica may well be there.
      this.#leave();
      this.start();
    } else if (this.#isRepeatable && this.#unread.length === 0) this.#next(replica);
    else this.#fail(hungUp);
  }

  data(bytes: Buffer): void {
    if (this.#answer === null) this.#readHead(bytes);
    else this.#readBody(bytes, 0);
  }

  #readHead(bytes: Buffer): void {
    const end = this.#unread.append(bytes);
    if (end < 0 || end > limits.gatewayHeadBytesMax) {
      if (this.#unread.length > limits.gatewayHeadBytesMax)
        this.#wrong('its headers are too large');
      return;
    }
    const unread = this.#unread.take();
    const head = readAnswer(unread.toString('latin1', 0, end), this.#request.method);
    if (head instanceof HeadProblem) return this.#wrong(head.problem);
    const rest = end + headEnd.length;
    if (head.status === 101) return this.#upgrade(head, unread.subarray(rest));
    if (head.status < 200) {
      this.#informedCount += 1;
      if (this.#informedCount > informedMax) return this.#wrong('it announces it without end');
      this.#asker.informed(head);
      if (rest < unread.length) this.#readHead(unread.subarray(rest));
      return;
    }
    this.#answer = head;
    this.#body = new BodyReader(head.framing);
    const form = this.#asker.answered(head);
    this.#isFramed = form !== 'plain';
    this.#readBody(unread, rest, form === 'whole' ? 0 : rest);
  }

  /** @param start from where on the bytes are wanted, when they are wanted as they came */
  #readBody(bytes: Buffer, from: number, start = from): void {
    const body = this.#body;
    if (body === null || this.#isOver) return;
    let isRoom = true;
    const end = this.#isFramed
      ? body.read(bytes, from)
      : body.read(bytes, from, (piece) => {
          isRoom = this.#asker.piece(piece) && isRoom;
        });
    if (end < 0) return this.#broken();
    if (this.#isFramed && end > start) {
      const isAll = start === 0 && end === bytes.length;
      isRoom = this.#asker.piece(isAll ? bytes : bytes.subarray(start, end));
    }
    if (!body.isDone) {
      if (!isRoom) this.#connection?.pause();
      return;
    }
    const isKept = this.#answer?.isKept === true && this.#isRequestComplete && end === bytes.length;
    const connection = this.#finish();
    if (connection !== null) {
      if (isKept) this.#replicas.connections.giveBack(connection);
      else connection.destroy();
    }
    this.#asker.ended();
  }

  #upgrade(head: AnswerHead, rest: Buffer): void {
    const connection = this.#connection;
    const socket = this.#connection?.socket ?? null;
    const isGranted = this.#request.isWebSocket && head.isWebSocket;
    if (connection === null || socket === null || !isGranted) {
      return this.#wrong('it speaks another protocol than it was asked for');
    }
    this.#answer = head;
    connection.user = null;
    socket.once('close', () => this.#finish());
    this.#asker.upgraded(head, socket, rest);
  }

  #wrong(problem: string): void {
    this.#finish()?.destroy();
    this.#asker.refused({
      status: 502,
      message: `The service ${this.#service} gave no valid answer`,
      suggestion: problem,
    });
  }

  #broken(): void {
    this.#finish()?.destroy();
    this.#asker.cut();
  }

  #fail(refusal: Refusal): void {
    this.#finish();
    this.#asker.refused(refusal);
  }

  #finish(): ReplicaConnection | null {
    const connection = this.#connection;
    this.#connection = null;
    this.#isOver = true;
    if (connection !== null) connection.user = null;
    this.#leave();
    return connection;
  }
}

const hungUp: Refusal = {
  status: 502,
  message: 'The service hung up before it answered',
  suggestion: 'What was sent may have had an effect: look before you send it again.',
};
