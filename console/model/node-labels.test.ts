/** Tests for the labels dialog. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { labelChanges } from './node-labels.ts';

test('only the labels that were changed or removed are sent', () => {
  const before = { rack: '2', ssd: 'yes', room: 'a' };
  assert.deepEqual(labelChanges(before, 'rack = 3\r\nssd=yes, gpu=big\n'), [
    'room=',
    'rack=3',
    'gpu=big',
  ]);
});

test('a value with a space is rejected with that cause', () => {
  const expected = { message: /space/, suggestion: 'write room=living-room' };
  assert.throws(() => labelChanges({}, 'rack=2\nroom=living room'), expected);
  assert.deepEqual(labelChanges({}, 'rack=2 room = a'), ['rack=2', 'room=a']);
});
