/** Connects the kernel's NFS client to the gateway, again after each outage. It copies bytes unchanged. */
import { once } from 'node:events';
import { connect, type Server, type Socket } from 'node:net';
import { succeeds } from '../../../lib/errors.ts';
import { readHead } from '../../../lib/net/read-head.ts';
import { splice } from '../../../lib/net/splice.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { pause } from '../../../lib/system/clock.ts';
import { exportStatus } from '../model.ts';

/** A tunnel is replaced after this time without a reply, because TCP would back off for minutes. */
const stallMsMax = 15_000;
const dialMsMax = 15_000;
const redialMs = 500;
const checkMs = 1000;

export interface RelaySettings {
  readonly clock: Clock;
  /** Accepts the kernel's connections, of which only the newest is in use. */
  readonly listener: Server;
  readonly gatewayPath: string;
  /** `EXPORT NODE GATEWAY`. */
  readonly target: string;
  readonly silenceMsMax: number;
}

export class Relay {
  readonly #settings: RelaySettings;
  readonly #ended = new AbortController();
  #kernel: Socket | undefined;
  #tunnel: Socket | undefined;
  /** Wall-clock time, because the lease also runs while this machine is suspended. */
  #receivedAtMs: number;
  #disconnectedAtMs: number;
  /** When the kernel last sent data, unless data has arrived since. */
  #sentAtMs = Number.POSITIVE_INFINITY;

  constructor(settings: RelaySettings) {
    this.#settings = settings;
    this.#receivedAtMs = settings.clock.wallNow();
    this.#disconnectedAtMs = settings.clock.now();
  }

  /** How long the relay has been without a tunnel. */
  get outageMs(): number {
    return this.#tunnel ? 0 : this.#settings.clock.now() - this.#disconnectedAtMs;
  }

  /** How long ago the server last replied. */
  get silenceMs(): number {
    return this.#settings.clock.wallNow() - this.#receivedAtMs;
  }

  /** Resolves after `end`, when the export is revoked, or when the server has been silent for too long. */
  async run(): Promise<void> {
    const { clock, listener } = this.#settings;
    const { signal } = this.#ended;
    listener.on('connection', (socket: Socket) => this.#accept(socket));
    void this.#keepDialling();
    while (!signal.aborted) {
      await pause(clock, checkMs, signal);
      this.#endIfSilent();
      if (clock.now() - this.#sentAtMs > stallMsMax) this.#disconnect();
    }
  }

  end(): void {
    this.#ended.abort();
    this.#disconnect();
  }

  #endIfSilent(): void {
    if (this.silenceMs > this.#settings.silenceMsMax) this.end();
  }

  /** Without a tunnel, the connection waits. The kernel would back off if it were refused. */
  #accept(socket: Socket): void {
    if (this.#kernel) this.#disconnect();
    this.#kernel = socket.on('error', () => {}).setNoDelay(true);
    this.#use(socket);
  }

  /** Never rejects. */
  async #keepDialling(): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      if (!this.#tunnel) await this.#dial();
      await pause(this.#settings.clock, redialMs, signal);
    }
  }

  async #dial(): Promise<void> {
    const socket = connect(this.#settings.gatewayPath).on('error', () => {});
    if (!(await succeeds(once(socket, 'connect')))) return;
    socket.write(`${this.#settings.target}\n`);
    const status = (await readHead(socket, '\n', 16, dialMsMax))?.text;
    if (status === exportStatus.revoked) this.end();
    if (status !== exportStatus.open || socket.destroyed || this.#ended.signal.aborted)
      return void socket.destroy();
    // The server sends nothing first, but only a flowing socket reports its end.
    this.#tunnel = socket.resume();
    this.#use(socket);
  }

  #use(socket: Socket): void {
    const { clock } = this.#settings;
    socket.once('close', () => {
      if (socket === this.#kernel || socket === this.#tunnel) this.#disconnect();
    });
    if (!this.#kernel || !this.#tunnel) return;
    splice(this.#kernel, this.#tunnel);
    this.#kernel.on('data', () => (this.#sentAtMs = clock.now()));
    this.#tunnel.on('data', () => {
      this.#endIfSilent();
      this.#receivedAtMs = clock.wallNow();
      this.#sentAtMs = Number.POSITIVE_INFINITY;
    });
  }

  /** Closes both sides, because a stream cannot continue within a record. The kernel resends its calls. */
  #disconnect(): void {
    const sockets = [this.#kernel, this.#tunnel];
    if (this.#tunnel) this.#disconnectedAtMs = this.#settings.clock.now();
    this.#kernel = undefined;
    this.#tunnel = undefined;
    this.#sentAtMs = Number.POSITIVE_INFINITY;
    for (const socket of sockets) socket?.destroy();
  }
}
