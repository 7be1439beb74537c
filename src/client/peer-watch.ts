/**
 * Detects that a request has been sent to a silent peer: one that has lost power, or that a change of
 * address has made unreachable.
 *
 * The kernel sends no keepalive probes while data is unacknowledged, and retransmits it for 15 minutes. Node
 * cannot set `TCP_USER_TIMEOUT`, so the client tries a new connection between the same two addresses. The
 * kernel of a peer that is only slow accepts it.
 */
import type { Socket } from 'node:net';

/** A connection is checked when it has received nothing for this long. */
const checkMs = 10_000;
/** The peer is silent after this many consecutive probes have failed. */
const probesMax = 4;
const probeMs = 5000;
const unreachableCodes = ['EADDRNOTAVAIL', 'EHOSTDOWN', 'EHOSTUNREACH', 'ENETDOWN', 'ENETUNREACH'];

/** Destroys a socket with the error code `PEER_SILENT`, 30 to 40 s after its peer has become silent. */
export class PeerWatch {
  readonly #socket: Socket;
  readonly #hasKeepalive: boolean;
  /** The timer of the latest check. Undefined while the watch is stopped. */
  #timer: NodeJS.Timeout | undefined;
  /** How much had been written before the last successful probe. */
  #probedBytes = 0;

  /** With `hasKeepalive`, the kernel takes over after a successful probe, until more data is written. */
  constructor(socket: Socket, { hasKeepalive }: { readonly hasKeepalive: boolean }) {
    this.#socket = socket;
    this.#hasKeepalive = hasKeepalive;
  }

  /** Call when a response becomes outstanding. */
  start(): void {
    const { bytesRead } = this.#socket;
    this.#timer ??= setTimeout(() => void this.#check(bytesRead), checkMs).unref();
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Never rejects. */
  async #check(bytesRead: number): Promise<void> {
    const socket = this.#socket;
    const timer = this.#timer;
    const { bytesWritten } = socket;
    const isCurrent = () => this.#timer === timer && !socket.destroyed;
    const isDelivered = () => this.#hasKeepalive && bytesWritten <= this.#probedBytes;
    for (let count = 0; isCurrent() && !isDelivered() && socket.bytesRead === bytesRead; count++) {
      if (count === probesMax) socket.destroy(peerSilent());
      else if (await probe(socket)) {
        this.#probedBytes = bytesWritten;
        break;
      }
    }
    if (!isCurrent()) return;
    this.stop();
    this.start();
  }
}

/** Returns false, after `probeMs`, if the socket's peer is unreachable from its local address. */
async function probe({ remoteAddress: host, remotePort: port, localAddress }: Socket) {
  if (host === undefined || port === undefined || localAddress === undefined) return true;
  const { connect } = await import('node:net');
  const attempt = connect({ host, port, localAddress }).unref();
  return await new Promise<boolean>((resolve) => {
    setTimeout(resolve, probeMs, false).unref();
    attempt.on('connect', () => resolve(true));
    attempt.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
      // A refusal comes from the peer, and a lack of descriptors proves nothing.
      if (!unreachableCodes.includes(code)) resolve(true);
    });
  }).finally(() => attempt.destroy());
}

function peerSilent(): Error {
  return Object.assign(new Error('the peer is unreachable'), { code: 'PEER_SILENT' });
}
