/** Tests the framing and the attribute cache of the SFTP relay. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packetOf, SftpRelay } from './sftp-relay.ts';

const send = () => assert.fail('no request is added');
const handle = Buffer.from('\0\0\0\x01a');
const attributes = (id: number) => packetOf(105, id, Buffer.alloc(4));

test('packets are passed on whole, however the stream is split', () => {
  const packets = [attributes(1), packetOf(103, 2, Buffer.alloc(20, 7)), attributes(3)];
  const stream = Buffer.concat(packets);
  for (let size = 1; size <= stream.length; size++) {
    const relay = new SftpRelay();
    const passed = [];
    for (let at = 0; at < stream.length; at += size)
      passed.push(...relay.fromServer(stream.subarray(at, at + size), send));
    assert.deepEqual(passed, packets);
  }
});

test('an empty or oversized packet is refused', () => {
  for (const byte of [0, 255])
    assert.throws(() => new SftpRelay().fromServer(Buffer.alloc(4, byte), send), RangeError);
});

test('the attributes of an open file are reused for a second, unless it is written or closed', () => {
  const answersAfter = (type: number, nowMs: number) => {
    const relay = new SftpRelay();
    const answers: Buffer[] = [];
    const answer = (response: Buffer) => answers.push(response) > 0;
    relay.fromClient(Buffer.concat([packetOf(8, 1, handle), packetOf(type, 2, handle)]), 0, answer);
    relay.fromServer(attributes(1), send);
    assert.equal(
      relay.fromClient(packetOf(8, 3, handle), nowMs, answer).length,
      1 - answers.length,
    );
    return answers;
  };
  const [close, read, write] = [4, 5, 6];
  assert.deepEqual(answersAfter(read, 999), [attributes(3)]);
  assert.deepEqual(answersAfter(read, 1000), []);
  assert.deepEqual(answersAfter(write, 0), []);
  assert.deepEqual(answersAfter(close, 0), []);
});
