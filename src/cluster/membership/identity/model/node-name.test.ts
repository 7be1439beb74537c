/** Tests how node names are derived from host names. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { cleanNodeName, uniqueNodeName } from '../../../../domain/nodes/node-id.ts';

test('a node name is the first label of the host name', () => {
  const names: Record<string, string> = {
    nas: 'nas',
    'NAS.home.lan': 'nas',
    'Büro PC': 'buro-pc',
    raspberry_pi: 'raspberry-pi',
    "Bob's <b>laptop</b>\n": 'bob-s-b-laptop-b',
    '../../etc': 'node',
    '\u202egnp.exe': 'gnp',
    localhost: 'node',
    'localhost.localdomain': 'node',
    '---': 'node',
    '': 'node',
    電腦: 'node',
    '0123456789abcdef0123456789abcdef': 'node',
  };
  for (const [text, name] of Object.entries(names)) assert.equal(cleanNodeName(text), name, text);
});

test('any host name becomes a DNS label that leaves space for a numeric suffix', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 400 }), (text) => {
      const name = cleanNodeName(text);
      assert.match(name, /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/);
      assert.ok(name.length <= 58);
      assert.equal(cleanNodeName(name), name, 'cleaning is idempotent');
    }),
  );
});

const isOneOf =
  (...taken: readonly string[]) =>
  (name: string) =>
    taken.includes(name);

test('a taken name gets the first free number', () => {
  assert.equal(uniqueNodeName('nas', isOneOf('pi')), 'nas');
  assert.equal(uniqueNodeName('nas', isOneOf('nas')), 'nas-2');
  assert.equal(uniqueNodeName('nas', isOneOf('nas', 'nas-2', 'nas-4')), 'nas-3');
});
