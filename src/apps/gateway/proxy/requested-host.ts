/** Reads the host name that a new connection to a web port requests, without consuming any data. */
import type { Socket } from 'node:net';
import { GrowingBuffer } from '../../../lib/growing-buffer.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { gatewayLimits } from '../limits.ts';
import { type ClientHello, ClientHelloReader } from '../model/client-hello.ts';

/** Clients send the Host header among the first ones. */
const searchedBytesMax = 4096;
const unknown: ClientHello = { host: null, protocols: [] };

/** The SNI name and ALPN protocols of a TLS connection, or the Host header of any other. */
interface RequestedHost extends ClientHello {
  readonly isTls: boolean;
}

/** Leaves the socket paused. Resolves with undefined if it has closed or timed out, and never rejects. */
export async function peekRequestedHost(
  socket: Socket,
  clock: Clock,
): Promise<RequestedHost | undefined> {
  const { promise, resolve } = Promise.withResolvers<RequestedHost | undefined>();
  const received = new GrowingBuffer();
  const reader = new ClientHelloReader();
  let hello: ClientHello | null | undefined;
  const onData = (bytes: Buffer) => {
    received.append(bytes);
    if (hello === undefined) hello = reader.read(bytes);
    const found = hello === null ? hostHeaderOf(received.bytes) : hello;
    if (found === undefined) return;
    socket.pause().off('data', onData).off('end', abort).unshift(received.bytes);
    const host = found.host?.toLowerCase().replace(/\.$/, '') ?? null;
    resolve({ ...found, host, isTls: hello !== null });
  };
  const abort = () => void socket.destroy();
  const cancel = clock.after(gatewayLimits.gatewayHeadMsMax, abort);
  socket
    .on('data', onData)
    .once('end', abort)
    .once('close', () => resolve(undefined))
    .resume();
  return await promise.finally(cancel);
}

/** Returns undefined if more input is needed. */
function hostHeaderOf(bytes: Buffer): ClientHello | undefined {
  const text = bytes.toString('latin1', 0, searchedBytesMax);
  if (!/^[A-Z]+(?: |$)/.test(text)) return unknown;
  const [, host] = /\nhost:[ \t]*([^\s:]+)[\s:]/i.exec(text) ?? [];
  if (host !== undefined) return { host, protocols: [] };
  return text.length === searchedBytesMax || /\n\r?\n/.test(text) ? unknown : undefined;
}
