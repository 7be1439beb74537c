/** Tests for the placeholder process of attempts that run on a terminal. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { shellQuote } from '../runner/runner.ts';
import { readTerminalCommand, terminalPlaceholder } from './terminal-placeholder.ts';

const command = ['cat', 'a file', ''];
const clock = createSystemClock();

function start(t: TestContext, [program = '', ...args]: readonly string[]) {
  const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'ignore'] });
  t.after(() => void child.kill('SIGKILL'));
  return child;
}

test('the terminal command is recovered even while a wrapper precedes the placeholder', async (t) => {
  for (const before of [[], ['sh', '-c', 'read -r end', 'sh']]) {
    const { pid = 0 } = start(t, [...before, ...terminalPlaceholder(command)]);
    assert.deepEqual(await readTerminalCommand(pid, clock), command);
  }
});

test('a process that has not executed the placeholder yet is awaited', async (t) => {
  const child = start(t, ['sh']);
  let hasExecuted = false;
  const execsOnPause: Clock = {
    ...clock,
    after(delayMs, callback) {
      if (!hasExecuted)
        child.stdin.write(`exec ${terminalPlaceholder(command).map(shellQuote).join(' ')}\n`);
      hasExecuted = true;
      return clock.after(delayMs, callback);
    },
  };
  assert.deepEqual(await readTerminalCommand(child.pid ?? 0, execsOnPause), command);
});

test('a process that has ended, or never becomes a placeholder, is rejected', async (t) => {
  const child = start(t, ['true']);
  await once(child, 'exit');
  await assert.rejects(readTerminalCommand(child.pid ?? 0, clock), { code: 'NOT_FOUND' });
  const hurried: Clock = { ...clock, after: (_delayMs, callback) => clock.after(0, callback) };
  await assert.rejects(readTerminalCommand(process.pid, hurried), { code: 'NOT_FOUND' });
});
