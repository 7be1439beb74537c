import { createSecureContext, type SecureContext } from 'node:tls';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { readPeerCertificate } from '../../cluster/pki/model/certificates.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { tlsServerOptions } from '../../lib/tls-options.ts';
import { memoryErrors, viewOf } from '../model/frames.ts';
import { copyBytes } from '../model/incoming.ts';
import { Answers, gatheredBytesMax } from '../model/outgoing.ts';
import type { Regions } from '../model/regions.ts';
import { type MemoryGuide, MemorySession } from '../model/session.ts';
import { type MemoryQuestion, ticketMark } from '../ports.ts';
import { BusySockets } from './busy-sockets.ts';
import { TlsLayer } from './tls-layer.ts';

/** The first byte of TLS, which no frame has. */
const tlsByte = 0x16;
const tickMs = 1000;
const smallBytesMax = 16 << 10;
/** After so much of its answers a connection lets others have their turn: a mebibyte goes out whole. */
const turnBytesMax = gatheredBytesMax + smallBytesMax;
const never = Number.POSITIVE_INFINITY;
/** How often it is asked whether those who are here may still be. */
const askAgainSeconds = 5;
/** So many of them at a time. */
const askedMax = 256;

/** What happens on one connection. */
interface Visitor {
  received(bytes: Uint8Array): void;
  drained(): void;
  closed(): void;
}
type Socket = Bun.Socket<Visitor | null>;

export interface MemoryServerDeps {
  readonly regions: Regions;
  readonly clock: Clock;
  ask(question: MemoryQuestion, done: (answer: string | number) => void): void;
  /** What others have to answer, for who showed this key. */
  askOthers(key: string, ...asked: Parameters<MemoryGuide['askOthers']>): void;
  /** Sockets that this process can have open. */
  readonly socketsMax: number;
}

/**
 * Lets clients to the regions of this node, on the sockets of the runtime itself. By TLS from anywhere; on
 * the loopback also without, where both come to one port.
 */
export class MemoryServer {
  readonly #parts: MemoryServerDeps;
  readonly #answers = new Answers();
  /** What each takes of the sockets that there can be. */
  readonly #connections: FairShare<Socket>;
  /** What came in part, or is not taken, by connection. */
  readonly #kept = new FairShare<Socket>(limits.memoryKeptBytesMax);
  /** In the middle of something, and since when nothing has moved. */
  readonly #busy = new Map<Socket, number>();
  /** Who comes by TLS and has not said who they are, and since when, the longest first. */
  readonly #strangers = new Map<Socket, number>();
  /** Of who said who they are: the question whether they may stay, as JSON, since many have the same. */
  readonly #callers = new Map<Socket, string>();
  #removedNodes: readonly string[] = [];
  #askedAt = 0;
  #looks = 0;
  #listeners: readonly Bun.Listener[] = [];
  /** Until there are credentials, it lets nobody in. */
  #context = createSecureContext();
  #count = 0;
  #cancelTick: () => void = () => {};
  #isWorking = false;
  readonly #small = new Uint8Array(smallBytesMax);
  readonly #smallView = viewOf(this.#small);
  /** Null: this system has no such means. */
  readonly #busySockets: BusySockets | null;

  constructor(parts: MemoryServerDeps) {
    this.#parts = parts;
    this.#busySockets = openBusySockets(parts.clock);
    this.#connections = new FairShare(Math.min(limits.memoryConnectionsMax, parts.socketsMax));
  }

  get connections(): number {
    return this.#count;
  }

  get port(): number {
    return this.#listeners[0]?.port ?? 0;
  }

  /** Throws when the port cannot be had. */
  listen(host: string, port: number, credentials: TlsCredentials): void {
    this.useCredentials(credentials);
    const isLocal = isLoopback(host);
    const local = Bun.listen({
      hostname: isLocal ? host : '127.0.0.1',
      port,
      reusePort: true,
      socket: this.#handlers((socket) => this.#open(socket)),
    });
    this.#listeners = [local];
    // More exact addresses win, so that the loopback stays with the other one.
    if (!isLocal) {
      const reached = { hostname: host, port: this.port, reusePort: true };
      const socket = this.#handlers((opened) => this.#welcomeByTls(opened));
      this.#listeners = [local, Bun.listen({ ...reached, socket })];
    }
    this.#tick();
  }

  /** For connections from now on; others go on. */
  useCredentials(credentials: TlsCredentials): void {
    this.#removedNodes = credentials.removedNodes ?? [];
    this.#context = createSecureContext(tlsServerOptions(credentials));
  }

  close(): void {
    this.#cancelTick();
    for (const each of this.#listeners) each.stop(true);
    this.#busySockets?.close();
  }

  #handlers(begin: (socket: Socket) => Visitor): Bun.SocketHandlers<Visitor | null> {
    return {
      open: (socket) => {
        this.#count += 1;
        socket.setNoDelay(true);
        socket.data = begin(socket);
        this.#take(socket);
      },
      data: (socket, bytes) => socket.data?.received(bytes),
      drain: (socket) => socket.data?.drained(),
      end: (socket) => socket.end(),
      error: (socket) => socket.terminate(),
      connectError: () => {},
      close: (socket) => {
        this.#count -= 1;
        this.#connections.giveBack(socket);
        this.#callers.delete(socket);
        this.#strangers.delete(socket);
        this.#settled(socket);
        socket.data?.closed();
        socket.data = null;
      },
    };
  }

  /** Another socket is open for this one: whoever has most may lose their oldest. */
  #take(socket: Socket): void {
    const excess = this.#connections.take(addressGroup(socket.remoteAddress ?? ''), socket);
    for (const each of excess) each.terminate();
  }

  /** Somebody on this machine, with or without TLS. */
  #open(socket: Socket): Visitor {
    const undecided: Visitor = {
      received: (bytes) => {
        const isTls = bytes[0] === tlsByte;
        const visitor = isTls ? this.#welcomeByTls(socket) : this.#welcome(socket);
        socket.data = visitor;
        visitor.received(bytes);
      },
      drained: () => {},
      closed: () => {},
    };
    return undecided;
  }

  #welcomeByTls(socket: Socket): Visitor {
    this.#strangers.set(socket, this.#now());
    return this.#welcome(socket, this.#context);
  }

  /** @param context by TLS; null: somebody on this machine, without */
  #welcome(socket: Socket, context: SecureContext | null = null): Visitor {
    const { regions } = this.#parts;
    const received = (bytes: Uint8Array, length = bytes.length, view?: DataView) => {
      turnBytes = 0;
      // To make a view of what the runtime gives takes longer than to copy what is small.
      if (view === undefined && length <= smallBytesMax) {
        copyBytes(bytes, 0, length, this.#small, 0);
        conversation.received(this.#small, this.#now(), length, this.#smallView);
      } else conversation.received(bytes, this.#now(), length, view);
      look();
    };
    const came = (bytes: Uint8Array, length = bytes.length) => tls?.came(bytes, length);
    const line = this.#busySockets?.lineOf(socket, context ? came : received);
    const end = line ?? {
      write: (bytes: Uint8Array, length: number) => socket.write(bytes, 0, length),
      end: () => socket.end(),
      pause: () => socket.pause(),
      resume: () => socket.resume(),
    };
    const tls = context && new TlsLayer(context, end, received);
    const top = tls ?? end;
    let turnBytes = 0;
    const wire = {
      write: (bytes: Uint8Array, length: number) => {
        const count = Math.min(length, turnBytesMax - turnBytes);
        const taken = count > 0 ? top.write(bytes, count) : 0;
        // Whose connection is gone takes everything: it hears of its end soon.
        if (taken < 0) return length;
        turnBytes += taken;
        if (taken === count && count < length) this.#afterOthers(drained);
        return taken;
      },
      // By TLS it is not as it came.
      ...(line && !tls && { read: (into: Uint8Array) => line.read(into) }),
      pause: () => end.pause(),
      resume: () => {
        end.resume();
        look();
      },
      end: () => top.end(),
    };
    const guide = this.#guideOf(socket, tls);
    const parts = { regions, guide, answers: this.#answers, wire };
    const conversation = new MemorySession(parts, null, tls === null);
    const look = () => {
      const unsentBytes = tls?.unsentBytes ?? 0;
      const keptBytes = conversation.keptBytes + unsentBytes;
      const isBusy = conversation.isBusy || unsentBytes > 0;
      // Others may take as long as they need to answer.
      if (isBusy || keptBytes > 0) this.#moved(socket, keptBytes, isBusy ? this.#now() : never);
      else if (this.#busy.size > 0) this.#settled(socket);
      if (regions.memory.isBusy) this.#work();
    };
    const drained = () => {
      turnBytes = 0;
      if (line?.drained() !== false && tls?.drained() !== false) conversation.drained(this.#now());
      look();
    };
    return {
      received: line ? (bytes) => line.came(bytes) : tls ? came : received,
      drained,
      closed: () => {
        line?.closed();
        tls?.closed();
        conversation.closed();
        if (regions.memory.isBusy) this.#work();
      },
    };
  }

  #afterOthers(callback: () => void): void {
    if (this.#busySockets === null) setImmediate(callback);
    else this.#busySockets.afterOthers(callback);
  }

  #guideOf(socket: Socket, tls: TlsLayer | null): MemoryGuide {
    const { ask, askOthers } = this.#parts;
    let shown: string | null = null;
    return {
      get canAsk() {
        return shown !== null;
      },
      identify: (key, done) => {
        shown = null;
        this.#callers.delete(socket);
        const answered = (answer: string | number) => {
          // It may have closed meanwhile.
          if (typeof answer === 'string' && socket.data !== null) {
            const [name = ''] = answer.split('\n');
            // The key itself also tells a controller that began anew who is here.
            const question: MemoryQuestion =
              shown === null ? { kind: 'still', name } : { kind: 'key', key: shown };
            this.#callers.set(socket, JSON.stringify(question));
            this.#strangers.delete(socket);
          }
          done(answer);
        };
        if (key !== '') {
          ask({ kind: 'key', key }, (name) => {
            // Who has a ticket knows the way to others.
            if (typeof name === 'string' && !key.startsWith(ticketMark)) shown = key;
            answered(name);
          });
          return;
        }
        const end = tls?.peer;
        const peer = end?.authorized ? readPeerCertificate(end.getPeerCertificate()) : null;
        const isMember = peer?.ok === true && !this.#removedNodes.includes(peer.value.nodeId);
        if (isMember) ask({ kind: 'node', nodeId: peer.value.nodeId }, answered);
        else done(memoryErrors.DENIED);
      },
      route: (wanted, done) => ask({ kind: 'route', ...wanted }, done),
      askOthers: (head, payload, done) => {
        if (shown === null) done(memoryErrors.DENIED);
        else askOthers(shown, head, payload, done);
      },
    };
  }

  #moved(socket: Socket, keptBytes: number, now: number): void {
    this.#busy.set(socket, now);
    this.#kept.giveBack(socket);
    const group = addressGroup(socket.remoteAddress ?? '');
    for (const each of this.#kept.take(group, socket, keptBytes)) each.terminate();
  }

  #settled(socket: Socket): void {
    if (this.#busy.delete(socket)) this.#kept.giveBack(socket);
  }

  /** Seconds. */
  #now(): number {
    return Math.floor(this.#parts.clock.now() / 1000);
  }

  #tick(): void {
    const { regions, clock } = this.#parts;
    const now = this.#now();
    regions.endDue(now);
    if (regions.memory.isBusy) this.#work();
    for (const [socket, since] of this.#busy) {
      if (now - since > limits.memoryStalledSeconds) socket.terminate();
    }
    for (const [socket, since] of this.#strangers) {
      if (now - since <= limits.memoryStalledSeconds) break;
      socket.terminate();
    }
    if (now - this.#askedAt >= askAgainSeconds) this.#askAgain(now);
    this.#cancelTick = clock.after(tickMs, () => this.#tick());
  }

  /** Keys are removed, and so are users and nodes, while their connections are open. */
  #askAgain(now: number): void {
    this.#askedAt = now;
    const callers = [...new Set(this.#callers.values())];
    const first = (this.#looks * askedMax) % Math.max(1, callers.length);
    this.#looks += 1;
    for (const caller of callers.slice(first, first + askedMax)) {
      // It was made above.
      this.#parts.ask(JSON.parse(caller) as MemoryQuestion, (answer) => {
        if (answer !== memoryErrors.DENIED) return;
        for (const [socket, known] of this.#callers) if (known === caller) socket.terminate();
      });
    }
  }

  /** A piece, then others have their turn. */
  #work(): void {
    if (this.#isWorking) return;
    this.#isWorking = true;
    setImmediate(() => {
      this.#isWorking = false;
      if (this.#parts.regions.memory.work()) this.#work();
    });
  }
}

function openBusySockets(clock: Clock): BusySockets | null {
  try {
    return new BusySockets(clock);
  } catch {
    return null;
  }
}

function isLoopback(host: string): boolean {
  return host.startsWith('127.');
}
