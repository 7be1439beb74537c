/** Tests for merging unsaved edits. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeFields } from './drafts.ts';

test('edited fields are kept, and the others follow a change of the object', () => {
  const base = { image: 'a:1', env: 'GREETING=two', ports: [{ number: '80' }] };
  const edited = { ...structuredClone(base), image: 'a:2' };
  const current = { image: 'a:0', env: 'GREETING=one', ports: [] };
  assert.deepEqual(mergeFields(base, edited, current), { ...current, image: 'a:2' });
});
