/** Tests for fair-share eviction and address grouping. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressGroup, FairShare, networkOf } from './fair-share.ts';

test('above the limit, the heaviest owner loses its oldest item', () => {
  const share = new FairShare<string>(4);
  for (const item of ['a1', 'b1', 'a2', 'a3'])
    assert.deepEqual(share.take(item.charAt(0), item), []);
  assert.deepEqual(share.take('c', 'c1'), ['a1']);
  assert.deepEqual(share.take('a', 'a4'), ['a2']);
});

test('on a tie, the latest arrival is evicted', () => {
  const share = new FairShare<string>(2);
  share.take('a', 'a1');
  share.take('b', 'b1');
  assert.deepEqual(share.take('c', 'c1'), ['c1']);
});

test('a client with a whole network cannot starve others', () => {
  const share = new FairShare<number>(100);
  for (let subnet = 0; subnet < 1000; subnet++)
    share.take(addressGroup(`2001:db8:1:${subnet}::1`), subnet);
  assert.deepEqual(share.take(addressGroup('2001:db8:2::1'), 1000), [99]);
  assert.deepEqual(share.take('192.0.2.1', 1001), [98]);
});

test('released items no longer count, and releasing is idempotent', () => {
  const share = new FairShare<string>(2);
  share.take('a', 'a1');
  share.take('a', 'a2');
  share.release('a1');
  share.release('a1');
  assert.deepEqual(share.take('b', 'b1'), []);
});

test('an item can grow until it is evicted', () => {
  const share = new FairShare<string>(100);
  share.take('a', 'small', 30);
  assert.deepEqual(share.take('b', 'large', 60), []);
  assert.deepEqual(share.take('b', 'large', 60), ['large']);
  assert.deepEqual(share.take('b', 'next', 70), []);
});

test('IPv6 addresses are grouped by /64, and groups by network', () => {
  assert.equal(addressGroup('::ffff:192.0.2.1'), '192.0.2.1');
  assert.equal(addressGroup('2001:db8:0:1::5'), addressGroup('2001:db8:0:1:a:b:c:d'));
  assert.notEqual(addressGroup('2001:db8:0:1::5'), addressGroup('2001:db8:0:2::5'));
  assert.notEqual(addressGroup('192.0.2.1'), addressGroup('192.0.2.2'));
  assert.equal(networkOf(addressGroup('2001:db8:0:1::5')), '2001:db8:0');
  assert.equal(networkOf(addressGroup('192.0.2.1')), '192.0.2');
  for (const name of ['user:ada', 'key:1.2.3.4', 'abcdef']) assert.equal(networkOf(name), name);
});

test('a returning owner counts as the latest arrival', () => {
  const share = new FairShare<string>(1);
  share.take('a', 'a1');
  share.release('a1');
  share.take('b', 'b1');
  assert.deepEqual(share.take('a', 'a2'), ['a2']);
});
