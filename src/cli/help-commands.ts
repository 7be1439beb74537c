import { Argument } from 'commander';
import { leaf, type MusterCommand, type Run } from './command.ts';

/** What helps at the prompt, and assistants: `completion`, `mcp` and `version`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./completion.ts');

  leaf(program, 'completion', 'print a script that completes commands with the Tab key', [
    ['source <(muster completion bash)', 'in ~/.bashrc'],
    ['source <(muster completion zsh)', 'in ~/.zshrc, after compinit'],
    ['muster completion fish > ~/.config/fish/completions/muster.fish', 'once'],
  ])
    .addArgument(new Argument('<shell>').choices(['bash', 'zsh', 'fish']))
    .action(run(async () => (await actions()).printCompletion));

  leaf(program, 'mcp', 'serve an AI assistant on stdin and stdout (Model Context Protocol)', [
    ['claude mcp add muster -- muster mcp', 'in an assistant; see docs/guides/mcp.md for others'],
    ['muster mcp --read-only', 'it sees everything and changes nothing'],
  ])
    .option('--read-only', 'offer only what changes nothing')
    .action(run(async () => (await import('../mcp/cli.ts')).serveMcp));

  leaf(program, 'version', 'show the version', [
    ['muster version', 'of Muster and of Bun, which runs it'],
    ['muster version --licenses', 'of everything that is in it'],
  ])
    .option('--licenses', 'print the licences of what Muster is built of')
    .guestAction(run(async () => (await actions()).printVersion));
}
