/** Command definitions for remote commands and terminals. */
import { leaf, type MusterCommand, type Run } from '../../../cli/command.ts';

/** Defines `exec` and `shell`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./actions.ts');

  const exec = leaf(
    program,
    'exec <name> [command...]',
    'run a command or a shell in a running task or service',
    [
      ['muster exec 01hf3k', 'a shell with the task’s user, limits and files'],
      ['muster exec db -- pg_dump -Fc > db.dump', 'files and pipes are binary-safe'],
      ['muster exec 01hf3k --console', 'the serial console of a microVM'],
    ],
  );
  withStreamOptions(exec)
    .alias('attach')
    .option('--console', 'connect to the serial console of the task’s microVM')
    .action(run(async () => (await actions()).exec));

  const shell = leaf(
    program,
    'shell <node> [command...]',
    'open a shell on a node, if its owner has enabled this',
    [
      ['muster shell nas', 'runs as the daemon’s user; requires worker.shell = "on"'],
      ['muster shell nas -- systemctl status', 'run one command'],
    ],
  );
  withStreamOptions(shell).action(run(async () => (await actions()).openShell));
}

function withStreamOptions(command: MusterCommand): MusterCommand {
  return command
    .option('-t, --tty', 'allocate a terminal (default: if no standard stream is redirected)')
    .option('-T, --no-tty', 'use pipes even at a terminal')
    .option('-i, --stdin', 'send stdin to the command (default)')
    .option('-n, --no-stdin', 'do not read stdin')
    .passThroughOptions();
}
