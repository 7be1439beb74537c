import type { Creator } from '../../../accounts/model/roles.ts';
import {
  concatBytes,
  copyOf,
  crc32,
  decodeBase32,
  encodeBase32,
  equalBytes,
  fromHex,
  uint32Bytes,
} from '../../../lib/bytes.ts';
import { type Parsed, wrong } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { LocalRole, NodeRole } from '../../identity/model/node-record.ts';

/**
 * The text that people paste on a machine that joins: `muster1-` and groups of base32, which hold
 *
 *     fingerprint 16 | code id 5 | secret 12 | addresses, ASCII, comma between | CRC-32 of all before 4
 *
 * An address is `host:port`, without the port where it is the default; IPv6 in brackets.
 */
export interface JoinCode {
  /** First 16 bytes of the SHA-256 of the cluster CA's certificate (DER). */
  readonly caFingerprint: Uint8Array;
  /** Which code this is, 5 bytes. */
  readonly codeId: Uint8Array;
  /** Proves that its holder was invited, once: 12 random bytes. */
  readonly secret: Uint8Array;
  /** `host:port` of the HTTPS doors of controllers, 1 to 4. */
  readonly addresses: readonly string[];
}

/** So many bytes of a fingerprint cannot be forged, and can be typed. */
export const caFingerprintBytes = 16;
/** Random bytes of a code id. */
export const codeIdBytes = 5;
/** Random bytes of the secret: 96 bits, of which five tries find nothing. */
export const codeSecretBytes = 12;
/** Addresses in one code; each makes it longer. */
export const codeAddressesMax = 4;
/** Port of the HTTPS door that a code need not spell out. */
export const defaultHttpsPort = 7443;

const mark = 'muster1';
const groups = /.{1,8}/g;
const checksumBytes = 4;
const headBytes = caFingerprintBytes + codeIdBytes + codeSecretBytes;
/** Longest text looked at: four host names of 253 characters in base32, with dashes. */
const textLengthMax = 2048;
/** A host name, an IPv4 address or an IPv6 address in brackets, and a port. */
const addressPattern =
  /^(?:[A-Za-z0-9](?:[A-Za-z0-9.-]{0,252})|\[[0-9A-Fa-f:.]{2,45}\]):([0-9]{1,5})$/;
const defaultSuffix = `:${defaultHttpsPort}`;

/** Is this `host:port`, with a port from 1 to 65535? */
export function isServerAddress(text: string): boolean {
  const port = Number(addressPattern.exec(text)?.[1]);
  return port >= 1 && port <= 65_535;
}

/** The caller vouches for the sizes of the parts and for `isDoorAddress` of every address. */
export function encodeJoinCode(code: JoinCode): string {
  const addresses = code.addresses.map((address) =>
    address.endsWith(defaultSuffix) ? address.slice(0, -defaultSuffix.length) : address,
  );
  const ascii = Uint8Array.from(addresses.join(','), (letter) => letter.charCodeAt(0));
  const body = concatBytes(code.caFingerprint, code.codeId, code.secret, ascii);
  const text = encodeBase32(concatBytes(body, checksumOf(body)));
  return [mark, ...(text.match(groups) ?? [])].join('-');
}

/** Case, dashes and white space do not matter. Never throws. */
export function decodeJoinCode(text: string): Parsed<JoinCode> {
  if (text.length > textLengthMax) return wrong('this is too long for a join code');
  const compact = text.replace(/[\s-]+/g, '').toLowerCase();
  if (!compact.startsWith(mark)) {
    return wrong(`this is not a join code: it must begin with ${mark}-`);
  }
  const bytes = decodeBase32(compact.slice(mark.length));
  if (bytes === undefined) {
    return wrong('the join code has a typing mistake: a character is missing or does not belong');
  }
  if (bytes.length < headBytes + checksumBytes + 1) return wrong('the join code is incomplete');
  const body = bytes.subarray(0, -checksumBytes);
  if (!equalBytes(checksumOf(body), bytes.subarray(-checksumBytes))) {
    return wrong('the join code has a typing mistake: its checksum does not fit');
  }
  return decodeBody(body);
}

function decodeBody(body: Uint8Array): Parsed<JoinCode> {
  const addresses = String.fromCharCode(...body.subarray(headBytes))
    .split(',')
    .map((address) => (isServerAddress(address) ? address : address + defaultSuffix));
  if (addresses.length > codeAddressesMax || !addresses.every(isServerAddress)) {
    return wrong('the join code names no usable address');
  }
  const secretAt = caFingerprintBytes + codeIdBytes;
  return {
    ok: true,
    value: {
      caFingerprint: copyOf(body, 0, caFingerprintBytes),
      codeId: copyOf(body, caFingerprintBytes, secretAt),
      secret: copyOf(body, secretAt, headBytes),
      addresses,
    },
  };
}

/** Finds typing mistakes, proves nothing. */
function checksumOf(bytes: Uint8Array): Uint8Array {
  return uint32Bytes(crc32(bytes));
}

/** How long a join code lives, unless told otherwise. */
export const joinCodeMsDefault = 10 * 60 * 1000;

/** One join code as the store keeps it (collection `join_codes`, by id). Times are wall-clock ms. */
export interface JoinCodeRecord {
  /** Hex of the code id. */
  readonly id: string;
  /** SHA-256 of the secret, lower-case hex. */
  readonly secretHash: string;
  /**
   * SHA-256 of the text that people paste, lower-case hex: what only the cluster and who was invited know.
   * Codes of before have none.
   */
  readonly textHash?: string;
  readonly createdAt: number;
  readonly expiresAt: number;
  /** Times that a wrong secret was shown for it. */
  readonly wrongTries: number;
  /** The node that joined with it. */
  readonly usedBy: string | null;
  /** What the node that joins becomes. */
  readonly roles: readonly NodeRole[];
  readonly localRole: LocalRole;
  /** Absent: it was made at the machine of a controller. */
  readonly maker?: Creator;
}

/** `wrong`: the secret is. `void`: it was, too often. */
export type JoinCodeVerdict = 'good' | 'wrong' | 'unknown' | 'expired' | 'used' | 'void';

/**
 * May this node join with the code now? The node that used it may come again, since the answer to its
 * first try may have been lost.
 * @param secretHash SHA-256 of the secret shown
 */
export function joinCodeVerdict(
  record: JoinCodeRecord | undefined,
  secretHash: Uint8Array,
  nodeId: string,
  wallNow: number,
): JoinCodeVerdict {
  if (!record) return 'unknown';
  if (wallNow >= record.expiresAt) return 'expired';
  if (record.wrongTries >= limits.joinCodeTriesMax) return 'void';
  if (!equalBytes(fromHex(record.secretHash) ?? new Uint8Array(), secretHash)) return 'wrong';
  return record.usedBy === null || record.usedBy === nodeId ? 'good' : 'used';
}
