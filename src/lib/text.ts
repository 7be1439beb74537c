/** Turns the bytes of a user's text file into text. Every reader of such a file uses this module. */

import { getBOMEncoding } from '@exodus/bytes/encoding-browser.js';
import { MusterError } from './errors.ts';

/**
 * Decodes UTF-8, or UTF-16 after a byte order mark, and removes the mark. Throws INVALID_ARGUMENT for
 * invalid text.
 * @param name How the error refers to the file.
 */
export function decodeExactly(bytes: Uint8Array, name: string): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new MusterError('INVALID_ARGUMENT', `${name} is not valid ${encoding.toUpperCase()}`, {
      details: 'the file has another encoding, such as Windows-1252, or is not text',
      suggestion: 'save it as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE',
    });
  }
}

/** Like `decodeExactly`, but also turns CRLF and CR into LF, and rejects NUL characters. */
export function decodeText(
  bytes: Uint8Array,
  name: string,
  nulAdvice = 'save it as UTF-8',
): string {
  const text = decodeExactly(bytes, name);
  if (!text.includes('\0')) return text.replace(/\r\n?/g, '\n');
  throw new MusterError('INVALID_ARGUMENT', `${name} contains NUL characters`, {
    details: 'the file is binary, or its encoding is UTF-32, or UTF-16 without a byte order mark',
    suggestion: nulAdvice,
  });
}
