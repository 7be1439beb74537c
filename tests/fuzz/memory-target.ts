/** Fuzz target for the remote memory protocol: feeds client bytes to a `MemorySession`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import {
  commands,
  frameMagic,
  headerBytes,
  memoryErrors,
  readHeader,
  viewOf,
} from '../../src/apps/memory/model/frames.ts';
import { ResponseBuffer } from '../../src/apps/memory/model/outgoing.ts';
import { Regions } from '../../src/apps/memory/model/regions.ts';
import { MemorySession } from '../../src/apps/memory/model/session.ts';
import { copyOf } from '../../src/lib/bytes.ts';

const golden: readonly { readonly name: string; readonly bytes: string }[] = JSON.parse(
  readFileSync(
    new URL('../../src/apps/memory/model/fixtures/frames.json', import.meta.url),
    'utf8',
  ),
);
const framesNamed = (...names: readonly string[]) =>
  names.map((name) => golden.find((each) => each.name.startsWith(name))?.bytes ?? '').join('');

/** Valid client byte streams, in hexadecimal. */
export const memorySamples: readonly string[] = [
  framesNamed('PING', 'ALLOC', 'WRITE', 'READ', 'CAS', 'ADD', 'STAT', 'GRANT', 'LIST', 'FREE'),
  framesNamed('ALLOC', 'REALLOC', 'BATCH', 'PING'),
  `${framesNamed('version 1 ALLOC')}${'21'.repeat(1024)}${framesNamed('PING')}`,
];

const lentBytes = 64 << 20;
const responses = new ResponseBuffer();

/** Feeds the chunks to a new session and returns its concatenated responses. */
function responsesTo(chunks: readonly Uint8Array[]): Buffer {
  let key = 0x03040506_0708;
  const regions = new Regions({ node: 0x0102, newKey: () => key++, isFree: () => true });
  regions.lentBytes = lentBytes;
  const output: Uint8Array[] = [];
  let isEnded = false;
  const wire = {
    write: (bytes: Uint8Array, length: number) => {
      output.push(copyOf(bytes, 0, length));
      return length;
    },
    pause: () => assert.fail('the session must not pause'),
    resume: () => {},
    end: () => void (isEnded = true),
  };
  const clusterClient = {
    identify: (_: string, done: (code: number) => void) => done(memoryErrors.DENIED),
    route: (_: unknown, done: (code: number) => void) => done(memoryErrors.NOTFOUND),
    canForward: true,
    forward: (_head: unknown, _payload: unknown, done: (code: number) => void) =>
      done(memoryErrors.NOTFOUND),
  };
  const session = new MemorySession({ regions, clusterClient, responses, wire }, 'key:ci', true);
  for (const chunk of chunks) {
    if (!isEnded) session.received(chunk, 0);
    assert.ok(regions.usedBytes <= lentBytes && session.bufferedBytes <= 1 << 20);
  }
  session.closed();
  return Buffer.concat(output);
}

/**
 * Checks that the responses are whole frames and do not depend on how the input is split. Returns
 * true if there is at least one response and none is an error.
 */
export function checkMemory(
  input: Uint8Array,
  split: (bytes: Uint8Array) => Uint8Array[],
): boolean {
  const bytes = Buffer.from(new TextDecoder().decode(input), 'hex');
  const output = responsesTo([bytes]);
  assert.ok(output.equals(responsesTo(split(bytes))));
  let errors = 0;
  for (let at = 0; at < output.length;) {
    assert.equal(output.readUInt32BE(at), frameMagic);
    const { command, size } = readHeader(viewOf(output), at);
    if (command === commands.ERROR) errors += 1;
    at += headerBytes + size;
    assert.ok(at <= output.length);
  }
  return output.length > 0 && errors === 0;
}
