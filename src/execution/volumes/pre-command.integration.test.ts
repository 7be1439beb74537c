/** Tests the pre-backup command with real processes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { runPreCommand } from './pre-command.ts';

test('a cancellation kills the command and its descendants', async () => {
  const cancel = new AbortController();
  let running = 0;
  async function check(_key: unknown, [program = '', ...args]: readonly string[]) {
    const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'ignore'] });
    running += 1;
    // The output ends only when no process holds it.
    await once(
      child.stdout.on('data', () => cancel.abort()),
      'end',
    );
    running -= 1;
    return 'ended';
  }
  const command = '(echo started; sleep 100; sleep 100) | cat\nsleep 100';
  const job = { action: 'exec', task_id: 'a', attempt: 1, command } as const;
  await assert.rejects(
    runPreCommand({ driver: { check }, clock: createSystemClock() }, job, cancel.signal),
    { details: 'it was cancelled' },
  );
  assert.equal(running, 0);
});
