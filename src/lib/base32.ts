/** Encodes and decodes base32. */

/**
 * Crockford's base32: letter case does not matter, i and l are read as 1, o as 0, and there is no u,
 * so that codes can be read aloud and typed.
 */
const alphabet = '0123456789abcdefghjkmnpqrstvwxyz';

const digitOf = new Map(Array.from(alphabet, (letter, value) => [letter, value] as const));
digitOf.set('i', 1).set('l', 1).set('o', 0);

/**
 * Encodes bytes as lower-case base32 without padding. The last character is filled with zero bits.
 */
export function encodeBase32(bytes: Uint8Array): string {
  let text = '';
  let buffer = 0;
  let bits = 0;
  for (const byte of bytes) {
    buffer = (buffer << 8) | byte;
    for (bits += 8; bits >= 5; bits -= 5) text += alphabet.charAt((buffer >>> (bits - 5)) & 31);
    buffer &= (1 << bits) - 1;
  }
  return bits === 0 ? text : text + alphabet.charAt((buffer << (5 - bits)) & 31);
}

/** Decodes base32. Returns undefined for an invalid character or a non-canonical encoding. */
export function decodeBase32(text: string): Uint8Array | undefined {
  const bytes = new Uint8Array(Math.floor((text.length * 5) / 8));
  let at = 0;
  let buffer = 0;
  let bits = 0;
  for (const letter of text.toLowerCase()) {
    const digit = digitOf.get(letter);
    if (digit === undefined) return undefined;
    buffer = (buffer << 5) | digit;
    bits += 5;
    if (bits < 8) continue;
    bits -= 8;
    bytes[at++] = buffer >>> bits;
    buffer &= (1 << bits) - 1;
  }
  // A canonical encoding leaves fewer than five bits over, and they are all zero.
  return bits >= 5 || buffer !== 0 ? undefined : bytes;
}
