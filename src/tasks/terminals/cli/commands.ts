/** Command definitions for remote terminals. */
import { leaf, type MusterCommand, type Run } from '../../../cli/command.ts';

/** Defines `attach` and `shell`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(program, 'attach <task> [command...]', 'open a shell inside a running task', [
    ['muster attach 01hf3k', 'same user, limits, files and sandbox as the task'],
    ['muster attach 01hf3k -- ps aux', 'run one command in a terminal'],
    ['muster attach 01hf3k --console', 'the serial console of a microVM'],
  ])
    .option('--console', 'connect to the serial console of the task’s microVM')
    .passThroughOptions()
    .action(run(async () => (await actions()).attach));

  leaf(
    program,
    'shell <node> [command...]',
    'open a shell on a node, if its owner has enabled this',
    [
      ['muster shell nas', 'runs as the daemon’s user; requires worker.shell = "on"'],
      ['muster shell nas -- systemctl status', 'run one command in a terminal'],
    ],
  )
    .passThroughOptions()
    .action(run(async () => (await actions()).openShell));
}
