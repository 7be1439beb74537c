/**
 * The cookie that signs people in to Muster. The prefix makes browsers refuse it from other hosts, paths and
 * plain HTTP (RFC 6265bis, 4.1.3.2). They send it to every port of its host all the same, on this machine
 * itself also without TLS: whatever leads from a browser to somebody's program takes it out.
 */
export const sessionCookieName = '__Host-muster_session';

const mark = new TextEncoder().encode(`${sessionCookieName}=`);
const hidden = 'x'.charCodeAt(0);

/**
 * Overwrites the session of whoever is signed in to Muster in what a browser says on a connection that is
 * passed on as it is: to http://127.0.0.1 and http://localhost browsers send it, too. Its length stays, so
 * that nothing else of the request has to be understood.
 */
export class CookieRedactor {
  /** How much of the mark the last bytes were. */
  #marked = 0;

  /** What is said next. It is changed in place. */
  hide(bytes: Buffer): void {
    let at = 0;
    while (at < bytes.length) {
      if (this.#marked === mark.length) {
        while (at < bytes.length && isOfSecret(bytes[at] ?? 0)) bytes[at++] = hidden;
        if (at === bytes.length) return;
        this.#marked = 0;
      }
      if (this.#marked === 0) {
        const found = bytes.indexOf(mark, at);
        at = found < 0 ? Math.max(at, bytes.length - mark.length + 1) : found;
      }
      at = this.#compare(bytes, at);
    }
  }

  /** Byte by byte, where the mark may begin or go on. Returns from where on it is over, or has broken off. */
  #compare(bytes: Buffer, from: number): number {
    for (let at = from; at < bytes.length; at++) {
      const byte = bytes[at];
      if (byte === mark[this.#marked]) this.#marked += 1;
      // It begins with two underscores: of three, the last two may be these.
      else if (byte === mark[0]) this.#marked = mark[this.#marked - 1] === mark[0] ? 2 : 1;
      else this.#marked = 0;
      if (this.#marked === 0 || this.#marked === mark.length) return at + 1;
    }
    return bytes.length;
  }
}

/** It is URL-safe Base64. */
function isOfSecret(byte: number): boolean {
  const isLetter = (byte | 32) >= 97 && (byte | 32) <= 122;
  return isLetter || (byte >= 48 && byte <= 57) || byte === 45 || byte === 95;
}
