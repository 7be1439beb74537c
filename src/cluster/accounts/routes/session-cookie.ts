/** The Set-Cookie values that start and end a console session. */
import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';

/** Returns a Set-Cookie value that expires together with the session. */
export function sessionCookieOf({
  secret,
  record,
}: {
  readonly secret: string;
  readonly record: { readonly createdAt: number; readonly expiresAt: number };
}): string {
  return sessionCookie(secret, record.expiresAt - record.createdAt);
}

/** Returns the Set-Cookie value for a session. The secret is URL-safe and needs no quoting. */
function sessionCookie(secret: string, lifetimeMs: number): string {
  return `${sessionCookieName}=${secret}; Max-Age=${Math.floor(lifetimeMs / 1000)}; Path=/; HttpOnly; Secure; SameSite=Strict`;
}

/** The Set-Cookie value that clears the session cookie. */
export const endedSessionCookie = sessionCookie('', 0);
