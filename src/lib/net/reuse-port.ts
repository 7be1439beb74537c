import { ptr } from 'bun:ffi';
import type { Server } from 'node:net';
import type { Clock } from '../ports/clock.ts';
import { openCLibrary } from '../system/libc.ts';

/** Who has begun to connect may finish: as long as a first attempt takes until it is repeated (RFC 6298). */
const handshakeMs = 1000;

// As Linux has them on x64 and arm64: SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, and BPF_RET | BPF_K.
const socketLevel = 1;
const attachChooser = 51;
const returnConstant = 6;

const openSystem = () =>
  openCLibrary({ setsockopt: { args: ['int', 'int', 'int', 'ptr', 'int'], returns: 'int' } });
let system: ReturnType<typeof openSystem> | undefined;

/**
 * Has the system give new connections to the next listener of each port, if there is one. Resolves when these
 * may close: a connection that waits for a listener is reset with it.
 *
 * @param listeners those that came first; others have been opened beside them with `reusePort`
 */
export async function passPortsOn(
  clock: Clock,
  listeners: readonly (Bun.Listener | Server)[],
): Promise<void> {
  for (const listener of listeners) {
    const fd = 'fd' in listener ? listener.fd : descriptorOf(listener);
    if (fd >= 0) passOn(fd);
  }
  const { promise, resolve } = Promise.withResolvers<void>();
  clock.after(handshakeMs, resolve);
  await promise;
}

/** Below 0: it does not listen. Node's interface does not tell. */
function descriptorOf({
  _handle: listener,
}: Server & { readonly _handle?: { readonly fd: number } | null }): number {
  return listener?.fd ?? -1;
}

function passOn(fd: number): void {
  system ??= openSystem();
  // A program for the packet filter that always chooses the second one, as `struct sock_filter`.
  const filter = Uint32Array.of(returnConstant, 1);
  const program = BigUint64Array.of(1n, BigInt(ptr(filter)));
  system.setsockopt(fd, socketLevel, attachChooser, program, program.byteLength);
}
