/** SNTP (RFC 4330): what one question needs of NTP, version 4. */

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
/** Seconds from 1900, where NTP begins, to 1970. */
const unixEpochSeconds = 2_208_988_800;
/** NTP's seconds begin anew in 2036; smaller ones are of that time. */
const eraSeconds = 2 ** 32;

/** What a server says. Wall-clock ms since 1970, by its clock. */
export interface NtpReply {
  readonly receivedAtMs: number;
  readonly sentAtMs: number;
  readonly stratum: number;
}

export type NtpDecoded =
  | { readonly reply: NtpReply; readonly problem?: undefined }
  | { readonly problem: string };

/** @param nonce 8 random bytes in place of our time: who cannot see the question cannot answer it */
export function encodeNtpRequest(nonce: Uint8Array): Uint8Array {
  const packet = new Uint8Array(packetBytes);
  packet[0] = clientHeader;
  packet.set(nonce.subarray(0, ntpNonceBytes), transmitAt);
  return packet;
}

/** The answer to the question with that nonce; extensions behind it are left alone. */
export function decodeNtpReply(packet: Uint8Array, nonce: Uint8Array): NtpDecoded {
  const [head = 0, stratum = 0] = packet;
  if (packet.length < packetBytes || (head & 7) !== serverMode) {
    return { problem: 'it is no answer of a time server' };
  }
  const repeated = packet.subarray(originateAt, originateAt + ntpNonceBytes);
  if (!repeated.every((byte, i) => byte === nonce[i])) return { problem: 'it answers another one' };
  if (stratum === 0) return { problem: 'the server wants to be left alone' };
  if (head >> 6 === unsynchronised || stratum > stratumMax) {
    return { problem: 'the server does not know the time itself' };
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
 * How far the server's clock is ahead of ours, when both ways take the same time.
 * @param askedAtMs our wall clock when the question left
 * @param tookMs until the answer came, by a clock that does not jump
 */
export function clockOffset(
  askedAtMs: number,
  tookMs: number,
  { receivedAtMs, sentAtMs }: NtpReply,
): { readonly offsetMs: number; readonly roundTripMs: number } {
  const answeredAtMs = askedAtMs + tookMs;
  return {
    offsetMs: (receivedAtMs - askedAtMs + sentAtMs - answeredAtMs) / 2,
    roundTripMs: Math.max(0, tookMs - (sentAtMs - receivedAtMs)),
  };
}
