import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { MusterError } from '../errors.ts';

/** An IP address as text, never a name, and a port. */
export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** A UDP socket on one port. */
export interface Datagrams {
  /** Rejects with INVALID_CONFIG when the address cannot be had. The bytes are the receiver's. */
  start(received: (from: Endpoint, bytes: Uint8Array) => void): Promise<void>;
  /** Never throws: what cannot be sent is lost, as any datagram can be, and counted. */
  send(to: Endpoint, bytes: Uint8Array): void;
  /** Resolves when nothing is received any more. Idempotent. */
  stop(): Promise<void>;
  /** Datagrams that the system refused to send. */
  readonly unsent: number;
}

/** One open stream of bytes. */
export interface ByteStream {
  /** Bytes, and with `end` nothing after them. */
  write(bytes: Uint8Array, end: boolean): void;
  /** Drops the stream at once. Idempotent. */
  destroy(): void;
}

export interface ByteStreamHandlers {
  data(chunk: Uint8Array): void;
  /** Once. `problem` is null when either side ended it on purpose. */
  closed(problem: MusterError | null): void;
}

/** Streams of bytes without protection of their own: what travels on them protects itself. */
export interface Streams {
  /** Rejects with INVALID_CONFIG when the address cannot be had. */
  start(accept: (stream: ByteStream, from: Endpoint) => ByteStreamHandlers): Promise<void>;
  /**
   * Opens a stream; it can be written at once. The stream closes after `timeoutMs`, whatever happens.
   */
  dial(to: Endpoint, timeoutMs: number, handlers: ByteStreamHandlers): ByteStream;
  /** Closes every stream. Idempotent. */
  stop(): Promise<void>;
  /** The port it listens on. */
  readonly port: number;
}

/** A network interface of this machine, and whether it takes part in the talk of the local network. */
export interface LanInterface {
  readonly name: string;
  /** IP addresses, without zones. */
  readonly addresses: readonly string[];
  /** Why it is left out; null: it is used. */
  readonly skipped: string | null;
  /** What does not work on one that is used; null: nothing. */
  readonly problem: string | null;
}

export interface LanHandlers {
  /** @param isMulticast it was for everybody, not for this node alone */
  received(from: Endpoint, isMulticast: boolean, bytes: Uint8Array): void;
  /** Other interfaces are used than before, or other addresses of theirs. */
  changed(): void;
}

/** Datagrams to all machines of the local networks, and to single ones. */
export interface Lan {
  /** Resolves when it listens wherever it can; what does not work is in `interfaces`. Never rejects. */
  start(handlers: LanHandlers): Promise<void>;
  /** To everybody, on every interface that is used. Never throws: what cannot be sent is counted. */
  announce(bytes: Uint8Array): void;
  send(to: Endpoint, bytes: Uint8Array): void;
  /** Resolves when nothing is received any more. Idempotent. */
  stop(): Promise<void>;
  readonly interfaces: readonly LanInterface[];
  /** Datagrams that the system refused to send. */
  readonly unsent: number;
}

/** The ports on which attempts of this node listen, for nobody but this machine. */
export interface OwnPorts {
  /**
   * A free port for each name, or the one it must be. Rejects with UNAVAILABLE when it is taken.
   * @param others for who has a network of its own, and needs a number that is none of these: in the network
   *   of the machine anybody may have it
   */
  choose(
    wanted: Readonly<Record<string, { readonly number?: number }>>,
    others?: ReadonlySet<number>,
  ): Promise<Readonly<Record<string, number>>>;
  /** Null: none of these ports was taken by somebody else than the attempt with this folder. Else which. */
  strangerAt(ports: readonly number[], directory: string): Promise<string | null>;
  /** Rejects with UNAVAILABLE when nobody listens. Either side may end before the other. */
  connect(port: number): Promise<Duplex>;
  /**
   * Null: it accepts a connection, and answers to this path with a status below 400. Else why not.
   * @param path absent: any connection will do
   */
  ask(port: number, timeoutMs: number, path?: string): Promise<string | null>;
}

/** What comes on a connection. */
export interface StreamHandlers {
  data(bytes: Buffer): void;
  /** All that was written has left. */
  drained(): void;
  /** @param isClean the other end said that it is done, as far as can be told */
  closed(isClean: boolean): void;
}

/** A connection, as requests need it: less than a socket of Node, which takes twice the time. */
export interface PlainStream {
  /** False: no more until `drained`. */
  write(bytes: Uint8Array): boolean;
  pause(): void;
  resume(): void;
  destroy(): void;
  readonly isOpen: boolean;
}

/** The network of an attempt that is to reach services there by their names. */
export interface LinkedNetwork {
  /** Another one never has the same. */
  readonly id: string;
  readonly links: readonly {
    readonly service: string;
    readonly address: string;
    readonly port: number;
  }[];
  /** Sockets that this makes belong to that network. Undefined: it is gone. */
  within<Result>(work: () => Result): Result | undefined;
}

export interface LinkedNetworks {
  linkedNetworks(): readonly LinkedNetwork[];
  /** Tells, for good, when there may be others. */
  watch(changed: () => void): void;
}

/** The way to attempts that listen for nobody but this machine, by the port that it calls them. */
export interface Loopback {
  /** Rejects when nobody listens there. */
  stream(port: number, handlers: StreamHandlers): Promise<PlainStream>;
  /** One that is connected, or still connects. Throws when it is known that nobody listens there. */
  socket(port: number): Socket;
}

/** One open, mutually authenticated stream of lines. */
export interface LineConnection {
  /** Node id that the peer's verified certificate names. */
  readonly peerNodeId: string;
  /** IP address of the peer. */
  readonly address: string;
  /** Bytes written and not yet taken by the kernel. */
  readonly backlogBytes: number;
  /** One line with its newline. Lines of one turn of the event loop leave in one write. */
  write(line: string): void;
  /** Sends what is written, then closes. Idempotent. */
  close(): void;
}

export interface LineHandlers {
  /** Complete lines, without newline, in order. */
  lines(lines: readonly string[]): void;
  /** A line was longer than `limits.linkLineBytesMax`; nothing more can be read. */
  overflow(): void;
  /** Once. `problem` is null when either side closed on purpose. */
  closed(problem: MusterError | null): void;
}

/** Waits for nodes that open a link. Peers without a valid certificate of a member never get here. */
export interface LineListener {
  /** Rejects with INVALID_CONFIG when the address cannot be had. */
  start(accept: (connection: LineConnection) => LineHandlers): Promise<void>;
  /** Closes every connection. Idempotent. */
  stop(): Promise<void>;
  /** The port it listens on. */
  readonly port: number;
}

export interface LineTarget {
  /** Who must answer there; null: any controller of this cluster. */
  readonly nodeId: string | null;
  readonly host: string;
  readonly port: number;
}

/** Opens links. Rejects with UNAVAILABLE, UNAUTHENTICATED or TIMEOUT and says what to do. */
export type DialLine = (target: LineTarget, handlers: LineHandlers) => Promise<LineConnection>;

/** Text is what is said about the bytes. */
export type ChannelMessage = string | Uint8Array;

/** An open connection on which both sides send messages. */
export interface Channel {
  /** Resolves when it has left, or when the channel is closed: then it is lost. */
  send(message: ChannelMessage): Promise<void>;
  /**
   * From now on messages are taken, one after the other; until `take` resolves, the other side waits.
   * To be called once.
   */
  receive(take: (message: ChannelMessage) => Promise<void>): void;
  /** Resolves when either side has closed it, or the network has. */
  readonly closed: Promise<void>;
  /** Sends what is waiting, then closes. Idempotent. */
  close(): void;
}

/** Makes channels of the connections that clients open. */
export interface ChannelAcceptor {
  /** Rejects with INVALID_ARGUMENT when it is no proper handshake; the socket is closed then. */
  accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<Channel>;
}

/** Where this machine is in its networks. Looked up each time: machines move. */
export interface Whereabouts {
  /** IP addresses at which others reach its doors, the best first; empty: there is no network. */
  reachable(): readonly string[];
  /** The same, to be told to others; loopback while there is no network. */
  advertised(): readonly string[];
  /** Every IP address at which its doors open, and for which a CA of Muster may vouch. */
  vouchable(): readonly string[];
  /** Every address of its interfaces that is not of this machine alone. */
  interfaces(): readonly { readonly name: string; readonly address: string }[];
  /** What the network around calls itself, such as `lan`; null: nothing. */
  domain(): string | null;
  /** What the machine calls itself. */
  readonly hostName: string;
  /** Where it reaches its own doors. */
  readonly self: string;
}

/** What a controller can find out about who is who in the network around it. Never rejects. */
export interface Neighbourhood {
  /** What the network calls itself, such as `lan`; null: nothing. */
  domain(): string | null;
  /** Does this node answer there by HTTPS, and prove that it is the one? */
  isAt(nodeId: string, to: Endpoint): Promise<boolean>;
  /** Addresses of the machines that a name leads to, as others look it up; empty: nobody has it. */
  whoHas(name: string): Promise<readonly string[]>;
}
