import { sessionCookieName } from './cookie-redactor.ts';
import { fieldsOf, type RequestHead } from './http1.ts';

/** Cookies ignore ports, and a service is not to have the one that signs people in to Muster. */
const ownCookie = new RegExp(`(?:^|;[ \\t]*)${sessionCookieName}=[^;]*`, 'g');

export interface ClientInfo {
  /** Its IP address. */
  readonly address: string;
}

/**
 * Lines that do not reach a replica as they are: what they say of the visitor is the gateway's word, or its
 * secret. For many programs an underscore is the same as a hyphen. CGI servers turn `Proxy` into the
 * environment variable HTTP_PROXY (httpoxy, CVE-2016-5385).
 */
const changedLines =
  /\r\n(?:(cookie)|forwarded|proxy|x[-_]forwarded(?:[-_][^:]*)?|x[-_]real[-_]ip|content_length|transfer_encoding):([^\r]*)/gi;

function linesForReplica({ lines }: RequestHead): string {
  return lines.replace(changedLines, (_line, cookie: string | undefined, value: string) => {
    const others = cookie === undefined ? '' : value.replace(ownCookie, '').replace(/^[; \t]+/, '');
    return others === '' ? '' : `\r\ncookie: ${others}`;
  });
}

/** The head of a request as a replica gets it. */
export function forReplica(request: RequestHead, { address }: ClientInfo): string {
  const { method, target, host, framing, isWebSocket } = request;
  const forwarded = `\r\nx-forwarded-for: ${address}\r\nx-forwarded-proto: https\r\nx-forwarded-host: ${host}`;
  const encoding = framing.kind === 'chunked' ? '\r\ntransfer-encoding: chunked' : '';
  const upgrade = isWebSocket ? '\r\nconnection: upgrade\r\nupgrade: websocket' : '';
  const lines = `${linesForReplica(request)}${forwarded}${encoding}${upgrade}`;
  return `${method} ${target} HTTP/1.1\r\nhost: ${host}${lines}\r\n\r\n`;
}

/** The same where HTTP/2 is spoken with the replica. */
export function headersForReplica(
  request: RequestHead,
  { address }: ClientInfo,
): Record<string, string | string[]> {
  const told = { 'x-forwarded-for': address, 'x-forwarded-proto': 'https' };
  return { ...headersOf(linesForReplica(request)), ...told, 'x-forwarded-host': request.host };
}

/** They say the same with each word they have, and browsers read them one by one. */
const keptApart = new Set(['set-cookie', 'www-authenticate', 'proxy-authenticate']);

/**
 * As HTTP/2 has them. Programs and what is in front of them often say the same twice, and many names may
 * stand there once only: what is said twice then stands in one line, which means the same (RFC 9110, 5.3).
 */
export function headersOf(lines: string): Record<string, string | string[]> {
  const headers = new Map<string, Set<string>>();
  for (const [name, value] of fieldsOf(lines)) {
    headers.set(name, (headers.get(name) ?? new Set<string>()).add(value));
  }
  return Object.fromEntries(
    [...headers].map(([name, values]) => [
      name,
      keptApart.has(name) ? [...values] : [...values].join(', '),
    ]),
  );
}
