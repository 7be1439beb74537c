/** Tests the server-sent events decoder: parsing, arbitrary chunk boundaries and the size limit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { readSse, SseDecoder, type SseEvent } from './sse.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const decode = (text: string): SseEvent[] => new SseDecoder().push(bytes(text));

test('fields, comments, defaults and multi-line data follow the standard', () => {
  const text =
    '\ufeff: a comment\nevent: log\ndata: one\ndata:two\ndata:  three\nid: 7\n\n' +
    'retry: 10\nunknown: x\ndata\n\nevent: nothing\n\ndata: last\n\ndata: cut off';
  assert.deepEqual(decode(text), [
    { event: 'log', data: 'one\ntwo\n three', id: '7' },
    { event: 'message', data: '', id: '7' },
    { event: 'message', data: 'last', id: '7' },
  ]);
});

test('lines may end in LF, CR or CRLF', () => {
  for (const end of ['\n', '\r', '\r\n']) {
    const events = decode(`event: a${end}data: 1${end}${end}data: 2${end}${end}`);
    assert.deepEqual(
      events.map((event) => event.data),
      ['1', '2'],
    );
  }
});

test('the events do not depend on chunk boundaries', async () => {
  const word = fc.string({ unit: fc.constantFrom('a', 'é', '漢', '🎉', ':', ' ', '\ufeff') });
  const end = fc.constantFrom('\n', '\r', '\r\n');
  const stream = fc.array(fc.tuple(word, word, end), { maxLength: 8 });
  const cuts = fc.array(fc.nat({ max: 400 }));
  await fc.assert(
    fc.property(stream, cuts, async (parts, at) => {
      const text = parts.map(([a, b, e]) => `event:${a}${e}data:${b}${e}data:x${e}${e}`).join('');
      const all = bytes(text);
      const offsets = [0, ...at.map((cut) => Math.min(cut, all.length)), all.length];
      offsets.sort((a, b) => a - b);
      async function* chunks(): AsyncGenerator<Uint8Array> {
        for (let i = 1; i < offsets.length; i++) yield all.subarray(offsets[i - 1], offsets[i]);
      }
      const events: SseEvent[] = [];
      for await (const event of readSse(chunks())) events.push(event);
      assert.deepEqual(events, decode(text));
      assert.equal(events.length, parts.length);
    }),
  );
});

test('multi-byte characters and CRLF survive one-byte chunks', () => {
  const all = bytes('data: 漢🎉\r\n\r\ndata: b\r\n\r\n');
  const decoder = new SseDecoder();
  const events = [...all].flatMap((byte) => decoder.push(Uint8Array.of(byte)));
  assert.deepEqual(
    events.map((event) => event.data),
    ['漢🎉', 'b'],
  );
});

test('an oversized line or event throws instead of exhausting memory', () => {
  const line = bytes(`data: ${'x'.repeat(1 << 20)}`);
  const dataLine = bytes(`data: ${'x'.repeat(1 << 20)}\n`);
  for (const chunk of [line, dataLine]) {
    const decoder = new SseDecoder();
    assert.throws(() => {
      for (let i = 0; i < 20; i++) decoder.push(chunk);
    }, /too large/);
  }
});
