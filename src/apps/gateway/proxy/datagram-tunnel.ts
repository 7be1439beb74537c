/**
 * Carries datagrams over a tunnel between two gateways, in the frames of `tunnelFraming`.
 *
 * The end that opened the tunnel sends a heartbeat in session 0, and the other end returns it. Either
 * end closes a silent tunnel, because after an outage TCP can take minutes to retransmit.
 */
import type { Socket } from 'node:net';
import { closeOnError } from '../../../lib/net/close-on-error.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { FrameReader, tunnelFraming } from '../model/frames.ts';
import type { Tunnels, TunnelTarget } from './tunnels.ts';

const heartbeatMs = 2000;
/** The number of heartbeat intervals after which a silent tunnel is closed, and an unused one. */
const silentBeatsMax = 5;
const unusedBeatsMax = 90;
const connectTimeoutMs = 5000;
/** A tunnel that cannot be opened drops datagrams for this long, which limits the rate of handshakes. */
const retryMs = 500;
/** Datagrams are dropped while this much is waiting to be sent. */
const backlogBytesMax = 1 << 20;

export interface TunnelHandlers {
  received(session: number, bytes: Buffer): void;
  closed(): void;
}

export class DatagramTunnel {
  readonly #clock: Clock;
  readonly #handlers: TunnelHandlers;
  #socket: Socket | null = null;
  /** The frames that were sent before the tunnel was open. */
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #silentBeats = 0;
  #unusedBeats = 0;
  #cancelTimer = () => {};
  #isClosed = false;

  constructor(clock: Clock, handlers: TunnelHandlers) {
    this.#clock = clock;
    this.#handlers = handlers;
  }

  /** Opens the tunnel in the background. */
  connect(tunnels: Pick<Tunnels, 'open'>, target: TunnelTarget): this {
    tunnels.open(target, connectTimeoutMs).then(
      (socket) => this.#attach(socket, true),
      () => {
        if (!this.#isClosed) this.#cancelTimer = this.#clock.after(retryMs, () => this.close());
      },
    );
    return this;
  }

  /** Serves a tunnel that the peer has opened. */
  accept(socket: Socket): this {
    this.#attach(socket, false);
    return this;
  }

  /** @param session A positive 32-bit number. */
  send(session: number, bytes: Uint8Array): void {
    const backlogBytes = this.#socket?.writableLength ?? this.#waitingBytes;
    if (this.#isClosed || backlogBytes > backlogBytesMax) return;
    if (session !== 0) this.#unusedBeats = 0;
    const frame = Buffer.allocUnsafe(tunnelFraming.headerBytes + bytes.length);
    frame.writeUInt32BE(session, 0);
    frame.writeUInt16BE(bytes.length, 4);
    frame.set(bytes, tunnelFraming.headerBytes);
    if (this.#socket) return void this.#socket.write(frame);
    this.#waiting.push(frame);
    this.#waitingBytes += frame.length;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelTimer();
    this.#socket?.destroy();
    this.#handlers.closed();
  }

  #attach(socket: Socket, isInitiator: boolean): void {
    if (this.#isClosed) return void socket.destroy();
    this.#socket = socket;
    const reader = new FrameReader(tunnelFraming);
    const onData = closeOnError(socket, (chunk) => {
      this.#silentBeats = 0;
      for (const frame of reader.read(chunk)) {
        const session = frame.readUInt32BE(0);
        const bytes = frame.subarray(tunnelFraming.headerBytes);
        if (session !== 0) this.#handlers.received(session, bytes);
        else if (!isInitiator) this.send(0, bytes);
      }
    });
    const close = () => this.close();
    socket.on('data', onData).on('error', close).on('end', close).on('close', close).resume();
    for (const frame of this.#waiting.splice(0)) socket.write(frame);
    this.#beatLater(isInitiator);
  }

  #beatLater(isInitiator: boolean): void {
    this.#cancelTimer = this.#clock.after(heartbeatMs, () => {
      const isUnused = isInitiator && ++this.#unusedBeats > unusedBeatsMax;
      if (++this.#silentBeats > silentBeatsMax || isUnused) return this.close();
      if (isInitiator) this.send(0, new Uint8Array());
      this.#beatLater(isInitiator);
    });
  }
}
