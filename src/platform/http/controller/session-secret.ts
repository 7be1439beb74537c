/** Binds a session's secret to its proof, and reads it from a request. See `session-cookie.ts`. */
import { hash } from 'node:crypto';
import { needsSessionProof, sessionCookieName, sessionProof } from '../model/session-cookie.ts';

/** Appends the proof's hash. The store knows only the whole secret, so a thief cannot remove that part. */
export function boundSecret(secret: string, proof: string): string {
  return `${secret}.${hash('sha256', proof, 'base64url')}`;
}

export interface SessionRequest {
  readonly url?: string | undefined;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

/** Returns the secret in the first session cookie, or undefined if there is none or it lacks its proof. */
export function sessionOf({ headers, url = '' }: SessionRequest): string | undefined {
  const secret = String(headers.cookie ?? '')
    .split(';')
    .map((cookie) => cookie.split('=', 2).map((part) => part.trim()))
    .find(([name]) => name === sessionCookieName)?.[1];
  if (secret === undefined) return undefined;
  // A server on another port can also set the cookie, so a browser never uses a session without a proof.
  if (!secret.includes('.'))
    return needsSessionProof(String(headers['user-agent'])) ? undefined : secret;
  const query = new URLSearchParams(url.slice(url.indexOf('?') + 1));
  const proof = headers[sessionProof.header] ?? query.get(sessionProof.parameter);
  return secret.endsWith(boundSecret('', String(proof))) ? secret : undefined;
}
