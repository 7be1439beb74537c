/** Tests the decoding of agent RPC requests. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { type NextRequest, RequestDecoder, rpcLimits } from './messages.ts';

/** Captured from `serf query -node=n -tag a=b -timeout=2s name pay` with the auth key `k`. */
const captured = Buffer.from(
  '82a7436f6d6d616e64a968616e647368616b65a35365710181a756657273696f6e01' +
    '82a7436f6d6d616e64a461757468a35365710281a7417574684b6579a16b' +
    '82a7436f6d6d616e64a57175657279a35365710387ab46696c7465724e6f64657391a16eaa46696c746572546167' +
    '7381a161a162a44e616d65a46e616d65a75061796c6f6164c403706179ab52656c6179466163746f7200aa526571' +
    '7565737441636bc3a754696d656f7574ce77359400',
  'hex',
);
const bytesMax = rpcLimits.requestBytesMax;

function readAll(chunks: readonly Uint8Array[]): NextRequest[] {
  const decoder = new RequestDecoder();
  const found: NextRequest[] = [];
  for (const chunk of chunks) {
    decoder.push(chunk);
    for (let next = decoder.next(bytesMax); next !== undefined; next = decoder.next(bytesMax)) {
      found.push(next);
      if (next.type !== 'request') return found;
    }
  }
  return found;
}

test('requests from the serf CLI are decoded regardless of chunk boundaries', () => {
  const payload = new Uint8Array(Buffer.from('pay'));
  const query = {
    filterNodes: ['n'],
    filterTags: new Map([['a', 'b']]),
    name: 'name',
    payload,
    relayFactor: 0,
    requestAck: true,
    timeout: 2e9,
  };
  const expected = [
    { type: 'request', request: { command: 'handshake', seq: 1, body: { version: 1 } } },
    { type: 'request', request: { command: 'auth', seq: 2, body: { authKey: 'k' } } },
    { type: 'request', request: { command: 'query', seq: 3, body: query } },
  ];
  fc.assert(
    fc.property(fc.array(fc.integer({ min: 0, max: captured.length })), (cuts) => {
      const at = [0, ...cuts.toSorted((a, b) => a - b), captured.length];
      const chunks = at.slice(1).map((end, i) => new Uint8Array(captured.subarray(at[i], end)));
      assert.deepEqual(readAll(chunks), expected);
    }),
  );
});

test('an unknown command is reported and stops decoding', () => {
  const sent = Buffer.from('82a7436f6d6d616e64a3666f6fa353657109', 'hex');
  assert.deepEqual(readAll([sent, captured]), [{ type: 'unknown', seq: 9, command: 'foo' }]);
});

test('a request that declares a size over the limit is rejected at its header', () => {
  const oversized = Buffer.from('82a7436f6d6d616e64dbffffffff', 'hex');
  const decoder = new RequestDecoder();
  decoder.push(oversized);
  assert.deepEqual(decoder.next(bytesMax), {
    type: 'problem',
    problem: 'the request is too large',
  });
  assert.equal(decoder.next(bytesMax)?.type, 'problem');
});

test('excessively nested values are rejected', () => {
  const nested = Buffer.concat([Buffer.from('81a178', 'hex'), Buffer.alloc(500, 0x91)]);
  assert.deepEqual(readAll([nested]), [{ type: 'problem', problem: 'nested too deeply' }]);
});
