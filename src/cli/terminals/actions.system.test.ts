/** Tests output that the CLI prints only on a terminal. */
import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { sendData, sendEvent, startTestNode } from '../../client/testing.ts';
import { shellWords } from '../../lib/command-text.ts';
import { progressLine } from '../progress.ts';
import { cliEnvironment } from '../testing.ts';

/** These tests use script(1) to create a pseudo-terminal. */
const options = { skip: spawnSync('script', ['--version']).error ? 'script is missing' : false };

/** Runs the CLI in a terminal of the given width and returns its combined stdout and stderr. */
async function inTerminal(
  home: string,
  columns: number,
  args: readonly string[],
  onOutput: (output: string) => void = () => {},
): Promise<string> {
  const line = `stty cols ${columns}; ${shellWords([...musterCommand, ...args])}`;
  const env = { ...cliEnvironment({ home }), TERM: 'xterm', SHELL: '/bin/sh' };
  const run = promisify(execFile)('script', ['-qec', line, '/dev/null'], { env });
  run.child.stdin?.end();
  run.child.stdout?.on('data', (output) => onOutput(String(output)));
  return (await run).stdout.replaceAll('\r', '');
}

const id = '01hf3kzzzzzzzzzzzzzz';
const key = { id: 'k1', name: 'a-key-with-a-long-name', role: 'viewer', created_at: '2026-01-01' };

test('a table fits the terminal and is coloured', options, async (t) => {
  const node = await startTestNode((_, response) =>
    sendData(response, [{ ...key, expires_at: null }]),
  );
  t.after(() => node.close());
  const wide = await inTerminal(node.home, 100, ['keys', 'list']);
  assert.ok(wide.startsWith('\x1b[1mID\x1b[22m  '));
  assert.match(wide, /\nk1 {2}a-key-with-a-long-name {2}viewer/);
  const narrow = await inTerminal(node.home, 51, ['keys', 'list', '--no-color']);
  assert.match(narrow, /^ID {2}NAME .*\nk1 {2}a-key-wit… {2}viewer/);
  const folded = await inTerminal(node.home, 32, ['keys', 'list', '--no-color']);
  assert.match(folded, /^ID +k1\nNAME +a-key-with-a-long/);
});

test('a queued task prints once why it is waiting', options, async (t) => {
  let printed = '';
  const node = await startTestNode(({ url, method }, response) => {
    if (method === 'POST') return sendData(response, { id, state: 'queued' });
    if (url.pathname.endsWith('/why')) {
      sendData(response, {
        task_id: id,
        state: 'queued',
        summary: 'no node is \x1bfree',
        nodes: [],
      });
      return;
    }
    sendEvent(response, 'state', { state: 'queued', attempt: 0, node: null, reason: null });
    // End the task only after the explanation has been printed; an ended task is not explained.
    const timer = setInterval(() => {
      if (!printed.endsWith('\n')) return;
      clearInterval(timer);
      sendEvent(response, 'end', { id, state: 'completed', exit_code: 0, outputs: [] });
      response.end();
    }, 10);
  });
  t.after(() => node.close());
  const shown = await inTerminal(node.home, 80, ['run', '--', 'x'], (output) => {
    printed += output;
  });
  assert.equal(shown, 'muster: waiting: no node is \\x1bfree\n');
});

test('a progress line shows the percentage, amounts and remaining time, and fits the terminal', () => {
  const state = { label: 'sending', done: 25, total: 100, elapsedMs: 2000, unit: String };
  assert.equal(
    progressLine(state, 80),
    'sending [######                  ] 25 % 25 of 100, 6s left',
  );
  assert.equal(progressLine(state, 20), 'sending [######    …');
  assert.match(progressLine({ ...state, done: 0, total: 0 }, 80), /100 %/);
});
