/** Adds the session's proof to requests. It is read each time, because another tab may sign in again. */
import { sessionProof } from '../../src/platform/http/model/session-cookie.ts';

const savedProof = () => localStorage.getItem(sessionProof.storageKey) ?? '';

/** Calls `fetch` as the signed-in user. */
export function fetchWithProof(path: string, init: RequestInit): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set(sessionProof.header, savedProof());
  return fetch(path, { ...init, headers });
}

/** Returns the URL for a link, event stream or WebSocket that acts as the signed-in user. */
export function withProof(url: string): string {
  return `${url}${url.includes('?') ? '&' : '?'}${sessionProof.parameter}=${savedProof()}`;
}
