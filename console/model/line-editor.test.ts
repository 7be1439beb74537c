/** Tests for the terminal's line editor. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { afterSubmit, type Line, linesOfPaste, newLine, pressKey } from './line-editor.ts';

function typed(line: Line, ...inputs: readonly string[]): Line {
  return inputs.reduce((now, input) => pressKey(now, input).line, line);
}

const empty = newLine(['nodes list', 'tasks list', 'nodes show nas']);

test('inserts text, moves the cursor and deletes text', () => {
  const line = typed(empty, 'taks', '\x1b[D', '\x1b[D', '\x7f', 'a', '\x05', ' list');
  assert.equal(line.text, 'taks list');
  assert.equal(typed(empty, 'one two', '\x17').text, 'one ');
  assert.equal(typed(empty, 'one two', '\x15').text, '');
  assert.equal(typed(empty, 'one two', '\x01', '\x0b').text, '');
  assert.equal(typed(empty, 'ab', '\x1b[H', '\x1b[3~').text, 'b');
});

test('a grapheme of several code units is edited as one character', () => {
  const line = typed(empty, 'a👍🏽é');
  assert.equal(typed(line, '\x7f').text, 'a👍🏽');
  assert.equal(typed(line, '\x7f', '\x7f').text, 'a');
  assert.equal(typed(line, '\x1b[D', '\x1b[D', '\x1b[3~').text, 'aé');
  assert.equal(typed(line, '\x01', '\x06', '\x06', 'b').text, 'a👍🏽bé');
});

test('browsing the history preserves the draft', () => {
  assert.equal(typed(empty, '\x1b[A').text, 'nodes show nas');
  assert.equal(typed(empty, '\x1b[A', '\x1b[A', '\x1b[A', '\x1b[A').text, 'nodes list');
  assert.equal(typed(empty, 'dra', '\x1b[A', '\x1b[B').text, 'dra');
});

test('repeated Ctrl-R finds earlier matches', () => {
  assert.equal(typed(empty, '\x12', 'n', 'o').text, 'nodes show nas');
  assert.equal(typed(empty, '\x12', 'nodes', '\x12').text, 'nodes list');
  assert.equal(pressKey(typed(empty, '\x12', 'tasks'), '\r').kind, 'submit');
  assert.equal(typed(empty, '\x12', 'nodes', '\x07').text, '');
});

test('control keys map to actions', () => {
  assert.deepEqual(
    ['\r', '\t', '\x03', '\x0c', '\x04'].map((key) => pressKey(empty, key).kind),
    ['submit', 'complete', 'cancel', 'clear', 'end'],
  );
});

test('ignores the replies of the terminal to queries', () => {
  for (const reply of ['\x1b[?1;2c', '\x1b[24;80R', '\x1b]11;rgb:0/0/0\x07', '\x1bP1$r0m\x1b\\']) {
    assert.equal(typed(empty, reply).text, '', JSON.stringify(reply));
  }
});

test('pasted text is cut to one line, stripped of invisible characters and not run', () => {
  const outcome = pressKey(empty, '\x1b[200~echo \u202eevil\x07\nrm -rf /\n\x1b[201~');
  assert.equal(outcome.kind, 'edit');
  assert.equal(outcome.line.text, 'echo evil');
});

test('the history is bounded and skips repeated and blank lines', () => {
  const line = afterSubmit(afterSubmit(newLine([]), 'x'), 'x');
  assert.deepEqual(afterSubmit(line, '  ').history, ['x']);
  const long = newLine(Array.from({ length: 600 }, (_, index) => String(index)));
  assert.equal(afterSubmit(long, 'y').history.length, 500);
});

test('a paste has one command for each line that no backslash continues', () => {
  assert.deepEqual(linesOfPaste('\x1b[200~ps \\\r  -a\rstatus\r\x1b[201~'), [
    'ps   -a',
    'status\r',
  ]);
});
