/** Checks the commands that Muster's messages suggest against the command tree. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Command } from 'commander';
import { expandAlias, isSlurmCommand } from './aliases.ts';
import { findCommand } from './command.ts';
import { buildProgram } from './program.ts';

const program = await buildProgram(() => async () => {});

/** Returns the commands in the strings of a source file. An interpolated value becomes `VALUE`. */
function suggestionsIn(source: string): readonly string[] {
  const text = source
    .replace(/^\s*(\/\/|\/?\*).*$/gm, '')
    // These prefixes of signed data are not commands.
    .replace(/muster (beacon|controller set|job token|renewal statement)\b/g, '')
    .replaceAll('${commandName()}', 'muster')
    .replace(/\$\{[^{}]*\}/g, 'VALUE');
  const command =
    /(?<=[`'(]|(?:[:;,&]|\b(?:run|use|see|with|sudo|or|then|try)) )muster ([a-z][^`'"\\;,()|&<>#$\n]*)/g;
  return Array.from(text.matchAll(command), ([, line = '']) =>
    line.replace(/[.:?]( .*)?$/, '').trim(),
  );
}

/** A sentence can continue after a command, so this checks its names and flags but not its arguments. */
function problemOf(line: string): string | undefined {
  let command: Command = program;
  const words = [...expandAlias(line.split(/ +/))];
  if (isSlurmCommand(words)) return undefined;
  while (command.commands.length > 0) {
    const [word = ''] = words;
    if (/^[A-Z]/.test(word)) return undefined;
    const named = findCommand(command, word);
    if (named) words.shift();
    else if (word !== '' && !word.startsWith('-') && !isProse(word))
      return `unknown command ${word}`;
    const next = named ?? findCommand(command, 'list') ?? findCommand(command, 'show');
    if (next === undefined) break;
    command = next;
  }
  // Its flags are Docker's, and are not in the command tree.
  if (command.name() === 'docker') return undefined;
  for (let word = words.shift(); word && word !== '--' && !isProse(word); word = words.shift()) {
    const [flag] = /^(--[a-z][a-z-]*(?==|$)|-[a-zA-Z])/.exec(word) ?? [];
    if (flag === undefined || flag === '--help') continue;
    const option = command.options.find(({ short, long }) => flag === short || flag === long);
    if (option === undefined) return `unknown flag ${flag}`;
    if (!option.required || word !== flag) continue;
    const value = words.shift() ?? '';
    if (/^[a-z]+$/.test(value) && option.argChoices?.includes(value) === false)
      return `invalid ${flag}`;
  }
  return undefined;
}

function isProse(word: string): boolean {
  return /^(and|or|on|to|for|in|with|there|again)$/.test(word);
}

test('the check finds unknown commands, flags and values', () => {
  const source = "['see: muster nodes lst', `run muster ps ${id} --nope`, 'muster ps --state odd']";
  assert.deepEqual(suggestionsIn(source).map(problemOf), [
    'unknown command lst',
    'unknown flag --nope',
    'invalid --state',
  ]);
});

test('every suggested command exists, with its flags', () => {
  const root = join(import.meta.dirname, '..');
  const suggestions = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => /(?<!\.test)\.ts$/.test(path))
    .flatMap((path) => {
      const source = readFileSync(join(root, path), 'utf8');
      return /muster |commandName/.test(source)
        ? suggestionsIn(source).map((line) => ({ path, line }))
        : [];
    });
  assert.ok(suggestions.length > 500);
  const problems = suggestions.flatMap(({ path, line }) => {
    const problem = problemOf(line);
    return problem === undefined ? [] : `${path}: muster ${line}: ${problem}`;
  });
  assert.equal(problems.join('\n'), '');
});
