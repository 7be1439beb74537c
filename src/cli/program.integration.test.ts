/** Checks naming conventions and lazy loading across the whole command tree. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command } from 'commander';
import { findCommand, listedCommands } from './command.ts';
import { buildProgram, files } from './program.ts';

const run = () => async () => {};

async function allCommands(): Promise<readonly Command[]> {
  const commands = [await buildProgram(run)];
  for (const command of commands) commands.push(...command.commands);
  return commands;
}

/** The commands that help lists, at every level. */
async function allListedCommands(): Promise<readonly Command[]> {
  const commands = [await buildProgram(run)];
  for (const command of commands) commands.push(...listedCommands(command));
  return commands;
}

function pathOf(command: Command): string {
  return command.parent ? `${pathOf(command.parent)} ${command.name()}` : command.name();
}

test('every listed command shows examples of itself', async () => {
  const leaves = (await allListedCommands()).filter(({ commands }) => commands.length === 0);
  assert.ok(leaves.length > 25);
  for (const command of leaves) {
    let help = '';
    command.configureOutput({ writeOut: (text) => (help += text) });
    command.outputHelp();
    const [, examples = ''] = help.split('\nExamples:\n');
    assert.match(examples, new RegExp(`muster( \\S+)* ${command.name()}`), command.name());
  }
});

test('no command shadows a global flag or declares a flag twice', async () => {
  for (const command of await allCommands()) {
    const names = command.options.flatMap(({ short, long }) => [short, long]).filter(Boolean);
    assert.equal(new Set(names).size, names.length, command.name());
  }
});

test('a known command loads only its own module; anything else loads all modules', async () => {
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

test('every command group uses the verbs create, list, show and remove', async () => {
  const synonyms = {
    create: ['add', 'new', 'make', 'alloc'],
    list: ['ls', 'ps'],
    show: ['get', 'info', 'inspect', 'describe', 'stat'],
    remove: ['rm', 'delete', 'destroy', 'revoke', 'free'],
  };
  const exceptions = [];
  for (const command of await allListedCommands()) {
    const [verb] =
      Object.entries(synonyms).find(([, words]) => words.includes(command.name())) ?? [];
    if (verb === undefined) continue;
    assert.ok(command.aliases().includes(verb), `${pathOf(command)} should be named ${verb}`);
    exceptions.push(pathOf(command));
  }
  // These accept the standard verbs as aliases. `mem` mirrors the memory client libraries, and
  // `controllers add` creates nothing: it changes the role of existing nodes. `pools add` also updates.
  assert.deepEqual(exceptions, [
    'muster mem alloc',
    'muster mem stat',
    'muster mem free',
    'muster pools add',
    'muster controllers add',
  ]);
});

test('alternative spellings work but do not appear in help', async () => {
  const program = await buildProgram(run);
  const listed = (await allListedCommands()).map(pathOf);
  const spellings = [
    'tasks delete',
    'sessions revoke',
    'alerts rule',
    'alerts silence',
    'alerts unsilence',
    'members',
    'metrics',
    'prune',
    'share',
    'unshare',
  ];
  for (const spelling of spellings) {
    let command: Command | undefined = program;
    for (const word of spelling.split(' ')) command &&= findCommand(command, word);
    assert.ok(command, spelling);
    assert.ok(!listed.includes(`muster ${spelling}`), spelling);
    assert.doesNotMatch(command.helpInformation().split('\n')[0] ?? '', /\|/, spelling);
  }
});

test('no two listed commands differ only by a plural s', async () => {
  const paths = (await allListedCommands()).map(pathOf);
  const pairs = paths.filter((path) => paths.includes(`${path}s`));
  assert.deepEqual(pairs, ['muster nodes invite']);
  assert.equal(findCommand(await buildProgram(run), 'service'), undefined);
});

test('-f means --file on deploy, --follow on commands that stream, and nothing else', async () => {
  for (const command of await allCommands()) {
    const path = pathOf(command);
    const follows = command.options.some(({ long }) => long === '--follow')
      ? '--follow'
      : undefined;
    const actual = command.options.find(({ short }) => short === '-f')?.long;
    assert.equal(actual, path === 'muster deploy' ? '--file' : follows, path);
  }
});

test('groups is an alias of arrays', async () => {
  const { commands } = await buildProgram(run, ['groups', 'list']);
  assert.equal(commands.find((command) => command.aliases().includes('groups'))?.name(), 'arrays');
});
