import type { Command } from 'commander';
import { listedCommands } from '../../src/cli/command.ts';
import { buildProgram } from '../../src/cli/program.ts';
import { generatedFrom } from './generated-from.ts';

const helpWidth = 100;

/** docs/reference/commands.md: what `--help` says of every command. */
export async function commandsPage(): Promise<string> {
  const program = await buildProgram(() => async () => {});
  return [
    generatedFrom('src/cli/program.ts'),
    '',
    '# Commands',
    '',
    'What `muster COMMAND --help` says.',
    ...sections(program, 'muster'),
    '',
  ].join('\n');
}

function sections(command: Command, name: string): readonly string[] {
  const own = ['', `## ${name}`, '', '```text', help(command), '```'];
  const below = listedCommands(command).flatMap((child) =>
    sections(child, `${name} ${child.name()}`),
  );
  return [...own, ...below];
}

/** The same on every terminal: neither its width nor its colours count. */
function help(command: Command): string {
  let text = '';
  command.configureOutput({
    writeOut: (part) => (text += part),
    getOutHelpWidth: () => helpWidth,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return text.trimEnd();
}
