/** Packet encoding and offset calculation for an SNTP version 4 client (RFC 4330). */

export const ntpPort = 123;
export const ntpNonceBytes = 8;
const packetBytes = 48;
/** Leap indicator 0, version 4, mode 3 (client). */
const clientHeader = 0x23;
const serverMode = 4;
const unsynchronised = 3;
const stratumMax = 15;
const transmitAt = 40;
const receiveAt = 32;
const originateAt = 24;
/** Seconds from the NTP epoch (1900) to the Unix epoch (1970). */
const unixEpochSeconds = 2_208_988_800;
/** The NTP seconds field wraps in 2036. Values in the lower half belong to the next era. */
const eraSeconds = 2 ** 32;

/** A server's reply. Times are Unix ms on the server's clock. */
export interface NtpReply {
  readonly receivedAtMs: number;
  readonly sentAtMs: number;
  readonly stratum: number;
}

export type NtpDecoded =
  { readonly reply: NtpReply; readonly problem?: undefined } | { readonly problem: string };

/**
 * Encodes a client request.
 * @param nonce 8 random bytes, sent as the transmit timestamp to prevent off-path spoofing.
 */
export function encodeNtpRequest(nonce: Uint8Array): Uint8Array {
  const packet = new Uint8Array(packetBytes);
  packet[0] = clientHeader;
  packet.set(nonce.subarray(0, ntpNonceBytes), transmitAt);
  return packet;
}

/** Decodes the reply to the request with this nonce. Extension fields are ignored. */
export function decodeNtpReply(packet: Uint8Array, nonce: Uint8Array): NtpDecoded {
  const [header = 0, stratum = 0] = packet;
  if (packet.length < packetBytes || (header & 7) !== serverMode) {
    return { problem: 'not an NTP server reply' };
  }
  const echoed = packet.subarray(originateAt, originateAt + ntpNonceBytes);
  if (!echoed.every((byte, i) => byte === nonce[i]))
    return { problem: 'the NTP reply does not match the request' };
  if (stratum === 0) return { problem: 'the server sent a kiss-o-death packet' };
  if (header >> 6 === unsynchronised || stratum > stratumMax) {
    return { problem: 'the server is not synchronised' };
  }
  const receivedAtMs = readTime(packet, receiveAt);
  return { reply: { receivedAtMs, sentAtMs: readTime(packet, transmitAt), stratum } };
}

function readTime(packet: Uint8Array, at: number): number {
  const view = new DataView(packet.buffer, packet.byteOffset + at, 8);
  const seconds = view.getUint32(0);
  const era = seconds < eraSeconds / 2 ? eraSeconds : 0;
  return 1000 * (seconds + era - unixEpochSeconds + view.getUint32(4) / 2 ** 32);
}

/**
 * Computes how far the server's clock is ahead of the local clock, assuming a symmetric network
 * delay.
 * @param sentRequestAtMs Local wall-clock time at which the request was sent.
 * @param tookMs Time until the reply arrived, measured with a monotonic clock.
 */
export function clockOffset(
  sentRequestAtMs: number,
  tookMs: number,
  { receivedAtMs, sentAtMs }: NtpReply,
): { readonly offsetMs: number; readonly roundTripMs: number } {
  const gotReplyAtMs = sentRequestAtMs + tookMs;
  return {
    offsetMs: (receivedAtMs - sentRequestAtMs + sentAtMs - gotReplyAtMs) / 2,
    roundTripMs: Math.max(0, tookMs - (sentAtMs - receivedAtMs)),
  };
}
