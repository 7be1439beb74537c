/**
 * Fuzzes the gateway's HTTP/1.1 parser against `node:http`. If the two disagreed about where a request
 * ends, a client could smuggle a request past the gateway.
 */
import assert from 'node:assert/strict';
import { createServer, METHODS } from 'node:http';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { BodyReader } from '../../src/apps/gateway/model/body-reader.ts';
import { HeadBuffer } from '../../src/apps/gateway/model/head-buffer.ts';
import { HeadError, readRequest } from '../../src/apps/gateway/model/http1.ts';
import { upstreamRequestHead } from '../../src/apps/gateway/model/upstream-request.ts';
import * as fc from '../support/properties.ts';
import { committedFraction } from '../support/soak.ts';

interface Parsed {
  readonly method: string;
  readonly target: string;
  readonly host: string;
  readonly body: string;
}

/** Returns the complete requests that the gateway accepts, and the bytes that it forwards for them. */
function parseWithGateway(input: Buffer) {
  const requests: Parsed[] = [];
  let forwarded = '';
  for (let rest = input; ;) {
    const headBytes = new HeadBuffer().append(rest);
    const head = headBytes < 0 ? null : readRequest(rest.toString('latin1', 0, headBytes));
    // HTTP allows any method, but `node:http` rejects those that it does not know.
    if (head === null || head instanceof HeadError || !METHODS.includes(head.method)) break;
    const reader = new BodyReader(head.framing);
    const chunks: Uint8Array[] = [];
    const end = reader.read(rest, headBytes + 4, (chunk) => void chunks.push(chunk));
    if (end < 0 || !reader.isDone) break;
    const { method, target, host } = head;
    requests.push({ method, target, host, body: Buffer.concat(chunks).toString('latin1') });
    forwarded += upstreamRequestHead(head, { address: '192.0.2.1' });
    forwarded += rest.toString('latin1', headBytes + 4, end);
    if (!head.isKeepAlive || head.upgrade !== null) break;
    rest = rest.subarray(end);
  }
  return { requests, forwarded };
}

/** Returns the complete requests that `node:http` reads from the input, and its parse error, if any. */
async function parseWithNode(input: string) {
  const requests: Parsed[] = [];
  let problem = '';
  const server = createServer({ requireHostHeader: false }, (request, response) => {
    const { method = '', url: target = '', headers } = request;
    let body = '';
    request.setEncoding('latin1').on('data', (text: string) => {
      body += text;
    });
    request
      .on('error', () => {})
      .on('end', () => {
        requests.push({ method, target, host: headers.host ?? '', body });
        response.end();
      });
  });
  server.on('checkExpectation', (request, response) => server.emit('request', request, response));
  server.on('clientError', (error) => {
    problem = error.message;
  });
  const socket = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() });
  server.emit('connection', Object.assign(socket, { setTimeout: () => socket }));
  socket.push(Buffer.from(input, 'latin1'));
  // Parsing involves no I/O, so it has finished once a turn of the event loop brings no new request.
  for (let count = -1; count < requests.length; await nextTurn()) count = requests.length;
  socket.destroy();
  return { requests, problem };
}

const oneOf = (...texts: string[]) => fc.constantFrom(...texts);
const joined = (...parts: fc.Arbitrary<string>[]) =>
  fc.tuple(...parts).map((texts) => texts.join(''));
const repeated = (part: fc.Arbitrary<string>, maxLength: number) =>
  fc.array(part, { maxLength }).map((texts) => texts.join(''));
/** Mostly valid text, because an input that the gateway rejects tests nothing. */
const mostly = (usual: string, ...unusual: string[]) =>
  fc.oneof({ weight: 5, arbitrary: oneOf(usual) }, { weight: 1, arbitrary: oneOf(...unusual) });

const payload = oneOf(
  'a',
  'hello',
  '0\r\n\r\n',
  'GET /smuggled HTTP/1.1\r\nhost: b\r\n\r\n',
  '\r\n',
);
const field = oneOf(
  ...['x: y', 'x:', 'x:\ty\t', 'x: \xff', 'content-length: 3', 'Transfer-Encoding: chunked'],
  ...[
    'content_length: 3',
    'connection: content-length',
    'connection: transfer-encoding',
    'te: trailers',
  ],
  ...['connection: host', 'connection: close', 'connection: keep-alive', 'upgrade: h2c', 'host: b'],
  ...['expect: 100-continue', 'proxy-connection: close', ' folded', 'no colon', 'x : y'],
).map((line) => `${line}\r\n`);
const extension = mostly(
  '',
  ';a',
  ';a=b;c',
  ';a="b;\\""',
  ';a="',
  ';',
  '; a',
  ';a=',
  ';=',
  ' ',
  ';a\n',
);
const chunk = fc
  .tuple(payload, mostly('', '0', '000', '0x', '+'), extension)
  .map(([data, prefix, more]) => `${prefix}${data.length.toString(16)}${more}\r\n${data}\r\n`);
const framedBody = fc.oneof(
  oneOf('\r\n'),
  fc
    .tuple(payload, mostly(' ', '', '\t', ' 0', ' +'), mostly('', ' ', '\t', ',1'))
    .map(
      ([data, before, after]) => `Content-Length:${before}${data.length}${after}\r\n\r\n${data}`,
    ),
  joined(
    oneOf('transfer-encoding:'),
    mostly(' chunked', 'CHUNKED', '\tchunked\t', ' gzip, chunked', ' chunked,', ' identity'),
    oneOf('\r\n\r\n'),
    repeated(chunk, 2),
    joined(oneOf('0'), extension, oneOf('\r\n'), repeated(field, 1), oneOf('\r\n')),
  ),
);
const request = joined(
  oneOf('GET ', 'POST ', 'HEAD ', 'OPTIONS '),
  mostly('/a?b', '*', 'http://c/d', 'https://c?d', '//', '/#e', '/\xe9'),
  mostly(' HTTP/1.1\r\n', ' HTTP/1.0\r\n'),
  mostly('host: a\r\n', 'HOST:a \r\n', ''),
  repeated(field, 1),
  framedBody,
);
const edit = fc.record({
  at: fc.nat(400),
  removed: fc.nat(2),
  inserted: fc.oneof(
    oneOf('', '\r', '\n', '\r\n', ' ', '\t', '\0', '\x0b', ':', ';', ',', '"', '\\', '0', 'f'),
    fc.nat(255).map((code) => String.fromCharCode(code)),
  ),
});
const pipeline = fc
  .tuple(fc.array(request, { minLength: 1, maxLength: 3 }), fc.array(edit, { maxLength: 2 }))
  .map(([requests, edits]) =>
    edits.reduce(
      (text, { at, removed, inserted }) => text.slice(0, at) + inserted + text.slice(at + removed),
      requests.join(''),
    ),
  );

test('node:http reads the same requests and bodies from everything that the gateway accepts', async () => {
  let accepted = 0;
  const property = fc.property(pipeline, async (input) => {
    const { requests, forwarded } = parseWithGateway(Buffer.from(input, 'latin1'));
    if (requests.length === 0) return;
    accepted += 1;
    assert.deepEqual(await parseWithNode(forwarded), { requests, problem: '' });
    // A proxy in front of the gateway parses the original bytes. It may reject them, but must not split
    // them differently.
    const original = (await parseWithNode(input)).requests.slice(0, requests.length);
    const framing = ({ method, body }: Parsed) => [method, body];
    assert.deepEqual(original.map(framing), requests.slice(0, original.length).map(framing));
  });
  await fc.assert(property, { numRuns: 3000 * committedFraction });
  assert.ok(accepted > 500 * committedFraction, `only ${accepted} inputs were accepted`);
});
