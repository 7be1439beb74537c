/** Tests the summary of a failed program's output. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lastErrorOf } from './last-error.ts';

const cases: Readonly<Record<string, readonly [output: string, expected: string | null]>> = {
  'blank output': [' \n', null],
  'a progress bar': ['10%\r20%\r\n', '20%'],
  Python: ['KeyError: 1\nTraceback:\n  File "a.py"\nValueError: no\n', 'ValueError: no'],
  'Node.js': [
    'Error [ERR_X]: no\n    at main (a.js:1:7)\n\nNode.js v20.1.0\n',
    'Error [ERR_X]: no … Node.js v20.1.0',
  ],
  Go: ['panic: no\n\nmain.main()\n\t/a.go:4\n', 'panic: no … /a.go:4'],
  'a program that survived an earlier error': [`error: no\n${'step\n'.repeat(30)}`, 'step'],
  'long lines': [
    `Error:${'a'.repeat(999)}\n${'b'.repeat(999)}`,
    `Error:${'a'.repeat(194)} … ${'b'.repeat(200)}`,
  ],
};

for (const [name, [output, expected]] of Object.entries(cases))
  test(`the last error of ${name}`, () => assert.equal(lastErrorOf(output), expected));
