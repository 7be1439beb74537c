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

/**
 * The errors for a program that the kernel cannot execute: those of dash and bash, that of runc, and those of
 * a shell to which `execvp` has passed the binary as a script. The group is the program.
 */
const formatErrors = [
  /^(?:\S*\/)?(?:ba|da|z)?sh: (?:(?:line )?\d+: )?(?:exec: )?(\S+): (?:cannot execute binary file: )?Exec format error\n$/,
  /^exec (\S+): exec format error\n$/,
  /^(\S+): \1: cannot execute binary file\n$/,
  /^(\S+): (?:line )?1: \W*ELF/,
  // An installed program is not a script with a syntax error.
  /^(\/(?:usr|opt|s?bin)\/\S+): (?:line )?1: [Ss]yntax error/,
];
/** A user's script can end like this too, even after it has run some commands. */
const syntaxError = /^(\S+): (?:line )?1: [Ss]yntax error/;

/**
 * Returns the command's first program if that is built for another architecture, so that nothing has run.
 * @param isForeignFile Reads the header of a file in the working directory.
 */
export async function foreignProgramOf(
  { spec }: Checked,
  exitCode: number | null,
  stderr: string,
  isForeignFile: (path: string) => Promise<boolean>,
): Promise<string | undefined> {
  if (exitCode === 0 || exitCode === null) return undefined;
  const isScript = scriptOf(spec.command) !== undefined;
  const program = isScript ? firstProgramOf(spec) : spec.command[0];
  if (program === undefined) return undefined;
  const matches = (pattern: RegExp) =>
    basename(pattern.exec(stderr)?.[1] ?? '') === basename(program);
  const isForeign =
    formatErrors.some(matches) || (matches(syntaxError) && (await isForeignFile(program)));
  return isForeign ? program : undefined;
}

function basename(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}
