/** Generator of the CLI reference. */
import type { Command } from 'commander';
import { listedCommands, MusterCommand } from '../../src/cli/command.ts';
import { buildProgram } from '../../src/cli/program.ts';
import { generatedFrom } from './generated-from.ts';

const helpWidth = 100;

/** Generates docs/reference/commands.md from the `--help` text of every listed command. */
export async function commandsPage(): Promise<string> {
  const program = await buildProgram(() => async () => {});
  return [
    generatedFrom('src/cli/program.ts'),
    '',
    '# Commands',
    '',
    'This page contains the output of `muster COMMAND --help` for every command.',
    ...sections(program, 'muster'),
    '',
  ].join('\n');
}

/** Generates src/cli/help.txt. Building the list of commands takes longer than running most of them. */
export async function topLevelHelp(): Promise<string> {
  return `${help(await buildProgram(() => async () => {}))}\n`;
}

function sections(command: Command, name: string): readonly string[] {
  const section = ['', `## ${name}`, '', '```text', help(command), '```'];
  const subsections = listedCommands(command).flatMap((child) =>
    sections(child, `${name} ${child.name()}`),
  );
  return [...section, ...subsections];
}

/** Renders help at a fixed width and without colour, so that it does not depend on the terminal. */
function help(command: Command): string {
  if (command instanceof MusterCommand) command.commonFlags = null;
  let text = '';
  command.configureOutput({
    writeOut: (part) => (text += part),
    getOutHelpWidth: () => helpWidth,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return text.trimEnd();
}
