/** Converts a file or pasted text to the value of a secret. */

import { MusterError } from '../../lib/errors.ts';

/** Decodes without changing a byte, so a byte order mark stays. Throws INVALID_ARGUMENT for binary data. */
export function decodeSecret(bytes: Uint8Array): string {
  try {
    if (!bytes.includes(0))
      return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    // The error below applies.
  }
  throw new MusterError('INVALID_ARGUMENT', 'the value is not UTF-8 text', {
    suggestion: 'encode it, for example with base64',
  });
}

/** Removes the newline that `echo` or an editor has added to a single line. Other text stays as it is. */
export function withoutLineEnd(text: string): string {
  return /^([^\r\n]*)\r?\n$/.exec(text)?.[1] ?? text;
}
