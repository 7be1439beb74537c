/**
 * The ticket and the cookie with which a browser signs in to a service. The controller issues tickets, and
 * gateways verify them. See "Sign-in" in ../README.md for the flow.
 */
import { createHmac, hash, timingSafeEqual } from 'node:crypto';
import { type Credential, sessionIdLength } from '../model/access.ts';

/** Long enough to tolerate the difference between the clocks of the controller and a gateway. */
const ticketLifetimeMs = 5 * 60_000;

type Session = Pick<Credential, 'id' | 'verifier'>;

/** The `state` parameter that ties a ticket to the browser that holds `nonce` in a cookie. */
export function stateOfNonce(nonce: string): string {
  return hash('sha256', nonce, 'base64url');
}

/** Returns the proof that the browser with this `state` is signed in, valid for one service. */
export function issueTicket(
  session: Session,
  serviceId: string,
  state: string,
  wallMs: number,
): string {
  return ticketOf(session, serviceId, state, Math.round(wallMs) + ticketLifetimeMs);
}

function ticketOf(session: Session, serviceId: string, state: string, expiresAt: number): string {
  const signature = sign(session, ['ticket', serviceId, state, expiresAt]);
  return `${session.id}${signature}.${expiresAt}`;
}

export function isValidTicket(
  ticket: string,
  session: Session,
  { serviceId, state, wallMs }: { serviceId: string; state: string; wallMs: number },
): boolean {
  const expiresAt = Number(ticket.slice(ticket.lastIndexOf('.') + 1));
  return wallMs < expiresAt && isEqual(ticket, ticketOf(session, serviceId, state, expiresAt));
}

/** The value of a session's cookie for one service. It is valid as long as the session. */
export function serviceCookie(session: Session, serviceId: string): string {
  return `${session.id}${sign(session, ['cookie', serviceId])}`;
}

/** Returns the id of the session that a ticket or a cookie claims to belong to. */
export function sessionIdOfToken(token: string): string {
  return token.slice(0, sessionIdLength);
}

function sign({ verifier }: Session, fields: readonly (string | number)[]): string {
  return createHmac('sha256', verifier).update(JSON.stringify(fields)).digest('base64url');
}

/** Compares two strings in constant time. */
export function isEqual(a: string, b: string): boolean {
  const one = Buffer.from(a);
  const other = Buffer.from(b);
  return one.length === other.length && timingSafeEqual(one, other);
}
