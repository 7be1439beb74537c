import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  EventFilter,
  RequestDecoder,
  requestBodies,
  requestHeader,
  rpcLimits,
} from '../../src/cluster/gossip/model/agent-rpc/messages.ts';
import { encode, type WireType } from '../../src/cluster/gossip/model/wire/struct.ts';
import { concatBytes, copyOf } from '../../src/lib/bytes.ts';
import { SeededRandom } from '../sim/membership-network.ts';
import { effort, seed } from '../support/soak.ts';

/** One request of every command, empty but well formed. */
const samples = Object.entries(requestBodies).map(([command, body]) => {
  const header = encode(requestHeader, { command, seq: 7 });
  // One type for all bodies; each one makes its own empty value.
  const type = body as WireType<unknown> | null;
  return type === null ? header : concatBytes(header, encode(type, type.empty()));
});

test(`mutated requests become requests, refusals, or wait for more (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const seen = { request: 0, unknown: 0, problem: 0 };
  for (let round = 0; round < 20_000 * effort; round++) {
    const bytes = copyOf(samples[random.uint32() % samples.length] ?? new Uint8Array(0));
    for (let edits = random.uint32() % 4; edits > 0; edits--) {
      const value = [0xc0, 0xdb, 0xdd, 0xdf, 0x91, random.uint32()][random.uint32() % 6] ?? 0;
      bytes[random.uint32() % bytes.length] = value;
    }
    const decoder = new RequestDecoder();
    for (let at = 0; at < bytes.length; ) {
      const end = at + 1 + (random.uint32() % 50);
      decoder.push(bytes.subarray(at, end));
      at = end;
      const next = decoder.next(rpcLimits.requestBytesMax);
      if (next === undefined) continue;
      seen[next.type] += 1;
      if (next.type !== 'request') break;
    }
  }
  assert.ok(Math.min(...Object.values(seen)) > 100, JSON.stringify(seen));
});

test('a request that never ends is refused at the limit', () => {
  const decoder = new RequestDecoder();
  // A list that promises entries for ever, each of one byte.
  const header = encode(requestHeader, { command: 'join', seq: 1 });
  const promise = Uint8Array.of(0x81, 0xa8, ...new TextEncoder().encode('Existing'), 0xdd, 0, 1, 0);
  decoder.push(concatBytes(header, promise, Uint8Array.of(0)));
  let sent = 0;
  while (decoder.next(rpcLimits.requestBytesMax) === undefined && sent < 2 ** 20) {
    decoder.push(new Uint8Array(1000).fill(0xa0));
    sent += 1000;
  }
  assert.ok(sent <= rpcLimits.requestBytesMax, `${sent} bytes were taken`);
});

test(`filters of events take any text (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const parts = ['*', 'user', ':', ',', 'member-join', 'query', ' ', '\0', 'x'];
  for (let round = 0; round < 5000 * effort; round++) {
    const count = random.uint32() % 12;
    const text = Array.from({ length: count }, () => parts[random.uint32() % parts.length]).join(
      '',
    );
    EventFilter.parse(text)?.accepts('user', text);
  }
});
