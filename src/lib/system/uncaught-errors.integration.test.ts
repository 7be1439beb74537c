/** Tests that uncaught errors do not terminate the process. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

/** A program that raises each kind of uncaught error and then prints a line. */
const program = `
  import { EventEmitter } from 'node:events';
  import { logUncaughtErrors } from '${join(import.meta.dirname, 'current-process.ts')}';
  logUncaughtErrors({ error: (message, { error }) => console.log(error.split('\\n')[0]) });
  setTimeout(() => { throw new Error('in a timer'); });
  setTimeout(() => void Promise.reject(new Error('in a promise')), 1);
  setTimeout(() => new EventEmitter().emit('error', new Error('in an event')), 2);
  setTimeout(() => console.log('still running'), 3);
`;

test('uncaught errors are logged and the process keeps running', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program]);
  const lines = stdout.trim().split('\n').toSorted();
  assert.deepEqual(lines, [
    'Error: in a promise',
    'Error: in a timer',
    'Error: in an event',
    'still running',
  ]);
});
