/** Encodes and decodes the text of join codes. `JoinCode` describes the format. */

import { crc32 } from 'node:zlib';
import { decodeBase32, encodeBase32 } from '../../lib/base32.ts';
import { concatBytes, copyOf, equalBytes, fromHex, uint32Bytes } from '../../lib/bytes.ts';
import { type Parsed, parseFailure } from '../../lib/errors.ts';
import { isServerAddress } from '../../lib/ip-address.ts';
import {
  caFingerprintBytes,
  codeAddressesMax,
  codeIdBytes,
  codeSecretBytes,
  defaultHttpsPort,
  type JoinCode,
} from './join-code.ts';

const codePrefix = 'muster1';
const groups = /.{1,8}/g;
const checksumBytes = 4;
const headerBytes = caFingerprintBytes + codeIdBytes + codeSecretBytes;
/** Maximum input length: eight 253-character host names in base32, with dashes. */
const textLengthMax = 4096;
const defaultSuffix = `:${defaultHttpsPort}`;

/**
 * Encodes a join code. The caller must ensure the field sizes, and `isServerAddress` for each
 * address.
 */
export function encodeJoinCode(code: JoinCode): string {
  const addresses = code.addresses.map((address) =>
    address.endsWith(defaultSuffix) ? address.slice(0, -defaultSuffix.length) : address,
  );
  const ascii = Uint8Array.from(addresses.join(','), (letter) => letter.charCodeAt(0));
  const body = concatBytes(code.caFingerprint, code.codeId, code.secret, ascii);
  const text = encodeBase32(concatBytes(body, checksumOf(body)));
  return [codePrefix, ...(text.match(groups) ?? [])].join('-');
}

/**
 * Decodes a join code, ignoring case, dashes and white space. Never throws.
 *
 * An invitation's line has only a *token*: the code id and the secret in hex. Its script gets the other
 * fields from the controller, which does not store the secret, and passes on `PUBLIC_CODE.TOKEN`.
 */
export function decodeJoinCode(text: string): Parsed<JoinCode> {
  if (text.length > textLengthMax) return parseFailure('the join code is too long');
  const [, publicCode = text, hex] = /^([^.]+)\.[0-9a-f]{10}([0-9a-f]{24})$/.exec(text) ?? [];
  const code = decodeText(publicCode);
  const secret = hex && fromHex(hex);
  return code.ok && secret ? { ok: true, value: { ...code.value, secret } } : code;
}

function decodeText(text: string): Parsed<JoinCode> {
  const compact = text.replace(/[\s-]+/g, '').toLowerCase();
  if (!compact.startsWith(codePrefix)) {
    return parseFailure(`this is not a join code: it must begin with ${codePrefix}-`);
  }
  const bytes = decodeBase32(compact.slice(codePrefix.length));
  if (bytes === undefined) {
    return parseFailure('the join code has a typing mistake: a character is missing or invalid');
  }
  if (bytes.length < headerBytes + checksumBytes + 1)
    return parseFailure('the join code is incomplete');
  const body = bytes.subarray(0, -checksumBytes);
  if (!equalBytes(checksumOf(body), bytes.subarray(-checksumBytes))) {
    return parseFailure('the join code has a typing mistake: its checksum does not match');
  }
  return decodeBody(body);
}

function decodeBody(body: Uint8Array): Parsed<JoinCode> {
  const addresses = String.fromCharCode(...body.subarray(headerBytes))
    .split(',')
    .map((address) => (isServerAddress(address) ? address : address + defaultSuffix));
  if (addresses.length > codeAddressesMax || !addresses.every(isServerAddress)) {
    return parseFailure('the join code contains no valid address');
  }
  const secretAt = caFingerprintBytes + codeIdBytes;
  return {
    ok: true,
    value: {
      caFingerprint: copyOf(body, 0, caFingerprintBytes),
      codeId: copyOf(body, caFingerprintBytes, secretAt),
      secret: copyOf(body, secretAt, headerBytes),
      addresses,
    },
  };
}

/** Returns a CRC-32 checksum, which detects typing mistakes but provides no security. */
function checksumOf(bytes: Uint8Array): Uint8Array {
  return uint32Bytes(crc32(bytes));
}
