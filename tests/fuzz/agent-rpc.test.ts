/** Fuzzes the request decoder and the event filters of the Serf agent RPC protocol. */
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
import { iterationMultiplier, seed } from '../support/soak.ts';

/** One empty but well-formed request for each command. */
const samples = Object.entries(requestBodies).map(([command, body]) => {
  const header = encode(requestHeader, { command, seq: 7 });
  // The body types differ, but each is only used to encode its own empty value.
  const type = body as WireType<unknown> | null;
  return type === null ? header : concatBytes(header, encode(type, type.empty()));
});

test(`mutated requests are decoded, rejected or left incomplete (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const seen = { request: 0, unknown: 0, problem: 0 };
  for (let round = 0; round < 20_000 * iterationMultiplier; round++) {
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

test('an endless request is rejected at the size limit', () => {
  const decoder = new RequestDecoder();
  // An array header that declares far more one-byte entries than fit in the limit.
  const header = encode(requestHeader, { command: 'join', seq: 1 });
  const arrayHeader = Uint8Array.of(
    0x81,
    0xa8,
    ...new TextEncoder().encode('Existing'),
    0xdd,
    0,
    1,
    0,
  );
  decoder.push(concatBytes(header, arrayHeader, Uint8Array.of(0)));
  let sent = 0;
  while (decoder.next(rpcLimits.requestBytesMax) === undefined && sent < 2 ** 20) {
    decoder.push(new Uint8Array(1000).fill(0xa0));
    sent += 1000;
  }
  assert.ok(sent <= rpcLimits.requestBytesMax, `${sent} bytes were accepted`);
});

test(`event filters tolerate arbitrary text (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const tokens = ['*', 'user', ':', ',', 'member-join', 'query', ' ', '\0', 'x'];
  for (let round = 0; round < 5000 * iterationMultiplier; round++) {
    const count = random.uint32() % 12;
    const text = Array.from({ length: count }, () => tokens[random.uint32() % tokens.length]).join(
      '',
    );
    EventFilter.parse(text)?.accepts('user', text);
  }
});
