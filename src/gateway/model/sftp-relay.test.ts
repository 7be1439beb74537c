/** Tests the framing, the attribute cache and the joined appends of the SFTP relay. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { packetOf, statusOf, stringOf, types, uint32 } from './sftp-packets.ts';
import { SftpRelay } from './sftp-relay.ts';

function connect() {
  const clock = new ManualClock();
  const added: Buffer[] = [];
  const answers: Buffer[] = [];
  const relay = new SftpRelay({
    clock,
    toServer: (request) => void added.push(request),
    toClient: (response) => void answers.push(response),
    hasRoom: () => true,
    abort: () => assert.fail('the tunnel was closed'),
  });
  return { relay, clock, added, answers };
}

const handle = Buffer.from('\0\0\0\x01a');
const attributes = (id: number) => packetOf(105, id, Buffer.alloc(4));

test('packets are passed on whole, however the stream is split', () => {
  const packets = [attributes(1), packetOf(103, 2, Buffer.alloc(20, 7)), attributes(3)];
  const stream = Buffer.concat(packets);
  for (let size = 1; size <= stream.length; size++) {
    const relay = connect().relay;
    const passed = [];
    for (let at = 0; at < stream.length; at += size)
      passed.push(...relay.fromServer(stream.subarray(at, at + size)));
    assert.deepEqual(passed, packets);
  }
});

test('an empty or oversized packet is refused', () => {
  for (const byte of [0, 255])
    assert.throws(() => connect().relay.fromServer(Buffer.alloc(4, byte)), RangeError);
});

test('the attributes of an open file are reused for a second, unless it is written or closed', () => {
  const answersAfter = (type: number, nowMs: number) => {
    const { relay, clock, answers } = connect();
    relay.fromClient(Buffer.concat([packetOf(8, 1, handle), packetOf(type, 2, handle)]));
    relay.fromServer(attributes(1));
    clock.advance(nowMs);
    assert.equal(relay.fromClient(packetOf(8, 3, handle)).length, 1 - answers.length);
    return answers;
  };
  const [close, read, write] = [4, 5, 6];
  assert.deepEqual(answersAfter(read, 999), [attributes(3)]);
  assert.deepEqual(answersAfter(read, 1000), []);
  assert.deepEqual(answersAfter(write, 0), []);
  assert.deepEqual(answersAfter(close, 0), []);
});

const append = (id: number, offset: number, text: string) =>
  packetOf(types.write, id, handle, uint32(0), uint32(offset), stringOf(text));
const lastRequest = packetOf(types.extended, 9, stringOf('statvfs@openssh.com'));

/** Appends up to the end of a page, and sends a request that has to wait. */
function holding() {
  const { relay, ...rest } = connect();
  relay.fromClient(packetOf(types.open, 1, stringOf('/log'), uint32(6)));
  relay.fromServer(packetOf(types.handle, 1, handle));
  assert.deepEqual(relay.fromClient(Buffer.concat([append(2, 4094, 'ab'), lastRequest])), []);
  assert.deepEqual(rest.answers.at(-1), statusOf(2, 'ok'));
  return { relay, ...rest };
}

test('the parts of an append are joined, and the second cannot be repeated after a failure', () => {
  const { relay, answers } = holding();
  assert.deepEqual(relay.fromClient(append(3, 4096, 'c')), [append(3, 4094, 'abc'), lastRequest]);
  assert.deepEqual(relay.fromServer(statusOf(3, 'EIO')), [statusOf(3, 'EIO')]);
  assert.deepEqual(relay.fromClient(append(4, 4096, 'c')), []);
  assert.deepEqual(answers.at(-1), statusOf(4, 'EIO'));
});

test('a lone part is written at a close or a timeout, and its failure closes the tunnel', () => {
  const expected = [append(2, 4094, 'ab'), lastRequest];
  const close = packetOf(types.close, 3, handle);
  assert.deepEqual(holding().relay.fromClient(close), [...expected, close]);
  const { relay, clock, added } = holding();
  clock.advance(250);
  assert.deepEqual(added, expected);
  assert.throws(() => relay.fromServer(statusOf(2, 'EIO')), /write failed/);
});
