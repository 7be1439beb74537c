/** The gateway's changes to a replica's response headers, and the cookie of sticky sessions. */
import type { RequestHead, ResponseHead } from './http1.ts';

const stickyCookieName = 'muster_replica';
const stickyCookie = new RegExp(`\\r\\ncookie:(?:[^\\r]*;)? ?${stickyCookieName}=([^;\\r]*)`, 'i');

/** Returns the id of the replica that the client's sticky session cookie names. */
export function stickyReplicaId({ lines }: RequestHead): string | undefined {
  return stickyCookie.exec(lines)?.[1];
}

export function withStickyCookie(
  head: ResponseHead,
  replicaId: string,
  scheme = 'https',
): ResponseHead {
  const cookie = `${stickyCookieName}=${replicaId}; Path=/; ${scheme === 'https' ? 'Secure; ' : ''}HttpOnly; SameSite=Lax`;
  return { ...head, lines: `${head.lines}\r\nset-cookie: ${cookie}`, isUnmodified: false };
}

/**
 * Changes a redirect to `http://` on the requested host into one to `https://`. An application
 * that ignores X-Forwarded-Proto would otherwise send the client to the TLS port without TLS.
 */
export function withHttpsLocation(head: ResponseHead, host: string): ResponseHead {
  const lines = head.lines.replace(
    /(\r\nlocation:[ \t]*)http:\/\/([^/?#\r]*)/i,
    (line, name: string, target: string) =>
      target.toLowerCase() === host.toLowerCase() ? `${name}https://${target}` : line,
  );
  return lines === head.lines ? head : { ...head, lines, isUnmodified: false };
}
