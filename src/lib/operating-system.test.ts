/** Tests the check of file names for Windows. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isValidOnWindows } from './operating-system.ts';

test('names that Windows treats as separators, streams or devices are invalid', () => {
  for (const path of ['a', '.env', 'out/a b.txt', 'console.log', 'ü/com.txt', 'a/.b/c', '.'])
    assert.ok(isValidOnWindows(path), path);
  for (const path of [
    '..\\x5Cup',
    'C:x',
    'a:stream',
    'NUL',
    'a/con.txt',
    'a.',
    'a /b',
    '.. /x',
    '...',
    'a?',
  ])
    assert.ok(!isValidOnWindows(path), path);
});
