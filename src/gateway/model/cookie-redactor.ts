/** Removes Muster's session cookie from traffic that is forwarded to user programs. */

import { sessionCookieName } from '../../platform/http/model/session-cookie.ts';

const cookiePrefix = new TextEncoder().encode(`${sessionCookieName}=`);
const filler = 'x'.charCodeAt(0);

/**
 * Overwrites the value of the session cookie in a raw byte stream from a client. Browsers also send
 * the cookie to http://127.0.0.1 and http://localhost. The length is preserved, so the request need
 * not be parsed.
 */
export class CookieRedactor {
  /** How many leading bytes of `cookiePrefix` match the end of the input so far. */
  #matched = 0;

  /** Redacts the next chunk of the stream in place. */
  redact(bytes: Buffer): void {
    let at = 0;
    while (at < bytes.length) {
      if (this.#matched === cookiePrefix.length) {
        while (at < bytes.length && isTokenByte(bytes[at] ?? 0)) bytes[at++] = filler;
        if (at === bytes.length) return;
        this.#matched = 0;
      }
      if (this.#matched === 0) {
        const found = bytes.indexOf(cookiePrefix, at);
        at = found < 0 ? Math.max(at, bytes.length - cookiePrefix.length + 1) : found;
      }
      at = this.#compare(bytes, at);
    }
  }

  /** Matches the prefix byte by byte. Returns the offset at which the match completed or failed. */
  #compare(bytes: Buffer, from: number): number {
    for (let at = from; at < bytes.length; at++) {
      const byte = bytes[at];
      if (byte === cookiePrefix[this.#matched]) this.#matched += 1;
      // The prefix starts with two underscores. If the input has three, the last two may still
      // start a match.
      else if (byte === cookiePrefix[0])
        this.#matched = cookiePrefix[this.#matched - 1] === cookiePrefix[0] ? 2 : 1;
      else this.#matched = 0;
      if (this.#matched === 0 || this.#matched === cookiePrefix.length) return at + 1;
    }
    return bytes.length;
  }
}

/** Session tokens are URL-safe Base64. */
function isTokenByte(byte: number): boolean {
  const isLetter = (byte | 32) >= 97 && (byte | 32) <= 122;
  return isLetter || (byte >= 48 && byte <= 57) || byte === 45 || byte === 95;
}
