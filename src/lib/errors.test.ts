/** Tests for `MusterError` and the conversion of other errors. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { errorMeanings, MusterError, toMusterError } from './errors.ts';

test('an error carries its code, message, details, suggestion and cause', () => {
  const cause = new Error('deep');
  const error = new MusterError('NOT_FOUND', 'gone', { details: 'x', suggestion: 'look', cause });
  assert.deepEqual(
    [error.name, error.code, error.message, error.details, error.suggestion, error.cause],
    ['MusterError', 'NOT_FOUND', 'gone', 'x', 'look', cause],
  );
  assert.equal('cause' in new MusterError('INTERNAL', 'x'), false);
});

test('every code has an HTTP error status and an exit code from 1 to 8', () => {
  for (const [code, { httpStatus, exitCode }] of Object.entries(errorMeanings)) {
    assert.ok(httpStatus >= 400 && httpStatus < 600, code);
    assert.ok(exitCode >= 1 && exitCode <= 8, code);
  }
});

test('a MusterError is returned unchanged', () => {
  const error = new MusterError('CONFLICT', 'x');
  assert.equal(toMusterError(error), error);
});

test('OS errors are mapped to error codes and kept as the cause', () => {
  const cases = [
    ['ENOSPC', 'STORAGE_FULL'],
    ['EROFS', 'STORAGE_FULL'],
    ['EIO', 'STORAGE_FULL'],
    ['ENFILE', 'RESOURCE_EXHAUSTED'],
    ['EADDRINUSE', 'UNAVAILABLE'],
    ['EADDRNOTAVAIL', 'UNAVAILABLE'],
    ['ENOTDIR', 'INVALID_CONFIG'],
    ['EMFILE', 'RESOURCE_EXHAUSTED'],
    ['ECONNREFUSED', 'UNAVAILABLE'],
    ['ETIMEDOUT', 'TIMEOUT'],
    ['EACCES', 'PERMISSION_DENIED'],
    ['ENOENT', 'INTERNAL'],
  ] as const;
  for (const [code, expected] of cases) {
    const original = Object.assign(new Error(`${code}: no`), { code });
    const error = toMusterError(original);
    assert.deepEqual([error.code, error.details, error.cause], [expected, `${code}: no`, original]);
    assert.ok(error.suggestion);
  }
});

test('an abort maps to UNAVAILABLE, not INTERNAL', () => {
  assert.equal(toMusterError(AbortSignal.abort().reason).code, 'UNAVAILABLE');
});

test('Object.prototype property names are not treated as error codes', () => {
  for (const code of ['constructor', 'toString', '__proto__', 'hasOwnProperty', '']) {
    const error = toMusterError(Object.assign(new Error('x'), { code }));
    assert.equal(error.code, 'INTERNAL', code);
    assert.equal(error.message, 'an unexpected error occurred');
  }
});

test('any thrown value converts to a MusterError', async () => {
  await fc.assert(
    fc.property(fc.anything(), (thrown) => {
      assert.ok(toMusterError(thrown) instanceof MusterError);
    }),
  );
  assert.ok(toMusterError(Object.create(null)) instanceof MusterError);
  assert.ok(toMusterError({ toString: 1 }) instanceof MusterError);
});
