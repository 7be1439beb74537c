/** Tests for the placeholder process of attempts that run on a terminal. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { readTerminalCommand, terminalPlaceholder } from './launch-script.ts';

test('the terminal command is recovered even while a wrapper precedes the placeholder', async () => {
  const command = ['cat', 'a file', ''];
  for (const before of [[], ['sh', '-c', 'read -r end', 'sh']]) {
    const [program = '', ...args] = [...before, ...terminalPlaceholder(command)];
    const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'ignore'] });
    try {
      // A new process's command line is not available immediately.
      const found = await until('the placeholder has started', () =>
        readTerminalCommand(child.pid ?? 0),
      );
      assert.deepEqual(found, command);
    } finally {
      child.kill('SIGKILL');
    }
  }
});

test('a process that is not a placeholder is rejected', async () => {
  await assert.rejects(readTerminalCommand(process.pid), { code: 'NOT_FOUND' });
});
