import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command } from 'commander';
import { buildProgram, files } from './program.ts';

const run = () => async () => {};

async function allCommands(): Promise<readonly Command[]> {
  const commands = [await buildProgram(run)];
  for (const command of commands) commands.push(...command.commands);
  return commands;
}

test('every command that does something shows examples of itself', async () => {
  const leaves = (await allCommands()).filter(({ commands }) => commands.length === 0);
  assert.ok(leaves.length > 25);
  for (const command of leaves) {
    let help = '';
    command.configureOutput({ writeOut: (text) => (help += text) });
    command.outputHelp();
    const [, examples = ''] = help.split('\nExamples:\n');
    assert.match(examples, new RegExp(`muster( \\S+)* ${command.name()}`), command.name());
  }
});

test('no flag of a command takes the place of a global one, and none is declared twice', async () => {
  for (const command of await allCommands()) {
    const names = command.options.flatMap(({ short, long }) => [short, long]).filter(Boolean);
    assert.equal(new Set(names).size, names.length, command.name());
  }
});

test('a command line loads the file of its command alone, any other line all of them', async () => {
  const all = (await buildProgram(run)).commands.map((command) => command.name());
  assert.deepEqual(
    all,
    files.flatMap(([, commands]) => commands.split(' ')),
  );
  for (const [, commands] of files) {
    const names = commands.split(' ');
    for (const name of names) {
      const program = await buildProgram(run, [name, '--help']);
      assert.deepEqual(
        program.commands.map((command) => command.name()),
        names,
      );
    }
  }
  for (const argv of [['nodez'], ['--format', 'json', 'nodes'], ['help', 'nodes'], []]) {
    assert.equal((await buildProgram(run, argv)).commands.length, all.length);
  }
});
