/** Tests the encoding and decoding of the gossip tags that describe a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeNodeTags, encodeNodeTags, type NodeTags } from './node-tags.ts';

const node: NodeTags = {
  id: '0123456789abcdef0123456789abcdef',
  roles: ['controller', 'worker'],
  version: '0.1.0',
  linkPort: 7947,
  httpsPort: 7443,
  memoryPort: null,
};

test('node tags survive encoding and decoding', () => {
  const tags = encodeNodeTags(node);
  assert.deepEqual(decodeNodeTags(tags), node);
  assert.deepEqual([...tags.keys()], ['id', 'roles', 'ver', 'link', 'http']);
});

test('a plain Serf agent is not decoded as a node', () => {
  assert.equal(decodeNodeTags(new Map([['role', 'web']])), undefined);
  assert.equal(decodeNodeTags(new Map([['id', 'ABC']])), undefined);
});

test('invalid tag values, including terminal escapes, are dropped', () => {
  const tags = new Map([
    ['id', node.id],
    ['roles', 'worker,\u001b[31m,x'.repeat(20)],
    ['ver', '\u001b[31m1'],
    ['link', '70000'],
    ['http', '-1'],
    ['mem', '0'],
  ]);
  const decoded = decodeNodeTags(tags);
  assert.ok(decoded && decoded.roles.length <= 8 && !decoded.version.includes('\u001b'));
  assert.deepEqual([decoded.linkPort, decoded.httpsPort, decoded.memoryPort], [null, null, null]);
});
