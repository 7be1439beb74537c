/** Tests the HTTP/1.1 parser, header rewriting, cookie redaction and replica selection. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';
import { BodyReader } from './body-reader.ts';
import { fieldsOf, HeadError, readRequest, readResponseHead } from './http1.ts';
import { readMdns } from './mdns.ts';
import { chooseReplica, type ServiceReplica, serviceOfHost } from './routes.ts';
import { upstreamRequestHead } from './upstream-request.ts';

const request = (...lines: readonly string[]) =>
  readRequest(['GET / HTTP/1.1', 'host: web.local', ...lines].join('\r\n'));

test('hop-by-hop headers and headers named in Connection are removed', () => {
  const hopByHop = [
    'Connection: close, X-Mine',
    'x-mine: 1',
    'TE: trailers',
    'HTTP2-Settings: AAMA',
  ];
  const read = request(...hopByHop, 'X-Other:  2 ');
  assert.ok(!(read instanceof HeadError));
  assert.deepEqual([read.lines, read.isKeepAlive], ['\r\nx-other: 2', false]);
  // Without Content-Length, the upstream would parse the body as the next request.
  const upload = request('connection: content-length', 'content-length: 3');
  assert.ok(!(upload instanceof HeadError));
  assert.equal(upload.lines, '\r\ncontent-length: 3');
});

test('the upstream request has the same framing and host as the parsed request', async () => {
  const name = fc.constantFrom(
    ...['Content-Length', 'content_length', 'Transfer-Encoding', 'transfer_encoding', 'Host', 'TE'],
    ...['Connection', 'Upgrade', 'Keep-Alive', 'Cookie', 'X-Forwarded-For', 'x_real_ip', 'X-Mine'],
  );
  const value = fc.constantFrom(
    ...['0', '5', '5, 5', '+5', 'chunked', 'Chunked', 'gzip', 'close', 'keep-alive', 'x-mine', ''],
    ...['content-length', 'upgrade, x-mine', 'websocket', `a=1; ${sessionCookieName}=secret; b=2`],
  );
  const blank = fc.constantFrom('', ' ', '\t', '  ');
  const line = fc
    .tuple(name, blank, value, blank)
    .map(([first, ...rest]) => `${first}:${rest.join('')}`);
  await fc.assert(
    fc.property(fc.array(line, { maxLength: 6 }), (lines) => {
      const read = request(...lines);
      if (read instanceof HeadError) return;
      const text = upstreamRequestHead(read, { address: '10.0.0.1' });
      const again = readRequest(text.slice(0, -4));
      assert.ok(!(again instanceof HeadError), text);
      assert.deepEqual([again.framing, again.host], [read.framing, read.host]);
      const fields = fieldsOf(again.lines);
      for (const [each, content] of fields)
        assert.ok(each !== 'cookie' || !content.includes('secret'));
      const names = fields.map(([each]) => each.replaceAll('_', '-'));
      assert.equal(names.filter((each) => each === 'x-forwarded-for').length, 1);
      assert.equal(names.filter((each) => each === 'x-real-ip').length, 1);
      assert.ok(!names.includes('transfer-encoding'));
    }),
    { numRuns: 2000 },
  );
});

test('an absolute-form target is split into host and path', () => {
  const read = readRequest('GET http://web.local/a?b HTTP/1.1\r\nhost: other.local');
  assert.ok(!(read instanceof HeadError));
  assert.deepEqual([read.host, read.target], ['web.local', '/a?b']);
});

test('response framing follows the headers, the status and the request method', () => {
  const framing = (method: string, text: string) => {
    const read = readResponseHead(text, method);
    return read instanceof HeadError ? read.status : read.framing.kind;
  };
  assert.equal(framing('GET', 'HTTP/1.0 200 OK'), 'open');
  assert.equal(framing('GET', 'HTTP/1.1 200\r\ncontent-length: 5'), 'length');
  assert.equal(framing('HEAD', 'HTTP/1.1 200 OK\r\ncontent-length: 5'), 'none');
  assert.equal(framing('GET', 'HTTP/1.1 304 Not Modified\r\ncontent-length: 5'), 'none');
  assert.equal(framing('GET', 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked'), 'chunked');
  assert.equal(framing('GET', 'HTTP/1.1 200 OK\r\ntransfer-encoding: gzip'), 502);
  assert.equal(framing('GET', 'SSH-2.0-OpenSSH'), 502);
});

test('the end of a chunked body is found wherever the input is split', async () => {
  const pieces = fc.array(fc.string({ minLength: 1, maxLength: 20 }), { maxLength: 5 });
  const cuts = fc.array(fc.nat(200), { maxLength: 8 });
  await fc.assert(
    fc.property(pieces, cuts, fc.boolean(), (texts, offsets, hasTrailer) => {
      const chunks = texts.map((text) => {
        const { length } = Buffer.from(text);
        return `${length.toString(16)};x=y\r\n${text}\r\n`;
      });
      const end = `0\r\n${hasTrailer ? 'x: y\r\n' : ''}\r\n`;
      const body = Buffer.from(chunks.join('') + end);
      const bytes = Buffer.concat([body, Buffer.from('GET /next')]);
      const reader = new BodyReader({ kind: 'chunked' });
      const payload: Uint8Array[] = [];
      let at = 0;
      for (const cut of [...offsets.toSorted((a, b) => a - b), bytes.length]) {
        const slice = bytes.subarray(at, cut);
        const read = reader.read(slice, 0, (part) => payload.push(Uint8Array.from(part)));
        at += read;
        if (reader.isDone) break;
        assert.equal(read, slice.length);
      }
      assert.equal(at, body.length);
      assert.equal(Buffer.concat(payload).toString(), texts.join(''));
    }),
  );
});

test('the first label of a host name selects the service, and an IP address selects none', () => {
  const cases: Readonly<Record<string, string | null>> = {
    web: 'web',
    'Web.local': 'web',
    'web.home.arpa.:8443': 'web',
    '192.168.1.5': null,
    '192.168.1.5:443': null,
    '[::1]:443': null,
    'web_1.local': null,
    '../web': null,
    '': null,
  };
  for (const [host, service] of Object.entries(cases)) assert.equal(serviceOfHost(host), service);
});

test('load balancing prefers the least loaded replica, then a local one, and unreachable ones last', () => {
  const replica = (id: string, node: string): ServiceReplica => {
    return { id, node_id: node, port: 1, gateway: 'x:1' };
  };
  const all = [replica('far', 'b'), replica('near', 'a'), replica('busy', 'a')];
  const uses = new Map([['busy', { outstanding: 3, avoidedUntilMs: 0 }]]);
  const choose = (...tried: readonly string[]) =>
    chooseReplica(all, { ownNodeId: 'a', now: 5, roundRobinIndex: 0, tried, replicaLoads: uses })
      ?.id;
  assert.equal(choose(), 'near');
  assert.equal(choose('near'), 'far');
  uses.set('near', { outstanding: 1, avoidedUntilMs: 0 });
  assert.equal(choose(), 'far');
  uses.set('far', { outstanding: 0, avoidedUntilMs: 9 });
  uses.set('near', { outstanding: 9, avoidedUntilMs: 0 });
  assert.equal(choose(), 'busy');
  assert.equal(choose('near', 'busy'), 'far');
  assert.equal(choose('near', 'busy', 'far'), undefined);
});

test('the parsers never throw on arbitrary input', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      readMdns(bytes);
      const text = Buffer.from(bytes).toString('latin1');
      readRequest(text);
      readRequest(`GET / HTTP/1.1\r\n${text}`);
      readResponseHead(text, 'GET');
      new BodyReader({ kind: 'chunked' }).read(bytes, 0);
    }),
  );
});
