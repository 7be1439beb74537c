import { createSocket, type Socket } from 'node:dgram';
import { lookup, Resolver } from 'node:dns/promises';
import { isIP } from 'node:net';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import {
  clockOffset,
  decodeNtpReply,
  encodeNtpRequest,
  ntpNonceBytes,
  ntpPort,
} from '../model/ntp.ts';

/** How far a server's clock is ahead of ours, with the way there and back taken out. */
export interface ClockComparison {
  readonly offsetMs: number;
  readonly roundTripMs: number;
}

interface NtpTools {
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Ends the question early; it rejects then. */
  readonly signal?: AbortSignal;
  /** What the server may take to answer. */
  readonly timeoutMs?: number;
}

/**
 * Asks one time server once. Rejects with TIMEOUT, UNAVAILABLE.
 * @param host name or IP address
 */
export async function askTimeServer(
  { host, port = ntpPort }: { readonly host: string; readonly port?: number },
  { clock, random, signal, timeoutMs = 3000 }: NtpTools,
): Promise<ClockComparison> {
  const { promise, resolve, reject } = Promise.withResolvers<ClockComparison>();
  const cancel = clock.after(timeoutMs, () => {
    const suggestion = 'name servers that this machine reaches: ntp.servers';
    reject(new MusterError('TIMEOUT', 'the time server does not answer', { suggestion }));
  });
  const abort = () => reject(new MusterError('UNAVAILABLE', 'nobody waits for the time any more'));
  signal?.addEventListener('abort', abort);
  const resolver = new Resolver();
  let socket: Socket | undefined;
  try {
    const address = await Promise.race([addressOf(host, resolver), promise.then(() => undefined)]);
    if (address !== undefined) {
      socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
      socket.on('error', (error) => reject(toMusterError(error)));
      const nonce = random.bytes(ntpNonceBytes);
      const askedAtMs = clock.wallNow();
      const begunAtMs = clock.now();
      socket.on('message', (packet) => {
        const tookMs = clock.now() - begunAtMs;
        const decoded = decodeNtpReply(packet, nonce);
        if (decoded.problem === undefined) resolve(clockOffset(askedAtMs, tookMs, decoded.reply));
        else reject(new MusterError('UNAVAILABLE', decoded.problem));
      });
      socket.send(encodeNtpRequest(nonce), port, address);
    }
    return await promise;
  } catch (error) {
    throw toMusterError(error);
  } finally {
    signal?.removeEventListener('abort', abort);
    cancel();
    resolver.cancel();
    socket?.close();
  }
}

/**
 * The system's own lookup cannot be cancelled, and a process does not end before it: where no name server
 * answers, every stop of a node would take ten seconds. So it is asked only for names that are not in DNS.
 */
async function addressOf(host: string, resolver: Resolver): Promise<string | undefined> {
  if (isIP(host) !== 0) return host;
  try {
    const [address] = await resolver.resolve4(host);
    return address;
  } catch (error) {
    const isAnswer =
      error instanceof Error &&
      'code' in error &&
      (error.code === 'ENOTFOUND' || error.code === 'ENODATA');
    if (!isAnswer) throw error;
    return (await lookup(host)).address;
  }
}
