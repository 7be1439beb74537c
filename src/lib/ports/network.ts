/**
 * Network interfaces that adapters implement: datagrams, streams, control links, channels and local
 * addresses.
 */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { MusterError } from '../errors.ts';

/** An IP address (never a host name) and a port. */
export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** A UDP socket on one port. */
export interface Datagrams {
  /**
   * Binds the socket. Rejects with INVALID_CONFIG if that fails. The callback owns the bytes it
   * receives.
   */
  start(received: (from: Endpoint, bytes: Uint8Array) => void): Promise<void>;
  /** Never throws. A datagram that cannot be sent is dropped and counted in `unsent`. */
  send(to: Endpoint, bytes: Uint8Array): void;
  /** Closes the socket. Nothing is received after this resolves. Idempotent. */
  stop(): Promise<void>;
  /** Number of datagrams that could not be sent. */
  readonly unsent: number;
}

/** An open byte stream. */
export interface ByteStream {
  /** Writes bytes. If `end` is true, then closes the sending side. */
  write(bytes: Uint8Array, end: boolean): void;
  /** Closes the stream immediately. Idempotent. */
  destroy(): void;
}

export interface ByteStreamHandlers {
  data(chunk: Uint8Array): void;
  /** Called once. `problem` is null if either side closed the stream deliberately. */
  closed(problem: MusterError | null): void;
}

/** Unencrypted byte streams. The protocol that uses them provides its own security. */
export interface Streams {
  /** Starts listening. Rejects with INVALID_CONFIG if the address cannot be bound. */
  start(accept: (stream: ByteStream, from: Endpoint) => ByteStreamHandlers): Promise<void>;
  /**
   * Opens a stream that can be written to immediately. It closes after `timeoutMs`, regardless of
   * activity.
   */
  dial(to: Endpoint, timeoutMs: number, handlers: ByteStreamHandlers): ByteStream;
  /** Closes every stream. Idempotent. */
  stop(): Promise<void>;
  /** The listening port. */
  readonly port: number;
}

/** A local network interface and whether it is used for LAN discovery. */
export interface LanInterface {
  readonly name: string;
  /** IP addresses, without zones. */
  readonly addresses: readonly string[];
  /** Why the interface is not used, or null if it is. */
  readonly skipped: string | null;
  /** What is failing on an interface that is in use, or null if nothing is. */
  readonly problem: string | null;
}

export interface LanHandlers {
  /**
   * @param isMulticast Whether the datagram was sent to all machines rather than only to this node.
   */
  received(from: Endpoint, isMulticast: boolean, bytes: Uint8Array): void;
  /** Called when the set of interfaces in use, or their addresses, changes. */
  changed(): void;
}

/** Multicast and unicast datagrams on the local networks. */
export interface Lan {
  /** Listens on every usable interface. Failures are reported in `interfaces`. Never rejects. */
  start(handlers: LanHandlers): Promise<void>;
  /**
   * Sends to all machines on every interface in use. Never throws; failures are counted in
   * `unsent`.
   */
  announce(bytes: Uint8Array): void;
  send(to: Endpoint, bytes: Uint8Array): void;
  /** Stops listening. Nothing is received after this resolves. Idempotent. */
  stop(): Promise<void>;
  readonly interfaces: readonly LanInterface[];
  /** Number of datagrams that could not be sent. */
  readonly unsent: number;
}

/** Allocates and probes the loopback ports on which this node's attempts listen. */
export interface LocalPorts extends Pick<Loopback, 'listeners'> {
  /**
   * Returns a port for each name: the requested number, or else a free one. Rejects with
   * UNAVAILABLE if a requested port is in use.
   * @param others For an attempt with its own network namespace, the numbers to avoid. The chosen
   *   port need not be free on the host.
   */
  choose(
    requested: Readonly<Record<string, { readonly number?: number }>>,
    others?: ReadonlySet<number>,
  ): Promise<Readonly<Record<string, number>>>;
  /** Whether a program could listen on this TCP port on all addresses of the machine. */
  isFree(port: number): Promise<boolean>;
  /** Whether this node maps the port into the network namespace of an attempt. */
  isMapped(port: number): boolean;
  /**
   * Returns an error message if a process that does not belong to the attempt in `directory` holds
   * one of the ports. Otherwise returns null.
   */
  findPortConflict(ports: readonly number[], directory: string): Promise<string | null>;
  /** Connects to a port, allowing half-close. Rejects with UNAVAILABLE if nothing is listening. */
  connect(port: number): Promise<Duplex>;
  /**
   * Runs a health check. Returns null if it passes, or else the reason for the failure.
   * @param path An HTTP path that must return a status below 400. If omitted, a TCP connection is
   *   enough.
   */
  probe(port: number, timeoutMs: number, path?: string): Promise<string | null>;
}

/** Callbacks for the events of a `PlainStream`. */
export interface StreamHandlers {
  data(bytes: Buffer): void;
  /** Called when all buffered writes have been flushed. */
  drained(): void;
  /**
   * @param isClean Whether the peer closed the connection gracefully, as far as can be determined.
   */
  closed(isClean: boolean): void;
}

/**
 * A minimal connection for proxied requests. It replaces a Node.js socket, which takes twice as
 * long per request.
 */
export interface PlainStream {
  /** Returns false if the caller should wait for `drained` before writing more. */
  write(bytes: Uint8Array): boolean;
  pause(): void;
  resume(): void;
  destroy(): void;
  readonly isOpen: boolean;
}

/** The network namespace of an attempt that reaches services by name, with `--link`. */
export interface LinkedNetwork {
  /** Unique and never reused. */
  readonly id: string;
  readonly links: readonly {
    readonly service: string;
    readonly address: string;
    readonly port: number;
  }[];
}

export interface LinkedNetworks {
  linkedNetworks(): readonly LinkedNetwork[];
  /** Registers a permanent listener that is called when the set of networks may have changed. */
  watch(changed: () => void): void;
  /**
   * Returns the descriptor of a socket that listens at a link's address, inside the network with this ID.
   * Fails with UNAVAILABLE if the network no longer exists or the port is in use.
   */
  listen(network: string, service: string): Promise<number> | number;
}

/** Connects to attempts that listen only locally, by the port number that this node assigned. */
export interface Loopback {
  /** Rejects if nothing is listening on the port. */
  stream(port: number, handlers: StreamHandlers): Promise<PlainStream>;
  /**
   * Returns a socket that may still be connecting. Rejects if it is already known that nothing is
   * listening.
   * @param client The address of the client on whose behalf the connection is made.
   */
  socket(port: number, client?: string): Promise<Socket>;
  /**
   * Lists the TCP sockets on which the attempt with this port listens. Undefined if the attempt uses the
   * host network. Never rejects.
   */
  listeners(port: number): Promise<{ address: string; port: number }[] | undefined>;
  /** Opens a UDP flow to the port. */
  datagrams(port: number, handlers: FlowHandlers, client?: string): Promise<Flow>;
}

/** The datagrams that are exchanged with one peer. */
export interface Flow {
  /** Never throws. A datagram that cannot be sent is dropped. */
  send(bytes: Uint8Array): void;
  /** Idempotent. */
  close(): void;
}

export interface FlowHandlers {
  received(bytes: Buffer): void;
  /** Called when the peer is unreachable. The flow must still be closed. */
  failed(): void;
}

/** An open, mutually authenticated, line-oriented connection. */
export interface LineConnection {
  /** The node ID in the peer's verified certificate. */
  readonly peerNodeId: string;
  /** IP address of the peer. */
  readonly address: string;
  /** The HTTPS port that was dialled, unless the connection uses the link port. */
  readonly via?: HttpsTarget | undefined;
  /** Bytes written but not yet accepted by the kernel. */
  readonly backlogBytes: number;
  /** Writes one line, including its newline. Lines from the same event loop tick are coalesced. */
  write(line: string): void;
  /** Flushes pending writes, then closes. Idempotent. */
  close(): void;
}

export interface LineHandlers {
  /** Receives complete lines in order, without their newlines. */
  lines(lines: readonly string[]): void;
  /** Called if a line exceeds `taskLimits.linkLineBytesMax`. Nothing more can be read afterwards. */
  overflow(): void;
  /** Called once. `problem` is null if either side closed the connection deliberately. */
  closed(problem: MusterError | null): void;
}

/** Accepts control links. Peers without a valid member certificate never reach `accept`. */
export interface LineListener {
  /** Starts listening. Rejects with INVALID_CONFIG if the address cannot be bound. */
  start(accept: (connection: LineConnection) => LineHandlers): Promise<void>;
  /** Closes every connection. Idempotent. */
  stop(): Promise<void>;
  /** The listening port. */
  readonly port: number;
}

export interface LineTarget {
  /** The node expected at this address, or null to accept any controller of this cluster. */
  readonly nodeId: string | null;
  readonly host: string;
  readonly port: number;
  /** Addresses of the same node's HTTPS port, which also accepts links. Tried if the link port is slow. */
  readonly fallbacks?: readonly HttpsTarget[];
}

/** An HTTP proxy through which a server may be reachable. */
export interface ProxyChoice {
  /** May contain credentials, so it must never be logged. */
  readonly url: string;
  /** Whether the proxy is tried before a direct connection. */
  readonly isPreferred: boolean;
}

/** The HTTPS port of a node. The host may be a name. */
export interface HttpsTarget {
  readonly host: string;
  readonly port: number;
  readonly proxy?: ProxyChoice | undefined;
}

/**
 * Opens a control link. Rejects with UNAVAILABLE, UNAUTHENTICATED or TIMEOUT, including a
 * suggestion.
 */
export type DialLine = (target: LineTarget, handlers: LineHandlers) => Promise<LineConnection>;

/** Strings are control messages, and bytes are data. */
export type ChannelMessage = string | Uint8Array;

/** A bidirectional message connection. */
export interface Channel {
  /**
   * Resolves when the message has been sent. If the channel is closed, resolves and drops the
   * message.
   */
  send(message: ChannelMessage): Promise<void>;
  /**
   * Starts passing messages to `handler`, one at a time. The peer is paused until each call
   * resolves. Call this only once.
   */
  receive(handler: (message: ChannelMessage) => Promise<void>): void;
  /** Resolves when either side closes the channel or the connection is lost. */
  readonly closed: Promise<void>;
  /** Flushes pending messages, then closes. Idempotent. */
  close(): void;
}

/** Upgrades inbound HTTP connections to channels. */
export interface ChannelAcceptor {
  /** If the handshake is invalid, closes the socket and rejects with INVALID_ARGUMENT. */
  accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<Channel>;
}

/**
 * This machine's addresses and names. They are looked up on each call, because machines change
 * networks.
 */
export interface LocalAddresses {
  /**
   * IP addresses at which others can reach this node's servers, best first. Empty if there is no
   * network.
   */
  reachable(): readonly string[];
  /** The addresses to advertise: `reachable`, then those of VPNs, or loopback if there is no network. */
  advertised(): readonly string[];
  /** Every IP address on which this node's servers listen and which Muster's CA may certify. */
  certifiable(): readonly string[];
  /** All interface addresses except those that are usable only on this machine. */
  interfaces(): readonly { readonly name: string; readonly address: string }[];
  /** The local network's domain, such as `lan`, or null if it has none. */
  domain(): string | null;
  /** The machine's host name. */
  readonly hostName: string;
  /** The address at which this node reaches its own servers. */
  readonly self: string;
}

/** Responds to the controller's dial-back test while a machine joins. */
export interface DialBackListener {
  readonly port: number;
  close(): Promise<void>;
}

/** Lets a controller probe the names and nodes on its local network. No method rejects. */
export interface LanProbe {
  /** The local network's domain, such as `lan`, or null if it has none. */
  domain(): string | null;
  /** Returns whether the given node responds over HTTPS at `to` and proves its identity. */
  isNodeAt(nodeId: string, to: Endpoint): Promise<boolean>;
  /**
   * Resolves a name as other machines on the network would. Returns an empty list if the name is
   * unused.
   */
  resolveName(name: string): Promise<readonly string[]>;
}
