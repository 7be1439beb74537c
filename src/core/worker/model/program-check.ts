/**
 * Lets the shell of a simple command line check for the line's first program, before anything has run. Only
 * that proves that the command never started: any program can exit with 127, after it has had effects.
 */
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { scriptOf } from '../../../lib/command-text.ts';

/** A shell's exit status for "command not found". */
const notFound = 127;

const quoted = /\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*"/g;
/** With these operators, a line continues without its first program, and may succeed. */
const continuation = /[;|\n]|(?<![&<>])&(?!&)/;
/** A literal word after plain assignments. `PATH` changes the search, and `(` defines a function. */
const firstWord =
  /^ *(?:(?!PATH=)[A-Za-z_]\w*=[\w./,:+-]* +)*([A-Za-z_./][\w./+-]*)(?: +(?![ (])|$)/;

type Checked = Pick<Assignment, 'taskId' | 'spec'>;

/** Returns the program without which the task's command line can do nothing, if there is one. */
function firstProgramOf({ command, image, lifetime }: Assignment['spec']): string | undefined {
  // An image has the same programs on every node, and a service is restarted anyway.
  const script = image === undefined && lifetime !== 'service' ? scriptOf(command) : undefined;
  if (script === undefined || continuation.test(script.replace(quoted, '_'))) return undefined;
  return firstWord.exec(script)?.[1];
}

/** The whole output of a failed check. The id sets it apart from the output of any other program. */
function messageOf(taskId: string, program: string): string {
  return `${program}: not found (task ${taskId})`;
}

/** Returns the task's command, with the check in front of its script if it is a simple line. */
export function withProgramCheck({ taskId, spec }: Checked): readonly string[] {
  const program = firstProgramOf(spec);
  if (program === undefined) return spec.command;
  const exists = program.includes('/') ? `[ -e ${program} ]` : `command -v ${program} >/dev/null`;
  const check = `${exists} || { echo '${messageOf(taskId, program)}' >&2; exit ${notFound}; }`;
  return spec.command.with(2, `${check}; ${spec.command[2]}`);
}

/** Returns the program that the check did not find, or undefined if the command has started. */
export function missingProgramOf(
  { taskId, spec }: Checked,
  exitCode: number | null,
  stderr: string,
): string | undefined {
  const program = exitCode === notFound ? firstProgramOf(spec) : undefined;
  return program !== undefined && stderr === `${messageOf(taskId, program)}\n`
    ? program
    : undefined;
}
