/** An SNTP client that measures the local clock's offset from one server. */
import { createSocket, type Socket } from 'node:dgram';
import { lookup, Resolver } from 'node:dns/promises';
import { isIP } from 'node:net';
import { MusterError, toMusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../../lib/ports/random.ts';
import {
  clockOffset,
  decodeNtpReply,
  encodeNtpRequest,
  ntpNonceBytes,
  ntpPort,
} from '../model/ntp.ts';

/** How far a server's clock is ahead of the local clock, corrected for network delay. */
export interface ClockComparison {
  readonly offsetMs: number;
  readonly roundTripMs: number;
}

interface NtpTools {
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Aborts the query, which then rejects. */
  readonly signal?: AbortSignal;
  /** Timeout for the server's reply. */
  readonly timeoutMs?: number;
}

/**
 * Sends one query to an NTP server. Rejects with TIMEOUT or UNAVAILABLE.
 * @param host Host name or IP address.
 */
export async function queryTimeServer(
  { host, port = ntpPort }: { readonly host: string; readonly port?: number },
  { clock, random, signal, timeoutMs = 3000 }: NtpTools,
): Promise<ClockComparison> {
  const { promise, resolve, reject } = Promise.withResolvers<ClockComparison>();
  const cancel = clock.after(timeoutMs, () => {
    const suggestion = 'set ntp.servers to servers that this machine can reach';
    reject(new MusterError('TIMEOUT', 'the NTP server did not respond', { suggestion }));
  });
  const abort = () => reject(new MusterError('UNAVAILABLE', 'the NTP query was cancelled'));
  signal?.addEventListener('abort', abort);
  const resolver = new Resolver();
  let socket: Socket | undefined;
  try {
    const address = await Promise.race([addressOf(host, resolver), promise.then(() => undefined)]);
    if (address !== undefined) {
      socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
      socket.on('error', (error) => reject(toMusterError(error)));
      const nonce = random.bytes(ntpNonceBytes);
      const requestAtMs = clock.wallNow();
      const begunAtMs = clock.now();
      socket.on('message', (packet) => {
        const tookMs = clock.now() - begunAtMs;
        const decoded = decodeNtpReply(packet, nonce);
        if (decoded.problem === undefined) resolve(clockOffset(requestAtMs, tookMs, decoded.reply));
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
 * Resolves a host name, using the system resolver only for names that are not in DNS. A system
 * lookup cannot be cancelled and delays process exit, so with unreachable name servers every
 * shutdown would take ten seconds.
 */
async function addressOf(host: string, resolver: Resolver): Promise<string | undefined> {
  if (isIP(host) !== 0) return host;
  try {
    const [address] = await resolver.resolve4(host);
    return address;
  } catch (error) {
    const isNotInDns =
      error instanceof Error &&
      'code' in error &&
      (error.code === 'ENOTFOUND' || error.code === 'ENODATA');
    if (!isNotInDns) throw error;
    return (await lookup(host)).address;
  }
}
