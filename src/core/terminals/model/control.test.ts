/** Tests for parsing terminal control messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { MusterError } from '../../../lib/errors.ts';
import { errorControl, errorOfControl, parseControl } from './control.ts';

test('control messages survive a round trip', () => {
  const resize = { type: 'resize', columns: 80, rows: 24 } as const;
  const exit = { type: 'exit', exit_code: 3, signal: null } as const;
  const error = errorControl(new MusterError('NOT_FOUND', 'no such node', { suggestion: 'look' }));
  for (const control of [resize, exit, error]) {
    assert.deepEqual(parseControl(JSON.stringify(control)), control);
  }
  assert.equal(error.type === 'error' && errorOfControl(error).suggestion, 'look');
});

test('invalid sizes and malformed messages parse as null', () => {
  for (const text of [
    '',
    'null',
    '[]',
    '{}',
    '{"type":"resize"}',
    '{"type":"resize","columns":0,"rows":1}',
  ]) {
    assert.equal(parseControl(text), null, text);
  }
  assert.equal(parseControl('{"type":"resize","columns":1e9,"rows":1}'), null);
});

test('an untrusted error gets a known code and truncated text', () => {
  const long = JSON.stringify({
    type: 'error',
    error_code: '__proto__',
    message: 'x'.repeat(9000),
  });
  const parsed = parseControl(long);
  assert.equal(parsed?.type === 'error' && parsed.error_code, 'INTERNAL');
  assert.equal(parsed?.type === 'error' && parsed.message.length, 4096);
});

test('parsing never throws', async () => {
  await fc.assert(fc.property(fc.oneof(fc.string(), fc.json()), (text) => void parseControl(text)));
});
