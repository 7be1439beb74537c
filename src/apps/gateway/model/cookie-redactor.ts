/** Removes Muster's session cookie from traffic that is forwarded to user programs. */

import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';

const cookiePrefix = `${sessionCookieName}=`;
/** Session tokens are URL-safe Base64. */
const cookiePattern = new RegExp(`${cookiePrefix}[\\w-]+`, 'g');
/** Of an incomplete line, this many characters are remembered at each end. */
const lineEndLength = 64;

/**
 * Overwrites the value of the session cookie in the `Cookie` headers of HTTP/1 requests, because browsers
 * also send it to http://127.0.0.1 and http://localhost. Nothing is delayed, and no other byte changes.
 *
 * The stream is opaque from the first place where a request should begin and does not. That includes a
 * chunked body, which browsers never send.
 */
export class CookieRedactor {
  #state: 'request-line' | 'headers' | 'body' | 'opaque' = 'request-line';
  /** The part of the current line that earlier chunks contained, in abbreviated form. */
  #earlier = '';
  #bodyBytes = 0;

  /** Redacts the next chunk of the client's stream in place. */
  redact(bytes: Buffer): void {
    for (let at = 0; at < bytes.length && this.#state !== 'opaque'; )
      at = this.#state === 'body' ? this.#skipBody(bytes, at) : this.#readLine(bytes, at);
  }

  #skipBody(bytes: Buffer, at: number): number {
    const skipped = Math.min(this.#bodyBytes, bytes.length - at);
    this.#bodyBytes -= skipped;
    if (this.#bodyBytes === 0) this.#state = 'request-line';
    return at + skipped;
  }

  #readLine(bytes: Buffer, at: number): number {
    const end = bytes.indexOf(0x0a, at) + 1 || bytes.length;
    const line = this.#earlier + bytes.toString('latin1', at, end);
    if (this.#state === 'headers' && /^cookie:/i.test(line)) {
      const lineAt = end - line.length;
      for (const { index, 0: cookie } of line.matchAll(cookiePattern))
        bytes.fill(
          'x',
          Math.max(at, lineAt + index + cookiePrefix.length),
          Math.max(at, lineAt + index + cookie.length),
        );
    }
    const isComplete = line.endsWith('\n');
    this.#earlier = isComplete ? '' : abbreviate(line);
    if (isComplete) this.#endLine(line);
    else if (this.#state === 'request-line' && !/^[!-~]/.test(line)) this.#state = 'opaque';
    return end;
  }

  #endLine(line: string): void {
    if (this.#state === 'request-line')
      this.#state = /^[!-~]+( [^ ]+)? HTTP\/1\.[01]\r\n$/.test(line) ? 'headers' : 'opaque';
    else if (line === '\r\n') this.#state = 'body';
    else
      this.#bodyBytes = Number(
        /^content-length: *(\d{1,15})\r/i.exec(line)?.[1] ?? this.#bodyBytes,
      );
  }
}

/** Keeps what the rest of the line depends on: the header's name, and an unfinished cookie or version. */
function abbreviate(line: string): string {
  const short = line.replaceAll(cookiePattern, cookiePrefix);
  if (short.length <= 2 * lineEndLength) return short;
  return `${short.slice(0, lineEndLength)}~${short.slice(-lineEndLength)}`;
}
