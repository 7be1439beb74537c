import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { commandBeside, waitBeside } from './launch-script.ts';

test('the command is found, too, while another program still leads to the process that waits', async () => {
  const command = ['cat', 'a file', ''];
  for (const before of [[], ['sh', '-c', 'read -r end', 'sh']]) {
    const [program = '', ...args] = [...before, ...waitBeside(command)];
    const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'ignore'] });
    try {
      // A process has no words of its own in the first moment of its life.
      const found = await until('the process waits', () => commandBeside(child.pid ?? 0));
      assert.deepEqual(found, command);
    } finally {
      child.kill('SIGKILL');
    }
  }
});

test('a process that waits for nobody is refused', async () => {
  await assert.rejects(commandBeside(process.pid), { code: 'NOT_FOUND' });
});
