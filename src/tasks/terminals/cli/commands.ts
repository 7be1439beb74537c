import { leaf, type MusterCommand, type Run } from '../../../cli/command.ts';

/** Terminals elsewhere: `attach` and `shell`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  leaf(
    program,
    'attach <task> [command...]',
    'open a shell beside the processes of a running task',
    [
      ['muster attach 01hf3k', 'with its user, limits, files and sandbox'],
      ['muster attach 01hf3k -- ps aux', 'run one command there, on a terminal'],
    ],
  )
    .passThroughOptions()
    .action(run(async () => (await actions()).attach));

  leaf(program, 'shell <node> [command...]', 'open a shell on a node whose owner allows it', [
    ['muster shell nas', 'as the user that runs muster there; needs shell = "on" under [worker]'],
    ['muster shell nas -- systemctl status', 'run one command there, on a terminal'],
  ])
    .passThroughOptions()
    .action(run(async () => (await actions()).openShell));
}
