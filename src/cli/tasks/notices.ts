/** Hints and status messages printed while a task is followed, and task exit codes. */

import { constants } from 'node:os';
import type { StateEventView } from '../../core/tasks/api/logs.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { hasChangesOnNode } from '../../domain/tasks/results.ts';
import type { TaskState } from '../../domain/tasks/states.ts';
import { shellWords } from '../../lib/command-text.ts';
import type { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';
import type { Environment } from '../environment.ts';

/** Prints a status message to stderr, but only if it is a terminal. */
export function printStatus(cli: Cli, text: string): void {
  if (!cli.err.isTty || cli.quiet) return;
  // Ignore errors. If the terminal has closed, the command's next write reports that.
  cli.err.write(`${printable(text)}\n`).catch(() => {});
}

/** Prints the warnings about a submission, such as the `warn` rules that it violates. */
export async function printPolicyWarnings(
  cli: Cli,
  { policy_warnings: warnings = [] }: { readonly policy_warnings?: readonly string[] },
): Promise<void> {
  for (const warning of warnings) await cli.note(`muster: warning: ${printable(warning)}`);
}

/** Returns a callback that reports only the first of several consecutive disconnections. */
export function disconnectReporter(cli: Cli): (error: MusterError) => void {
  let lastAt = -Infinity;
  const quietMs = 10_000;
  return (error) => {
    const now = performance.now();
    if (now - lastAt > quietMs) printStatus(cli, `muster: ${error.message}; reconnecting …`);
    lastAt = now;
  };
}

/** Explains why a task ended. Returns undefined if its output and exit code are enough. */
export function endNotice(task: TaskView): string | undefined {
  const { id, state, reason, signal, exit_code } = task;
  if (state === 'completed' || (state === 'failed' && exit_code && !reason)) return undefined;
  const cause = reason ? printable(reason) : signal && `killed by ${signal}`;
  // Avoid repeating the state in a reason such as `cancelled by key:ci`.
  if (cause?.startsWith(state)) return `muster: task ${id}: ${cause}`;
  return `muster: task ${id}: ${state}${cause ? ` (${cause})` : ''}`;
}

/**
 * Names the files that a task wrote without declaring them. Returns undefined if there are none.
 * @param id What to fetch: the task, or its job array.
 */
export function undeclaredNotice(task: TaskView, id = task.id): string | undefined {
  // A download includes the changes on a trusted node.
  if (hasChangesOnNode(task) && !task.is_untrusted) return undefined;
  const { count = 0, examples = [] } = task.undeclared_files ?? {};
  const problem = task.changed_files?.problem;
  const cause = problem === undefined ? '' : `, because ${printable(problem)}`;
  if (problem !== undefined && count === 0 && task.is_untrusted !== true)
    return `muster: the files that the command wrote were not stored${cause}, and the node has no space to retain them`;
  if (examples.length === 0 && !hasChangesOnNode(task)) return undefined;
  const names = printable(examples.join(', ')) + (count > examples.length ? ' …' : '');
  const period = task.only_on_node?.files ? 'until you fetch them' : 'for up to a day';
  return `muster: files that are not in --output stay on the node ${period}${names && ` (${names})`}${cause}; download them with: ${commandName()} fetch ${id} --all`;
}

/** Explains why a running task is waiting again. Returns undefined for any other change of state. */
export function requeueNotice(
  previous: TaskState | undefined,
  { state, attempt, reason }: StateEventView,
): string | undefined {
  if (previous !== 'running' || (state !== 'pending' && state !== 'queued')) return undefined;
  return `muster: attempt ${attempt} ended${reason ? ` (${reason})` : ''}; the task will run again`;
}

/** Reports that a node has chosen the versions of the task's packages again. */
export function replacedPackagesNotice({ id, installed_packages: installed }: TaskView) {
  if (!installed?.is_replaced) return undefined;
  return `muster: a locked package no longer exists, so the versions were chosen again; see them with: ${commandName()} show ${id}`;
}

/** Explains the exit code 127 of a setup command. Returns undefined for any other result. */
export function setupHint(task: Pick<TaskView, 'reason_code'>): string | undefined {
  if (task.reason_code !== 'setup_failed') return undefined;
  return 'muster: hint: the setup command cannot use programs in home directories; add the program with --packages, or upload it with --input';
}

/** For a failed task: explains that the caller's active Python environment did not come along. */
export function environmentHint(
  { setup, packages, image, mounts }: NonNullable<TaskView['spec']>,
  env: Environment,
): string | undefined {
  // Many shells activate conda's base environment at every start.
  const active = env['VIRTUAL_ENV'] || (env['CONDA_DEFAULT_ENV'] !== 'base' && env['CONDA_PREFIX']);
  if (!active || (setup ?? packages ?? image ?? mounts) !== undefined) return undefined;
  return `muster: hint: the task did not run in your environment ${printable(active)}; bring its packages with --packages requirements.txt, or use it in a shared home with: ${commandName()} srun COMMAND`;
}

/** Suggests `sh -c` for a command such as `'ls | wc -l'`. Returns undefined for other commands. */
export function shellHint([program = '', ...more]: readonly string[]): string | undefined {
  if (more.length > 0 || !/[\s|&;<>]/.test(program.trim())) return undefined;
  return `muster: hint: this command needs a shell: ${commandName()} run -- sh -c ${shellWords([program])}`;
}

const timeoutExitCode = 8;

/** Returns 128 plus the signal number, as shells do. */
export function signalExitCode(signal: string): number {
  const numbers: Readonly<Record<string, number>> = constants.signals;
  return 128 + (numbers[signal] ?? 0);
}

/**
 * Returns the exit code of `muster run`: the command's own, 128 + n for signal n, 8 for a timeout,
 * or 1 if there is no exit status (the task was lost, cancelled before it ran, or its outputs were
 * not stored).
 */
export function taskExitCode(task: Pick<TaskView, 'state' | 'exit_code' | 'signal'>): number {
  if (task.state === 'completed') return 0;
  if (task.state === 'timeout') return timeoutExitCode;
  if (task.exit_code) return task.exit_code;
  return task.signal ? signalExitCode(task.signal) : 1;
}
