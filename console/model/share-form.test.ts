/** Tests the requests and warnings of the share dialogs. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { shareEffects, shareOf } from './share-form.ts';

const path = '/srv/media';
const served = {
  path,
  write: true,
  no_locks: true,
  name: 'media',
  serve: true,
  users: ['user:ann'],
};

test('saving an unchanged share keeps the settings that the form lacks', () => {
  for (const present of [served, { path, write: true, name: 'media' }]) {
    const next = shareOf(present, { name: 'media', write: true });
    assert.deepEqual(next, present);
    assert.deepEqual(shareEffects(present, next), []);
  }
});

test('a change names the name, the write access and the restriction that it drops', () => {
  const effects = shareEffects(served, shareOf(served, { name: ' ', write: false }));
  assert.match(effects.join(' '), /as media .* for writing .* limited to user:ann/);
});
