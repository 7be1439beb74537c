/** Tests the limits of the process that runs a remote command. */
import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { commandProcesses } from './command-line.ts';

test('a command that exceeds its memory limit is killed, with an error that names the limit', async () => {
  let printed = '';
  const { signal } = new AbortController();
  const exitCode = await commandProcesses(createSystemClock(), 1 << 20).run({
    argv: ['status'],
    columns: null,
    // The API never responds, so only the limit can end the command.
    connect: () => duplexPair()[0],
    interrupted: signal,
    stopping: signal,
    print: async (_stream, text) => {
      printed += text;
    },
  });
  assert.equal(exitCode, 1);
  assert.match(printed, /the command exceeded its memory limit of 1/);
});
