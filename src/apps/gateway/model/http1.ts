/**
 * A strict parser for HTTP/1.1 message heads (RFC 9112). To prevent request smuggling, it rejects
 * anything that two parsers could interpret differently. Strings are latin1, so one character is
 * one byte.
 */
import { repairResponseHead } from './lenient-response.ts';

/** How the end of a message body is determined. */
export type Framing =
  | { readonly kind: 'none' }
  | { readonly kind: 'length'; readonly bytes: number }
  | { readonly kind: 'chunked' }
  /** The body ends when the connection closes. Responses only. */
  | { readonly kind: 'open' };

/** A header field. The name is in lower case. */
export type Field = readonly [name: string, value: string];

interface Head {
  /**
   * The header lines as received, each preceded by CRLF, without hop-by-hop headers. Use `fieldsOf`
   * to split them.
   */
  readonly lines: string;
  readonly framing: Framing;
  /** Whether the connection is keep-alive. */
  readonly isKeepAlive: boolean;
  /** The protocols that the message requests or switches to, such as `websocket`, or null. */
  readonly upgrade: string | null;
}

export interface RequestHead extends Head {
  readonly method: string;
  /** Starts with a slash, or is `*`. */
  readonly target: string;
  /** As sent by the client, possibly with a port. Empty if the request names no host. */
  readonly host: string;
  /** False for HTTP/1.0 clients, which do not support chunked encoding. */
  readonly supportsChunked: boolean;
  /** Whether the request has `TE: trailers`. */
  readonly acceptsTrailers: boolean;
}

export interface ResponseHead extends Head {
  readonly status: number;
  readonly reason: string;
  /** Whether the head has no hop-by-hop headers and can be forwarded unchanged. */
  readonly isUnmodified: boolean;
  /** Whether the head needed `repairResponseHead`. Its chunk framing may then be irregular too. */
  readonly isRepaired: boolean;
}

/** A parse error in a message head, with the HTTP status to respond with. */
export class HeadError {
  readonly status: number;
  readonly problem: string;

  constructor(status: number, problem: string) {
    this.status = status;
    this.problem = problem;
  }
}

export const tooLarge = new HeadError(431, 'the request headers are too large');

/**
 * Matches valid header lines, each with a name, a colon and no control characters. Matching all
 * lines at once takes a third of the time of matching each line.
 */
const fieldLines = /(?:\r\n[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\u0080-\u00FF]*)*$/y;
/**
 * Matches the headers that the gateway interprets or removes, with a capture group for each value.
 * The alternative, splitting out every line and name, allocated more memory than the rest of the
 * proxy combined.
 */
const interpretedLines =
  /\r\n(?:host:([^\r]*)|content-length: ?([^\r]*)|transfer-encoding:([^\r]*)|connection:([^\r]*)|upgrade:([^\r]*)|te:([^\r]*)|(?:keep-alive|http2-settings|proxy-(?:connection|authenticate|authorization)):[^\r]*)/gi;
/** Control characters, including a bare CR or LF. */
const forbidden = /[^\t -~\u0080-\u00FF]/;
const requestLine =
  /^([!#$%&'*+.^_`|~0-9A-Za-z-]+) ([!-~\u0080-\u00FF]+) HTTP\/1\.([01])(?=\r\n|$)/;
const statusLine = /^HTTP\/1\.([01]) ([1-5]\d\d)(?: ([^\r\n]*))?(?=\r\n|$)/;
const nonAscii = /[\u0080-\u00FF]/g;
const absoluteTarget = /^https?:\/\/([^/?#]*)(.*)$/i;
/** `Connection` options that do not name additional hop-by-hop headers. */
const standardConnectionOptions = new Set(['', 'close', 'keep-alive', 'upgrade']);
/**
 * Upgrades to HTTP/2 or TLS. After one, the client could send requests that the gateway does not
 * see, with forged forwarding headers (h2c smuggling).
 */
const httpUpgrade = /(?:^|,)[ \t]*(?:h2c?|http|tls)[ \t]*(?:[/,]|$)/i;
/** Up to 15 digits, so that the value is a safe integer. */
const lengthPattern = /^\d{1,15}$/;

/**
 * Parses a request head.
 * @param text The head without the terminating empty line.
 */
export function readRequest(text: string): RequestHead | HeadError {
  const [line = '', method = '', rawTarget = '', minor] = requestLine.exec(text) ?? [];
  if (method === '') {
    return /^[^\r\n]* HTTP\/[2-9](?:\.\d)?(?=\r\n|$)/.test(text)
      ? new HeadError(505, 'unsupported HTTP version')
      : new HeadError(400, 'malformed HTTP request');
  }
  const read = readFields(text, line.length);
  if (read instanceof HeadError) return read;
  const isHttp10 = minor === '0';
  if (method === 'CONNECT') return new HeadError(405, 'the gateway does not support CONNECT');
  if (read.hosts > 1 || (read.hosts === 0 && !isHttp10)) {
    return new HeadError(400, 'the request must have exactly one Host header');
  }
  const framing = requestFraming(read, isHttp10);
  if (framing instanceof HeadError) return framing;
  let host = read.host;
  let target = rawTarget;
  if (!rawTarget.startsWith('/') && rawTarget !== '*') {
    const [, authority, rest = ''] = absoluteTarget.exec(rawTarget) ?? [];
    if (authority === undefined) {
      return new HeadError(400, 'the request target must start with a slash');
    }
    host = authority;
    target = rest.startsWith('/') ? rest : `/${rest}`;
  }
  return {
    method,
    // Some clients send UTF-8 in the target, which strict servers reject unless it is percent-encoded.
    target: target.replace(nonAscii, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`),
    host,
    supportsChunked: !isHttp10,
    lines: read.lines,
    framing,
    isKeepAlive: isKeepAlive(read, isHttp10),
    acceptsTrailers: read.acceptsTrailers,
    upgrade: isHttp10 ? null : upgradeOf(read),
  };
}

/**
 * Parses a response head, and repairs it if necessary.
 * @param text The head without the terminating empty line.
 * @param method The method of the corresponding request.
 */
export function readResponseHead(text: string, method: string): ResponseHead | HeadError {
  const head = readStrictResponseHead(text, method);
  if (!(head instanceof HeadError)) return head;
  const repaired = readStrictResponseHead(repairResponseHead(text), method);
  if (repaired instanceof HeadError) return repaired;
  // The connection is not reused, because the replica may disagree about where the response ends.
  return { ...repaired, isRepaired: true, isUnmodified: false, isKeepAlive: false };
}

function readStrictResponseHead(text: string, method: string): ResponseHead | HeadError {
  const [line = '', minor, code, reason = ''] = statusLine.exec(text) ?? [];
  if (code === undefined) return new HeadError(502, 'the upstream response is not valid HTTP');
  const read = readFields(text, line.length);
  if (read instanceof HeadError)
    return new HeadError(502, `invalid upstream response: ${read.problem}`);
  const status = Number(code);
  const isPlain = !forbidden.test(reason);
  const framing = responseFraming(read, status, method);
  if (framing instanceof HeadError) return framing;
  return {
    status,
    reason: isPlain ? reason : '',
    isUnmodified: isPlain && minor === '1' && read.isUnmodified,
    lines: read.lines,
    framing,
    isKeepAlive: framing.kind !== 'open' && isKeepAlive(read, minor === '0'),
    isRepaired: false,
    upgrade: status === 101 ? upgradeOf(read) : null,
  };
}

interface Fields {
  readonly lines: string;
  readonly host: string;
  readonly hosts: number;
  /** Repeated headers are joined with commas. Undefined if the header is absent. */
  readonly length: string | undefined;
  readonly encoding: string | undefined;
  readonly connection: readonly string[];
  readonly upgrade: string;
  readonly acceptsTrailers: boolean;
  /** Whether no header was removed, apart from Transfer-Encoding and `Connection: keep-alive`. */
  readonly isUnmodified: boolean;
}

/**
 * Validates and parses the header lines of a message head.
 * @param start Offset of the end of the request line or status line.
 */
function readFields(text: string, start: number): Fields | HeadError {
  fieldLines.lastIndex = start;
  // This also rejects obsolete line folding, which some parsers treat as a separate header.
  if (!fieldLines.test(text)) return new HeadError(400, 'malformed header');
  let lines = '';
  let host = '';
  let hosts = 0;
  let length: string | undefined;
  let encoding: string | undefined;
  let connectionValue = '';
  let upgrade = '';
  let acceptsTrailers = false;
  let isUnmodified = true;
  let from = start;
  interpretedLines.lastIndex = start;
  for (
    let match = interpretedLines.exec(text);
    match !== null;
    match = interpretedLines.exec(text)
  ) {
    const [line, rawHost, rawLength, rawEncoding, rawConnection, rawUpgrade, rawTe] = match;
    lines += text.slice(from, match.index);
    from = match.index + line.length;
    if (rawLength !== undefined) {
      const value = trimmed(rawLength);
      length = joinValues(length, value);
      lines += `\r\ncontent-length: ${value}`;
    } else if (rawEncoding !== undefined) {
      encoding = joinValues(encoding, trimmed(rawEncoding).toLowerCase());
    } else if (rawConnection !== undefined) {
      connectionValue = joinValues(
        connectionValue || undefined,
        trimmed(rawConnection).toLowerCase(),
      );
      // `keep-alive` is also valid on the next hop, so it can be forwarded.
      if (connectionValue !== 'keep-alive') isUnmodified = false;
    } else {
      isUnmodified = false;
      if (rawUpgrade !== undefined) upgrade = joinValues(upgrade || undefined, trimmed(rawUpgrade));
      if (rawTe !== undefined) acceptsTrailers ||= /\btrailers\b/i.test(rawTe);
      if (rawHost === undefined) continue;
      host = trimmed(rawHost);
      hosts += 1;
    }
  }
  lines += text.slice(from);
  const connection = connectionValue.split(',').map(trimmed);
  const fields = {
    lines,
    host,
    hosts,
    length,
    encoding,
    connection,
    upgrade,
    acceptsTrailers,
    isUnmodified,
  };
  if (connection.every((word) => standardConnectionOptions.has(word))) return fields;
  const options = new Set(connection);
  // Remove the headers that the Connection header lists as hop-by-hop. Always keep Content-Length,
  // because it determines where the next request starts.
  const isEndToEnd = ([name]: Field) => name === 'content-length' || !options.has(name);
  return { ...fields, lines: linesOf(fieldsOf(lines).filter(isEndToEnd)) };
}

function joinValues(before: string | undefined, value: string): string {
  return before === undefined ? value : `${before},${value}`;
}

/** Splits header lines into fields. The lines must already be validated. */
export function fieldsOf(lines: string): readonly Field[] {
  const [, ...all] = lines.split('\r\n');
  return all.map((line) => {
    const colon = line.indexOf(':');
    return [line.slice(0, colon).toLowerCase(), trimmed(line.slice(colon + 1))];
  });
}

/** Returns the value of the first header with this lower-case name, or an empty string. */
export function fieldOf(lines: string, name: string): string {
  return fieldsOf(lines).find(([other]) => other === name)?.[1] ?? '';
}

export function linesOf(fields: readonly Field[]): string {
  return fields.map(([name, value]) => `\r\n${name}: ${value}`).join('');
}

function trimmed(text: string): string {
  let start = 0;
  let end = text.length;
  while (start < end && isBlank(text, start)) start += 1;
  while (end > start && isBlank(text, end - 1)) end -= 1;
  return text.slice(start, end);
}

function isBlank(text: string, at: number): boolean {
  const code = text.charCodeAt(at);
  return code === 32 || code === 9;
}

function isKeepAlive({ connection }: Fields, isHttp10: boolean): boolean {
  return isHttp10 ? connection.includes('keep-alive') : !connection.includes('close');
}

function upgradeOf({ connection, upgrade }: Fields): string | null {
  return upgrade !== '' && connection.includes('upgrade') && !httpUpgrade.test(upgrade)
    ? upgrade
    : null;
}

function requestFraming({ length, encoding }: Fields, isHttp10: boolean): Framing | HeadError {
  const framing = lengthOf(length);
  if (framing === null) return new HeadError(400, 'Content-Length must be a single number');
  if (encoding === undefined) return framing ?? { kind: 'none' };
  if (framing !== undefined || isHttp10) {
    return new HeadError(
      400,
      'Transfer-Encoding is not allowed with Content-Length or in HTTP/1.0',
    );
  }
  if (encoding === 'chunked') return { kind: 'chunked' };
  return new HeadError(501, 'unsupported Transfer-Encoding: only chunked is supported');
}

function responseFraming(
  { length, encoding }: Fields,
  status: number,
  method: string,
): Framing | HeadError {
  const framing = lengthOf(length);
  const isChunked = encoding === 'chunked';
  if (framing === null || (encoding !== undefined && (framing !== undefined || !isChunked))) {
    return new HeadError(
      502,
      'the upstream response has an invalid Content-Length or Transfer-Encoding',
    );
  }
  if (method === 'HEAD' || status < 200 || status === 204 || status === 304) {
    return { kind: 'none' };
  }
  return isChunked ? { kind: 'chunked' } : (framing ?? { kind: 'open' });
}

/** Parses Content-Length. Returns undefined if it is absent and null if it is invalid. */
function lengthOf(length: string | undefined): Framing | null | undefined {
  if (length === undefined) return undefined;
  if (!lengthPattern.test(length)) return null;
  return Number(length) === 0 ? { kind: 'none' } : { kind: 'length', bytes: Number(length) };
}
