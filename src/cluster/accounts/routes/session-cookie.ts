/** The Set-Cookie values that start and end a console session. */
import type { FastifyReply } from 'fastify';
import { pageHeaders } from '../../../platform/http/browser-security.ts';
import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';
import { localPath, sessionProofPage } from '../../../platform/http/page.ts';
import type { Secret } from '../controller/sessions.ts';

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

/** Hands a new session to the browser, which then continues to the untrusted path `next`. */
export function sendSession(
  reply: FastifyReply,
  session: Secret,
  next: string | undefined,
): FastifyReply {
  reply.header('set-cookie', sessionCookieOf(session));
  if (session.proof === undefined) return reply.redirect(localPath(next), 303);
  return reply
    .headers(pageHeaders)
    .send(sessionProofPage('Signed in', localPath(next), session.proof));
}
