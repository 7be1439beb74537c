/** Rewrites a client's request headers for the upstream replica. */

import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';
import { fieldsOf, type RequestHead } from './http1.ts';

/**
 * Matches Muster's session cookie. Browsers send it to every port of a host, but services must not
 * see it.
 */
const sessionCookie = new RegExp(`(?:^|;)[ \\t]*${sessionCookieName}=[^;]*`, 'g');

export interface ClientInfo {
  /** The client's IP address. */
  readonly address: string;
  /** Absent for HTTPS. */
  readonly scheme?: 'http';
  /** The authenticated client, if the service requires sign-in. */
  readonly user?: { readonly name: string; readonly role: string };
}

/**
 * Headers that are removed or edited before forwarding: those that only the gateway may set, Muster API
 * keys, and cookies. Underscore spellings also match, because many servers treat `_` as `-`. CGI servers turn
 * `Proxy` into the environment variable HTTP_PROXY (httpoxy, CVE-2016-5385).
 */
const rewrittenLines =
  /\r\n(?:(cookie|authorization(?=:[ \t]*basic ))|forwarded|proxy|x[-_]forwarded(?:[-_][^:]*)?|x[-_]real[-_]ip|content_length|transfer_encoding|authorization(?=:[ \t]*bearer +mk1_)|x-api-key(?=:[ \t]*mk1_)):([^\r]*)/gi;

/** Returns the Muster API key in the value of an `Authorization: Basic` header, as password or user name. */
export function basicKeyOf(authorization: string): string | undefined {
  const [, encoded] = /^[ \t]*basic +(\S+)/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const parts = Buffer.from(encoded, 'base64').toString('latin1').split(':');
  return parts.findLast((part) => /^mk1_/i.test(part));
}

function linesForReplica({ lines }: RequestHead): string {
  return lines.replace(rewrittenLines, (line, edited: string | undefined, value: string) => {
    if (edited === undefined) return '';
    if (edited.toLowerCase() !== 'cookie') return basicKeyOf(value) === undefined ? line : '';
    const others = value.replace(sessionCookie, '').replace(/^[; \t]+/, '');
    return others === '' ? '' : `\r\ncookie: ${others}`;
  });
}

function hopByHopLines({ upgrade, acceptsTrailers }: RequestHead): string {
  if (upgrade !== null) return `\r\nconnection: upgrade\r\nupgrade: ${upgrade}`;
  return acceptsTrailers ? '\r\nconnection: te\r\nte: trailers' : '';
}

function identityLines({ user }: ClientInfo): string {
  if (user === undefined) return '';
  const name = user.name.replace(/[^!-~]/g, '?');
  return `\r\nx-forwarded-user: ${name}\r\nx-forwarded-role: ${user.role}`;
}

/** Serialises the HTTP/1.1 request head that is sent upstream, with `X-Forwarded-*` headers. */
export function upstreamRequestHead(request: RequestHead, client: ClientInfo): string {
  const { method, target, host, framing } = request;
  const forwarded = `\r\nx-forwarded-for: ${client.address}\r\nx-real-ip: ${client.address}\r\nx-forwarded-proto: ${client.scheme ?? 'https'}\r\nx-forwarded-host: ${host}${identityLines(client)}`;
  const encoding = framing.kind === 'chunked' ? '\r\ntransfer-encoding: chunked' : '';
  const lines = `${linesForReplica(request)}${forwarded}${encoding}${hopByHopLines(request)}`;
  return `${method} ${target} HTTP/1.1\r\nhost: ${host}${lines}\r\n\r\n`;
}

/**
 * Returns the last chunk of a request body with its trailers, without the fields that a client may
 * not send as headers either.
 */
export function lastChunkWith(trailerLines: string): string {
  return `0${trailerLines.replace(rewrittenLines, '')}\r\n\r\n`;
}

/** Returns the headers for an upstream request over HTTP/2, without pseudo-headers. */
export function upstreamHttp2Headers(
  request: RequestHead,
  client: ClientInfo,
): Record<string, string | string[]> {
  const forwardedHeaders = {
    'x-forwarded-for': client.address,
    'x-real-ip': client.address,
    'x-forwarded-proto': 'https',
  };
  return {
    ...headersOf(linesForReplica(request) + identityLines(client)),
    ...forwardedHeaders,
    'x-forwarded-host': request.host,
  };
}

/**
 * Headers whose values must not be joined, because they can contain commas and browsers read them
 * separately.
 */
const multiValueHeaders = new Set(['set-cookie', 'www-authenticate', 'proxy-authenticate']);

/**
 * Converts header lines to an HTTP/2 header object. Servers and middleware often repeat a header,
 * but `node:http2` allows many headers only once. Repeated values are therefore deduplicated and
 * joined with commas, which is equivalent (RFC 9110 §5.3).
 */
export function headersOf(lines: string): Record<string, string | string[]> {
  const headers = new Map<string, Set<string>>();
  for (const [name, value] of fieldsOf(lines)) {
    headers.set(name, (headers.get(name) ?? new Set<string>()).add(value));
  }
  return Object.fromEntries(
    [...headers].map(([name, values]) => [
      name,
      multiValueHeaders.has(name) ? [...values] : [...values].join(', '),
    ]),
  );
}
