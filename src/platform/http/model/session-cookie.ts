/** The session cookie, which the API server reads and the gateway removes. */

/**
 * Name of the console's session cookie. The `__Host-` prefix makes browsers reject the cookie if it
 * is set by another host, for another path or over plain HTTP (RFC 6265bis §4.1.3.2). Browsers
 * still send it to every port of the host, and to localhost even without TLS, so every proxy from a
 * browser to a user's program must remove it.
 */
export const sessionCookieName = '__Host-muster_session';
