/** Adds the session's proof to requests. It is read each time, because another tab may sign in again. */
import { sessionProof } from '../../src/platform/http/model/session-cookie.ts';

export const savedProof = (): string => localStorage.getItem(sessionProof.storageKey) ?? '';

/** Calls `fetch` as the signed-in user, and again if another tab has replaced the session meanwhile. */
export async function fetchWithProof(path: string, init: RequestInit): Promise<Response> {
  const proof = savedProof();
  const headers = new Headers(init.headers);
  headers.set(sessionProof.header, proof);
  const response = await fetch(path, { ...init, headers });
  const isReplaced = response.status === 401 && savedProof() !== proof;
  return isReplaced ? await fetchWithProof(path, init) : response;
}

/** Calls the listener when another tab has saved the proof of a new session. */
export function onNewProof(listener: () => void): void {
  addEventListener('storage', ({ key, newValue }) => {
    if (key === sessionProof.storageKey && newValue !== null) listener();
  });
}

export function removeProof(): void {
  localStorage.removeItem(sessionProof.storageKey);
}

/** Calls the listener when another tab has signed out. */
export function onProofRemoved(listener: () => void): void {
  addEventListener('storage', ({ key, newValue }) => {
    if (key === sessionProof.storageKey && newValue === null) listener();
  });
}

/** Returns the URL for a link, event stream or WebSocket that acts as the signed-in user. */
export function withProof(url: string): string {
  return `${url}${url.includes('?') ? '&' : '?'}${sessionProof.parameter}=${savedProof()}`;
}
