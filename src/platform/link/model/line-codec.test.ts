/** Tests the encoding, validation and splitting of control link lines. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { linkProtocol } from '../../../daemon/link-messages.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { decodeLine, encodeLine, LineSplitter } from './line-codec.ts';
import type { LinkMessage } from './messages.ts';

const encode = (text: string) => new TextEncoder().encode(text);

const accepted: LinkMessage = {
  message_type: 'task_accepted',
  sender_id: 'node-1',
  target_id: 'controller',
  message_id: 'm-1',
  timestamp: '2026-01-01T00:00:00Z',
  data: { task_id: '01ab', attempt: 1 },
};

function rejection(line: string): string {
  const decoded = decodeLine(linkProtocol, line);
  return decoded.ok ? 'accepted' : `${decoded.problem}: ${decoded.detail}`;
}

/** Returns the sample message as JSON, with some fields replaced. */
function changed(change: object): string {
  return JSON.stringify({ ...accepted, ...change });
}

test('a message round-trips as one line', () => {
  const line = encodeLine(accepted);
  assert.ok(line.endsWith('\n'));
  assert.equal(line.indexOf('\n'), line.length - 1);
  assert.deepEqual(decodeLine(linkProtocol, line.slice(0, -1)), { ok: true, message: accepted });
  assert.deepEqual(decodeLine(linkProtocol, `${line.slice(0, -1)}\r`), {
    ok: true,
    message: accepted,
  });
});

test('text with newlines, NUL or any other character stays on one line', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 200 }), (reason) => {
      const data = { task_id: 'a', attempt: 1, reason };
      const message: LinkMessage = { ...accepted, message_type: 'task_rejected', data };
      const splitter = new LineSplitter();
      const [line = ''] = splitter.push(encode(encodeLine(message))) ?? [];
      assert.deepEqual(decodeLine(linkProtocol, line), { ok: true, message });
    }),
  );
});

test('a line that is not a JSON object is rejected', () => {
  for (const line of ['', '{', 'nul', '{"a":1}}', '\u0000', '{"a":}', 'undefined', 'NaN']) {
    assert.equal(rejection(line), 'bad_json: the line is not JSON', line);
  }
  for (const line of ['null', '1', '"x"', 'true']) {
    assert.equal(rejection(line), 'bad_json: the line is not a JSON object', line);
  }
});

test('an unknown type is rejected, including names from Object.prototype', () => {
  for (const type of ['nonsense', 'constructor', '__proto__', 'toString', 'hasOwnProperty', '']) {
    assert.equal(
      rejection(JSON.stringify({ message_type: type })),
      `unknown_type: unknown message type ${JSON.stringify(type)}`,
    );
  }
  for (const line of ['{}', '[]', '{"message_type":7}', '{"message_type":{"a":[]}}']) {
    assert.equal(rejection(line), 'unknown_type: message_type is missing or not a string', line);
  }
  const long = rejection(JSON.stringify({ message_type: 'x'.repeat(100_000) }));
  assert.ok(long.length < 200);
});

test('an invalid field is rejected with its path', () => {
  assert.match(rejection(changed({ data: {} })), /^bad_message: \/data must have required/);
  assert.match(rejection(changed({ sender_id: 'a b' })), /^bad_message: \/sender_id must match/);
  assert.match(rejection(changed({ target_id: undefined })), /^bad_message: the message must have/);
  const attempts = [0, -1, 1.5, '1', null, 1e18, Number.MAX_SAFE_INTEGER];
  for (const attempt of attempts) {
    assert.match(
      rejection(changed({ data: { task_id: 'a', attempt } })),
      /^bad_message: \/data\/attempt must be/,
      String(attempt),
    );
  }
  const ids = ['', '../x', 'a/b', 'a\u0000', 'a\n', 'ä', 'a'.repeat(65), { toString: 'a' }, ['a']];
  for (const task_id of ids) {
    assert.match(
      rejection(changed({ data: { task_id, attempt: 1 } })),
      /\/data\/task_id (must|may)/,
    );
  }
});

test('a number that overflows to infinity is rejected', () => {
  const line = JSON.stringify({
    sender_id: 'a',
    target_id: 'b',
    message_id: 'm',
    timestamp: '',
    message_type: 'metrics',
    data: { system_metrics: { cpu_usage: 7e22 } },
  });
  assert.equal(decodeLine(linkProtocol, line).ok, true);
  assert.equal(decodeLine(linkProtocol, line.replace('7e+22', '1e999')).ok, false);
});

test('a rejection includes the message id if possible, and quotes little of the line', () => {
  const decoded = decodeLine(linkProtocol, changed({ data: 1, message_id: 'x'.repeat(120) }));
  assert.equal(decoded.ok ? '' : decoded.messageId, 'x'.repeat(120));
  const long = decodeLine(
    linkProtocol,
    changed({ message_type: 'no', message_id: 'x'.repeat(5000) }),
  );
  assert.equal(long.ok ? '' : long.messageId?.length, 128);
  const unnamed = decodeLine(linkProtocol, changed({ message_type: 'no', message_id: 5 }));
  assert.equal('messageId' in unnamed, false);
  const task = { task_id: 'a', attempt: 1, task_type: 'exec', priority: 1, timeout: null };
  const environment = { ['A'.repeat(100_000)]: 5 };
  const whole = { ...task, payload: {}, requirements: {}, environment, lease_ms: 1 };
  const deep = rejection(changed({ message_type: 'task_assign', data: { task: whole } }));
  assert.match(deep, /^bad_message: \/data\/task\/environment\/A+ must be a string$/);
  assert.ok(deep.length < 400);
});

test('deep nesting never crashes the process', () => {
  const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
  // Parsing this depth would take seconds.
  assert.match(rejection(nested(400_000)), /^bad_json: the line is nested too deeply/);
  for (const depth of [10, 10_000]) {
    assert.match(rejection(nested(depth)), /^unknown_type/);
    assert.match(rejection(`{"message_type":${nested(depth)}}`), /^unknown_type/);
    assert.match(rejection(`{"message_type":"ack","data":${nested(depth)}}`), /^bad_message/);
    const data = `{"original_message_id":"x","result":${nested(depth)}}`;
    const line = `{"message_type":"ack","sender_id":"a","target_id":"b","message_id":"c","timestamp":"","data":${data}}`;
    assert.equal(decodeLine(linkProtocol, line).ok, true);
  }
});

test('unknown fields from a newer node are allowed', () => {
  assert.equal(decodeLine(linkProtocol, changed({ trace: '00-ab', mood: 'good' })).ok, true);
  assert.equal(
    decodeLine(linkProtocol, changed({ data: { task_id: 'a', attempt: 1, colour: 'red' } })).ok,
    true,
  );
});

test('__proto__ in a message does not pollute prototypes', () => {
  const line = changed({}).replace(
    '"data":{',
    '"__proto__":{"polluted":1},"data":{"__proto__":{"polluted":1},',
  );
  assert.equal(decodeLine(linkProtocol, line).ok, true);
  assert.equal('polluted' in {}, false);
});

test('every message type with required fields rejects empty data', () => {
  const withoutRequiredFields = [
    'region_list_request',
    'local_memory_request',
    'auth_request',
    'attempt_list_request',
    'upgrade_request',
    'upgrade_status_request',
    'ping_request',
    'service_state_wanted',
    'software_request',
    'disk_request',
  ];
  for (const type of Object.keys(linkProtocol.schemas)) {
    if (withoutRequiredFields.includes(type)) continue;
    assert.match(rejection(changed({ message_type: type, data: {} })), /^bad_message/, type);
  }
});

test('a stream yields the same lines wherever it is split', () => {
  const text = '\uFEFF{"a":"ä€😀"}\r\n\n{"b":2}\nx\n\uFEFF\nrest';
  const whole = new LineSplitter().push(encode(text));
  assert.deepEqual(whole, ['\uFEFF{"a":"ä€😀"}\r', '{"b":2}', 'x', '\uFEFF']);
  const bytes = encode(text);
  for (let cut = 0; cut <= bytes.length; cut++) {
    const splitter = new LineSplitter();
    const first = splitter.push(bytes.subarray(0, cut)) ?? [];
    assert.deepEqual([...first, ...(splitter.push(bytes.subarray(cut)) ?? [])], whole, `at ${cut}`);
  }
});

test('arbitrary bytes yield the same lines in chunks as in one buffer', async () => {
  const byte = fc.oneof(
    fc.constantFrom(0x0a, 0x0a, 0x0d, 0xe2, 0x82, 0xac, 0xef, 0xbb, 0xbf),
    fc.nat(255),
  );
  const chunk = fc.array(byte, { maxLength: 12 }).map((bytes) => Uint8Array.from(bytes));
  await fc.assert(
    fc.property(fc.array(chunk, { maxLength: 12 }), (chunks) => {
      const whole = new LineSplitter().push(Uint8Array.from(chunks.flatMap((part) => [...part])));
      const splitter = new LineSplitter();
      const lines = chunks.flatMap((part) => splitter.push(part) ?? assert.fail('too long'));
      assert.deepEqual(lines, whole);
    }),
  );
});

test('the caller can reuse a buffer after pushing it', () => {
  const splitter = new LineSplitter();
  const buffer = encode('abc');
  splitter.push(buffer);
  buffer.fill(0x78);
  assert.deepEqual(splitter.push(encode('d\n')), ['abcd']);
});

test('a line at the size limit is accepted and a longer one is rejected, for any chunking', () => {
  for (const maxBytes of [10, taskLimits.linkLineBytesMax]) {
    const fits = encode(`${'a'.repeat(maxBytes)}\n`);
    const tooLong = encode(`${'a'.repeat(maxBytes + 1)}\n`);
    const split = (bytes: Uint8Array, ...cuts: readonly number[]) => {
      const splitter = new LineSplitter(maxBytes);
      const lines: string[] = [];
      let start = 0;
      for (const cut of [...cuts, bytes.length]) {
        const more = splitter.push(bytes.subarray(start, cut));
        if (more === null) return null;
        lines.push(...more);
        start = cut;
      }
      return lines.map((line) => line.length);
    };
    for (const cuts of [[], [1], [maxBytes - 1], [maxBytes], [3, 7, maxBytes]]) {
      assert.deepEqual(split(fits, ...cuts), [maxBytes], String(cuts));
      assert.equal(split(tooLong, ...cuts), null, String(cuts));
    }
    assert.equal(split(tooLong, maxBytes + 1), null);
  }
});

test('an oversized line is rejected also between short lines', () => {
  const long = 'a'.repeat(11);
  for (const text of [`b\n${long}\nc\n`, `b\n${long}`, `${long}\nb\n`, `b\nc\n${long}\n`]) {
    assert.equal(new LineSplitter(10).push(encode(text)), null, text);
  }
  assert.deepEqual(new LineSplitter(10).push(encode('aaaaaaaaaa\nbbbbbbbbbb\ncc\n')), [
    'aaaaaaaaaa',
    'bbbbbbbbbb',
    'cc',
  ]);
});

test('the size limit counts bytes, not characters', () => {
  assert.deepEqual(new LineSplitter(9).push(encode('€€€\n')), ['€€€']);
  assert.equal(new LineSplitter(8).push(encode('€€€\n')), null);
});

test('a line that arrives byte by byte is not copied for every byte', () => {
  const splitter = new LineSplitter();
  const byte = encode('a');
  for (let i = 0; i < taskLimits.linkLineBytesMax; i++)
    assert.equal(splitter.push(byte)?.length, 0);
  assert.equal(splitter.push(encode('\n'))?.[0]?.length, taskLimits.linkLineBytesMax);
});

test('a short line after a long line is read correctly', () => {
  const splitter = new LineSplitter();
  splitter.push(encode('a'.repeat(1_000_000)));
  assert.equal(splitter.push(encode('\nb'))?.length, 1);
  assert.deepEqual(splitter.push(encode('c\n')), ['bc']);
});
