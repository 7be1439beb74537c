/**
 * The headers of the model endpoint. Pages of any origin may call it, because every request needs an API key,
 * which a browser never adds by itself to a request whose response the page can read.
 */
import { fieldOf, type RequestHead, type ResponseHead } from './http1.ts';

export const anyOrigin: Readonly<Record<string, string>> = {
  'access-control-allow-origin': '*',
  'access-control-expose-headers': '*',
};

/** Returns the headers of the response to a CORS preflight, or undefined for any other request. */
export function preflightHeaders({
  method,
  lines,
}: RequestHead): Record<string, string> | undefined {
  if (method !== 'OPTIONS' || fieldOf(lines, 'access-control-request-method') === '')
    return undefined;
  return {
    'access-control-allow-methods': 'GET, POST',
    // The wildcard does not cover Authorization.
    'access-control-allow-headers': 'authorization, *',
    'access-control-max-age': '7200',
  };
}

/** Ollama rejects a foreign Host or Origin while it listens on loopback. The gateway has checked the key. */
export function asLocalRequest(head: string): string {
  return head.replace(/\r\nhost: [^\r]*/, '\r\nhost: localhost').replace(/\r\norigin:[^\r]*/gi, '');
}

/** Replaces the replica's own CORS headers. */
export function withAnyOrigin(head: ResponseHead): ResponseHead {
  const added = Object.entries(anyOrigin).map(([name, value]) => `\r\n${name}: ${value}`);
  const lines = head.lines.replace(/\r\naccess-control-[^\r]*/gi, '') + added.join('');
  return { ...head, lines, isUnmodified: false };
}
