import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { copyOf } from '../../src/lib/bytes.ts';
import {
  commands,
  frameMagic,
  headerBytes,
  memoryErrors,
  readHeader,
  viewOf,
} from '../../src/memory/model/frames.ts';
import { Answers } from '../../src/memory/model/outgoing.ts';
import { Regions } from '../../src/memory/model/regions.ts';
import { MemorySession } from '../../src/memory/model/session.ts';

const golden: readonly { readonly name: string; readonly bytes: string }[] = JSON.parse(
  readFileSync(new URL('../../src/memory/model/fixtures/frames.json', import.meta.url), 'utf8'),
);
const framesNamed = (...names: readonly string[]) =>
  names.map((name) => golden.find((each) => each.name.startsWith(name))?.bytes ?? '').join('');

/** What a client sends, in hexadecimal digits. */
export const memorySamples: readonly string[] = [
  framesNamed('PING', 'ALLOC', 'WRITE', 'READ', 'CAS', 'ADD', 'STAT', 'GRANT', 'LIST', 'FREE'),
  framesNamed('ALLOC', 'REALLOC', 'BATCH', 'PING'),
  `${framesNamed('version 1 ALLOC')}${'21'.repeat(1024)}${framesNamed('PING')}`,
];

const lentBytes = 64 << 20;
const answers = new Answers();

/** What the memory of a node answers to these pieces, as one text. */
function answerTo(pieces: readonly Uint8Array[]): Buffer {
  let key = 0x03040506_0708;
  const regions = new Regions({ node: 0x0102, newKey: () => key++, isFree: () => true });
  regions.lentBytes = lentBytes;
  const said: Uint8Array[] = [];
  let isEnded = false;
  const wire = {
    write: (bytes: Uint8Array, length: number) => {
      said.push(copyOf(bytes, 0, length));
      return length;
    },
    pause: () => assert.fail('it waits for nobody'),
    resume: () => {},
    end: () => void (isEnded = true),
  };
  const guide = {
    identify: (_: string, done: (code: number) => void) => done(memoryErrors.DENIED),
    route: (_: unknown, done: (code: number) => void) => done(memoryErrors.NOTFOUND),
    canAsk: true,
    askOthers: (_head: unknown, _payload: unknown, done: (code: number) => void) =>
      done(memoryErrors.NOTFOUND),
  };
  const conversation = new MemorySession({ regions, guide, answers, wire }, 'key:ci', true);
  for (const piece of pieces) {
    if (!isEnded) conversation.received(piece, 0);
    assert.ok(regions.usedBytes <= lentBytes && conversation.keptBytes <= 1 << 20);
  }
  conversation.closed();
  return Buffer.concat(said);
}

/** Says the same however the input is cut, in whole frames. True: without an error. */
export function checkMemory(input: Uint8Array, cut: (bytes: Uint8Array) => Uint8Array[]): boolean {
  const bytes = Buffer.from(new TextDecoder().decode(input), 'hex');
  const said = answerTo([bytes]);
  assert.ok(said.equals(answerTo(cut(bytes))));
  let errors = 0;
  for (let at = 0; at < said.length; ) {
    assert.equal(said.readUInt32BE(at), frameMagic);
    const { command, size } = readHeader(viewOf(said), at);
    if (command === commands.ERROR) errors += 1;
    at += headerBytes + size;
    assert.ok(at <= said.length);
  }
  return said.length > 0 && errors === 0;
}
