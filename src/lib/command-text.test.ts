/** Tests for quoting, splitting and displaying command lines. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { parseScript, scriptArguments } from '../core/tasks/arrays/model/placeholders.ts';
import { commandText, shellWords, splitWords } from './command-text.ts';

test('a command is shown as it was typed', () => {
  const lines = ['echo {} {.}.png', "grep '{}' {/} | wc -l", 'echo $((4-{}))', 'ls | wc -l'];
  const shown = lines.map((line) =>
    commandText([
      'sh',
      '-c',
      ...scriptArguments(parseScript(line), { values: ['a/b.c'], index: 1 }),
    ]),
  );
  assert.deepEqual(shown, [
    'echo a/b.c a/b.png',
    "grep 'a/b.c' b.c | wc -l",
    'echo $((4-a/b.c))',
    'ls | wc -l',
  ]);
  assert.equal(commandText(['sh', '-c', 'echo "${1}".png', 'sh', 'a b.jpg']), 'echo a b.jpg.png');
  assert.equal(commandText(['/bin/bash', '-c', 'a; b']), 'a; b');
  assert.equal(commandText(['sh', '-c', 'echo $1', 'x', 'y']), "sh -c 'echo $1' x y");
  assert.equal(commandText(['ls | wc']), "'ls | wc'");
});

test('a command line is split with shell quoting rules', () => {
  assert.deepEqual(splitWords(`a 'b c' "d \\"e" f\\ g '' x"y"`), [
    'a',
    'b c',
    'd "e',
    'f g',
    '',
    'xy',
  ]);
  assert.equal(splitWords('echo "open'), null);
  assert.deepEqual(splitWords(`a  "b \\" \\n" 'c "d'e\\ f ""`), ['a', 'b " \\n', 'c "de f', '']);
});

test('words round-trip through shellWords and splitWords', async () => {
  await fc.assert(
    fc.property(fc.array(fc.string({ unit: 'binary' })), (words) => {
      assert.deepEqual(splitWords(shellWords(words)), words);
    }),
  );
});
