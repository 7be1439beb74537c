/** Tests that the CPU time of the parsers for unauthenticated input is linear in the size of the input. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertLinear, assertNoCostlier } from '../../../../tests/support/cpu-cost.ts';
import { parseChallenge } from '../../../execution/images/model/challenge.ts';
import { canonicalAddress } from '../../../lib/ip-address.ts';
import { BodyReader } from './body-reader.ts';
import { ClientHelloReader } from './client-hello.ts';
import { HeadBuffer } from './head-buffer.ts';
import { HeadError, readRequest, readResponseHead } from './http1.ts';
import { mdnsResponse, readMdns } from './mdns.ts';
import { serviceOfHost } from './routes.ts';
import { upstreamHttp2Headers, upstreamRequestHead } from './upstream-request.ts';

function proxy(head: string): void {
  const request = readRequest(head);
  if (request instanceof HeadError) return;
  serviceOfHost(request.host);
  upstreamRequestHead(request, { address: '' });
  upstreamHttp2Headers(request, { address: '' });
}

function distinct(count: number, format: (id: string) => string): string {
  return Array.from({ length: count }, (_, id) => format(id.toString(36).padStart(3, '0'))).join(
    '',
  );
}

const start = 'GET / HTTP/1.1\r\nhost: a';

test('long runs of one character in an HTTP head take linear time', () => {
  const names = ['connection', 'cookie', 'content-length', 'transfer-encoding', 'upgrade', 'x'];
  const templates = [
    ...names.map((name) => `${start}\r\n${name}: a,b@c`),
    ...['@', `${start}@!`, `${start}\r\n@`, `${start}\r\nx-forwarded-@: a`],
    ...['GET http://@ HTTP/1.1\r\nhost: a', 'HTTP/1.1 200 @\r\nconnection: a,b@c'],
  ];
  for (const template of templates) {
    for (const unit of [' ', '\t', ',', ';', 'a', '1', '.a', ':', '\r']) {
      assertLinear(JSON.stringify([template, unit]), 16_384, (bytes) => {
        const head = template.replaceAll('@', unit.repeat(bytes / unit.length));
        return () => [proxy(head), readResponseHead(head, 'GET')];
      });
    }
  }
});

test('many headers and many Connection options take linear time', () => {
  assertLinear('options', 32_768, (bytes) => {
    const options = distinct(bytes / 8, (id) => `${id},`);
    const head = `${start}\r\nconnection: ${options}${'\r\nzzz:'.repeat(bytes / 16)}`;
    return () => readRequest(head);
  });
});

test('many values of one header take linear time', () => {
  assertLinear('values', 32_768, (bytes) => {
    const head = start + distinct(bytes / 8, (id) => `\r\nx:${id}`);
    return () => proxy(head);
  });
});

test('an HTTP head that arrives in small chunks takes linear time', () => {
  const chunk = Buffer.from('\r\n\r.');
  assertLinear('head', 32_768, (bytes) => () => {
    const head = new HeadBuffer();
    for (let count = 0; count < bytes / chunk.length; count++) head.append(chunk);
  });
});

test('the end of an HTTP head is found wherever the chunks are split', () => {
  const bytes = Buffer.from(`${start}\r\n\r\n`);
  for (let split = 1; split < bytes.length; split++) {
    const head = new HeadBuffer();
    assert.equal(head.append(bytes.subarray(0, split)), -1);
    assert.equal(head.append(bytes.subarray(split)), start.length);
    assert.deepEqual(head.take(), bytes);
  }
});

test('a ClientHello that is spread over many records takes linear time', () => {
  const first = Buffer.from([22, 3, 1, 0, 4, 1, 0, 255, 255]);
  const empty = Buffer.from([22, 3, 1, 0, 0]);
  assertLinear('hello', 16_000, (bytes) => () => {
    const reader = new ClientHelloReader();
    reader.read(first);
    for (let count = 0; count < bytes / 500; count++) {
      assert.equal(reader.read(Buffer.alloc(500, empty)), undefined);
    }
  });
});

test('a registry challenge and an address take linear time', () => {
  assertLinear('challenge', 16_384, (bytes) => () => parseChallenge(`Bearer ${'a'.repeat(bytes)}`));
  assertLinear('address', 16_384, (bytes) => () => canonicalAddress(`${'%'.repeat(bytes)}\n`));
});

test('an mDNS name with a long chain of compression pointers is rejected', () => {
  const response = (pointers: number) => {
    const message = Buffer.alloc(24 + 2 * pointers + 10);
    message.set([0x84, 0, 0, 0, 0, 2], 2);
    // The data of the first record holds the chain. Its last link is the name of the second record.
    message.writeUInt16BE(2 * pointers - 1, 21);
    for (let at = 24; at < 24 + 2 * pointers; at += 2) {
      message.writeUInt16BE(0xc000 | (at === 24 ? 12 : at - 2), at);
    }
    return message;
  };
  assert.notEqual(readMdns(response(10)), undefined);
  assert.equal(readMdns(response(4000)), undefined);
});

test('a crafted mDNS packet costs no more per byte than an ordinary one', () => {
  const record = (owner: Buffer, type: number, data: Buffer) => {
    const fields = Buffer.from([0, type, 0, 1, 0, 0, 0, 0, data.length >> 8, data.length & 255]);
    return Buffer.concat([owner, fields, data]);
  };
  const header = (count: number) => Buffer.from([0, 0, 0x84, 0, 0, 0, 0, count, 0, 0, 0, 0]);
  const longName = Buffer.from(`${'\x01a'.repeat(126)}\0`);
  const pointer = Buffer.from([0xc0, 12]);
  const soa = record(pointer, 6, Buffer.concat([pointer, pointer, Buffer.alloc(20)]));
  const bitmaps = Buffer.alloc(34 * 250, Buffer.from([1, 32, ...Buffer.alloc(32, 255)]));
  const packets = {
    'long names': [
      header(64),
      record(longName, 1, Buffer.alloc(4)),
      ...Array<Buffer>(63).fill(soa),
    ],
    'NSEC bitmaps': [header(1), record(longName, 47, Buffer.concat([pointer, bitmaps]))],
  };
  const ordinary = mdnsResponse('web.local', '10.0.0.7');
  for (const [name, parts] of Object.entries(packets)) {
    const packet = Buffer.concat(parts);
    assert.notEqual(readMdns(packet), undefined);
    const times = Math.ceil(packet.length / ordinary.length);
    assertNoCostlier(
      name,
      () => readMdns(packet),
      () => readMdns(ordinary),
      times,
    );
  }
});

test('chunk extensions and trailers take linear time', () => {
  for (const template of ['1;@\r\n', '1;a="@\r\n', '0\r\n@\r\n', '0\r\na:@\r\n']) {
    for (const unit of ['a', 'a;', 'a=a;', ' ', '\\\\']) {
      assertLinear(JSON.stringify([template, unit]), 7680, (bytes) => {
        const body = Buffer.from(template.replace('@', unit.repeat(bytes / unit.length)));
        return () => new BodyReader({ kind: 'chunked' }).read(body, 0);
      });
    }
  }
});
