/** Tests the translation of `--mail-type`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { statesOfMailType } from './mail-type.ts';

test('a mail type selects only its own events', () => {
  assert.deepEqual(statesOfMailType('fail'), ['failed', 'timeout', 'cancelled']);
  assert.deepEqual(statesOfMailType('BEGIN,TIME_LIMIT'), ['running', 'timeout']);
  assert.deepEqual(statesOfMailType('NONE,TIME_LIMIT_90'), []);
});
