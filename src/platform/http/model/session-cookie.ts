/**
 * The two halves of a browser's session. Browsers send a cookie to every port of a host, including the
 * ports that services publish. The cookie therefore works only together with a *proof*, which the browser
 * keeps in the local storage of the console's origin. Neither half is a credential alone.
 */

/**
 * The `__Host-` prefix makes browsers reject the cookie if it is set by another host, for another path or
 * over plain HTTP (RFC 6265bis §4.1.3.2).
 */
export const sessionCookieName = '__Host-muster_session';

export const sessionProof = {
  header: 'x-session-proof',
  /** For requests that cannot have a header: links, event streams and WebSockets. */
  parameter: 'session_proof',
  storageKey: 'muster.session-proof',
} as const;

/**
 * Whether a client's sessions need a proof. Every graphical browser has this User-Agent prefix. Programs
 * and text browsers have no local storage, and no page can make them send a request.
 */
export function needsSessionProof(userAgent: string | null | undefined): boolean {
  return userAgent?.startsWith('Mozilla/') === true;
}
