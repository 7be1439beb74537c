/**
 * HTTP/1.1 as a gateway has to read it (RFC 9112): whatever two parties could understand in different ways
 * is refused, so that nobody smuggles a request past it. Texts are latin1: a character is a byte.
 */

/** How the end of a body is found. */
export type Framing =
  | { readonly kind: 'none' }
  | { readonly kind: 'length'; readonly bytes: number }
  | { readonly kind: 'chunked' }
  /** It ends with the connection; only of answers. */
  | { readonly kind: 'open' };

/** Name in lower case, and value. */
export type Field = readonly [name: string, value: string];

interface Head {
  /**
   * The fields as they came, each behind the line end that parts it from what is before. Those that are
   * about this connection alone are left out. Who wants to look at them one by one asks `fieldsOf`.
   */
  readonly lines: string;
  readonly framing: Framing;
  /** May another message follow on the connection? */
  readonly isKept: boolean;
  /** It asks for WebSocket, or grants it. */
  readonly isWebSocket: boolean;
}

export interface RequestHead extends Head {
  readonly method: string;
  /** With a leading slash, or `*`. */
  readonly target: string;
  /** As the client wrote it, perhaps with a port; empty: it named none. */
  readonly host: string;
  /** HTTP/1.0 knows no chunks. */
  readonly knowsChunks: boolean;
}

export interface AnswerHead extends Head {
  readonly status: number;
  readonly reason: string;
  /** Nothing in it was about the connection alone: it can go on as it came. */
  readonly isWhole: boolean;
}

/** A head that no message can be made of, and the status that says so. */
export class HeadProblem {
  readonly status: number;
  readonly problem: string;

  constructor(status: number, problem: string) {
    this.status = status;
    this.problem = problem;
  }
}

export const tooLarge = new HeadProblem(431, 'the headers of the request are too large');

/** A name, a colon and no control characters, line by line: one look at all costs a third of one at each. */
const fieldLines = /(?:\r\n[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t -~\u0080-\u00FF]*)*$/y;
/**
 * Those that a gateway has to understand, or keeps for itself. All at once, each with a group of its own: to
 * cut out every line and its name made more garbage than all else did together.
 */
const ownLines =
  /\r\n(?:host:([^\r]*)|content-length: ?([^\r]*)|transfer-encoding:([^\r]*)|connection:([^\r]*)|upgrade:([^\r]*)|(?:keep-alive|te|http2-settings|proxy-(?:connection|authenticate|authorization)):[^\r]*)/gi;
/** Control characters, also half of what ends a line. */
const forbidden = /[^\t -~\u0080-\u00FF]/;
const requestLine =
  /^([!#$%&'*+.^_`|~0-9A-Za-z-]+) ([!-~\u0080-\u00FF]+) HTTP\/1\.([01])(?=\r\n|$)/;
const statusLine = /^HTTP\/1\.([01]) ([1-5]\d\d)(?: ([^\r\n]*))?(?=\r\n|$)/;
const absoluteTarget = /^https?:\/\/([^/?#]*)(.*)$/i;
/** What a field `Connection` may say without naming other fields. */
const connectionWords = new Set(['', 'close', 'keep-alive', 'upgrade']);
/** Longest length that a number holds exactly. */
const lengthPattern = /^\d{1,15}$/;

/** @param text the head without the empty line that ends it */
export function readRequest(text: string): RequestHead | HeadProblem {
  const [line = '', method = '', written = '', minor] = requestLine.exec(text) ?? [];
  if (method === '') {
    return /^[^\r\n]* HTTP\/[2-9](?:\.\d)?(?=\r\n|$)/.test(text)
      ? new HeadProblem(505, 'this version of HTTP is not spoken here')
      : new HeadProblem(400, 'this is no valid HTTP request');
  }
  const read = readFields(text, line.length);
  if (read instanceof HeadProblem) return read;
  const isOld = minor === '0';
  if (method === 'CONNECT') return new HeadProblem(405, 'CONNECT is not for gateways of services');
  if (read.hosts > 1 || (read.hosts === 0 && !isOld)) {
    return new HeadProblem(400, 'a request names its host once');
  }
  const framing = requestFraming(read, isOld);
  if (framing instanceof HeadProblem) return framing;
  let host = read.host;
  let target = written;
  if (!written.startsWith('/') && written !== '*') {
    const [, authority, rest = ''] = absoluteTarget.exec(written) ?? [];
    if (authority === undefined) {
      return new HeadProblem(400, 'the target of a request begins with a slash');
    }
    host = authority;
    target = rest.startsWith('/') ? rest : `/${rest}`;
  }
  return {
    method,
    target,
    host,
    knowsChunks: !isOld,
    lines: read.lines,
    framing,
    isKept: isKept(read, isOld),
    isWebSocket: method === 'GET' && framing.kind === 'none' && isWebSocket(read),
  };
}

/**
 * @param text the head without the empty line that ends it
 * @param method of the request that it answers
 */
export function readAnswer(text: string, method: string): AnswerHead | HeadProblem {
  const [line = '', minor, code, reason = ''] = statusLine.exec(text) ?? [];
  if (code === undefined) return new HeadProblem(502, 'its answer is no HTTP');
  const read = readFields(text, line.length);
  if (read instanceof HeadProblem)
    return new HeadProblem(502, `its answer is wrong: ${read.problem}`);
  const status = Number(code);
  const isPlain = !forbidden.test(reason);
  const framing = answerFraming(read, status, method);
  if (framing instanceof HeadProblem) return framing;
  return {
    status,
    reason: isPlain ? reason : '',
    isWhole: isPlain && minor === '1' && read.isWhole,
    lines: read.lines,
    framing,
    isKept: framing.kind !== 'open' && isKept(read, minor === '0'),
    isWebSocket: status === 101 && isWebSocket(read),
  };
}

interface Fields {
  readonly lines: string;
  readonly host: string;
  readonly hosts: number;
  /** What several fields of one name say is parted by commas; undefined: there is none. */
  readonly length: string | undefined;
  readonly encoding: string | undefined;
  readonly connection: readonly string[];
  readonly upgrade: string;
  /** None was left out, but for how the body is framed. */
  readonly isWhole: boolean;
}

/** @param start where the first line ends */
function readFields(text: string, start: number): Fields | HeadProblem {
  fieldLines.lastIndex = start;
  // Also of a line that goes on the one before: for some it is part of that, for others a header.
  if (!fieldLines.test(text)) return new HeadProblem(400, 'a header is not valid');
  let lines = '';
  let host = '';
  let hosts = 0;
  let length: string | undefined;
  let encoding: string | undefined;
  let said = '';
  let upgrade = '';
  let isWhole = true;
  let from = start;
  ownLines.lastIndex = start;
  for (let own = ownLines.exec(text); own !== null; own = ownLines.exec(text)) {
    const [line, hostWritten, lengthWritten, encodingWritten, connectionWritten, upgradeWritten] =
      own;
    lines += text.slice(from, own.index);
    from = own.index + line.length;
    if (lengthWritten !== undefined) {
      const value = trimmed(lengthWritten);
      length = together(length, value);
      lines += `\r\ncontent-length: ${value}`;
    } else if (encodingWritten !== undefined) {
      encoding = together(encoding, trimmed(encodingWritten).toLowerCase());
    } else if (connectionWritten !== undefined) {
      said = together(said || undefined, trimmed(connectionWritten).toLowerCase());
      // That holds for the next connection as well.
      if (said !== 'keep-alive') isWhole = false;
    } else {
      isWhole = false;
      if (upgradeWritten !== undefined) upgrade = trimmed(upgradeWritten).toLowerCase();
      if (hostWritten === undefined) continue;
      host = trimmed(hostWritten);
      hosts += 1;
    }
  }
  lines += text.slice(from);
  const connection = said.split(',').map(trimmed);
  const fields = { lines, host, hosts, length, encoding, connection, upgrade, isWhole };
  if (connection.every((word) => connectionWords.has(word))) return fields;
  const options = new Set(connection);
  // The length is not the client's to take away: it says where the next request begins.
  const isOwn = ([name]: Field) => name === 'content-length' || !options.has(name);
  return { ...fields, lines: linesOf(fieldsOf(lines).filter(isOwn)) };
}

function together(before: string | undefined, value: string): string {
  return before === undefined ? value : `${before},${value}`;
}

/** @param lines valid ones */
export function fieldsOf(lines: string): readonly Field[] {
  const [, ...all] = lines.split('\r\n');
  return all.map((line) => {
    const colon = line.indexOf(':');
    return [line.slice(0, colon).toLowerCase(), trimmed(line.slice(colon + 1))];
  });
}

/** Empty: there is none of this name. */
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

function isKept({ connection }: Fields, isOld: boolean): boolean {
  return isOld ? connection.includes('keep-alive') : !connection.includes('close');
}

function isWebSocket({ connection, upgrade }: Fields): boolean {
  return upgrade === 'websocket' && connection.includes('upgrade');
}

function requestFraming({ length, encoding }: Fields, isOld: boolean): Framing | HeadProblem {
  const framing = lengthOf(length);
  if (framing === null) return new HeadProblem(400, 'the length of a body is one number');
  if (encoding === undefined) return framing ?? { kind: 'none' };
  if (framing !== undefined || isOld) {
    return new HeadProblem(400, 'the end of a body is said in one way');
  }
  if (encoding === 'chunked') return { kind: 'chunked' };
  return new HeadProblem(501, 'a request is sent in no encoding but `chunked`');
}

function answerFraming(
  { length, encoding }: Fields,
  status: number,
  method: string,
): Framing | HeadProblem {
  const framing = lengthOf(length);
  const isChunked = encoding === 'chunked';
  if (framing === null || (encoding !== undefined && (framing !== undefined || !isChunked))) {
    return new HeadProblem(502, 'its answer does not say where it ends');
  }
  if (method === 'HEAD' || status < 200 || status === 204 || status === 304) {
    return { kind: 'none' };
  }
  return isChunked ? { kind: 'chunked' } : (framing ?? { kind: 'open' });
}

/** Null: it is none. */
function lengthOf(length: string | undefined): Framing | null | undefined {
  if (length === undefined) return undefined;
  if (!lengthPattern.test(length)) return null;
  return Number(length) === 0 ? { kind: 'none' } : { kind: 'length', bytes: Number(length) };
}
