/** Hands listening ports over to a successor with SO_REUSEPORT, without dropping connections. */
import { ptr } from 'bun:ffi';
import type { Server } from 'node:net';
import type { Clock } from '../ports/clock.ts';
import { openCLibrary } from '../system/libc.ts';

/** Time allowed for TCP handshakes in progress: the initial retransmission timeout (RFC 6298). */
const handshakeMs = 1000;

// SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF and BPF_RET | BPF_K, as defined by Linux on x64 and arm64.
const socketLevel = 1;
const attachReusePortFilter = 51;
const returnConstant = 6;

const openLibc = () =>
  openCLibrary({ setsockopt: { args: ['int', 'int', 'int', 'ptr', 'int'], returns: 'int' } });
let libc: ReturnType<typeof openLibc> | undefined;

/**
 * Makes the kernel route new connections to the second listener on each port, if there is one.
 * Resolves when the old listeners can be closed; closing earlier would reset their queued
 * connections.
 *
 * @param listeners The old listeners. Their successors must have been opened with `reusePort`.
 */
export async function handOverPorts(
  clock: Clock,
  listeners: readonly (Bun.Listener | Server)[],
): Promise<void> {
  for (const listener of listeners) {
    const fd = 'fd' in listener ? listener.fd : descriptorOf(listener);
    if (fd >= 0) routeToSuccessor(fd);
  }
  const { promise, resolve } = Promise.withResolvers<void>();
  clock.after(handshakeMs, resolve);
  await promise;
}

/**
 * Returns the listener's descriptor, which Node's public API does not expose, or -1 if it is not
 * listening.
 */
function descriptorOf({
  _handle: listener,
}: Server & { readonly _handle?: { readonly fd: number } | null }): number {
  return listener?.fd ?? -1;
}

function routeToSuccessor(fd: number): void {
  libc ??= openLibc();
  // A one-instruction BPF program (`struct sock_filter`) that always selects the second listener.
  const filter = Uint32Array.of(returnConstant, 1);
  const program = BigUint64Array.of(1n, BigInt(ptr(filter)));
  libc.setsockopt(fd, socketLevel, attachReusePortFilter, program, program.byteLength);
}
