/** Diagnoses why a task's command could not be executed. */

import { posix } from 'node:path';
import { hiddenOnPath, optRemedy } from '../../domain/runtimes/opt-directories.ts';
import { isWindows } from '../../lib/operating-system.ts';
import type { FailedStart } from './ports/work-files.ts';

/** The maximum length of a shebang line that the kernel reads. */
export const headBytes = 256;
const namesMax = 100;

/** A shell's exit codes for "not executable" and "command not found". */
const notExecutable = 126;
export const notFound = 127;
/** A shell's exit code when it interprets a binary for another architecture as a script. */
const syntaxError = 2;

/** Architectures by the `e_machine` field of the ELF header. */
const elfMachines = new Map([
  [3, 'ia32'],
  [40, 'arm'],
  [62, 'x64'],
  [183, 'arm64'],
  [243, 'riscv64'],
]);
const unknownMachine = 'unknown';

/** Reads up to `headBytes` of a file in the working directory. Undefined if there is no such file. */
type HeadReader = (path: string) => Promise<Buffer | undefined>;

/** Whether the exit code is one that `explainStartFailure` may be able to explain. */
export function isStartFailure(exitCode: number | null): exitCode is number {
  return exitCode === notFound || exitCode === notExecutable || exitCode === syntaxError;
}

/** Returns the cause and a suggested fix for the submitter, or undefined if no cause is found. */
export async function explainStartFailure(
  { command, files, exitCode, neverRan }: FailedStart,
  readHead: HeadReader,
): Promise<string | undefined> {
  const [program = ''] = command;
  const head = await readHead(posix.normalize(program));
  const machine = head && machineOf(head);
  if (machine === unknownMachine)
    return `${program} is built for another architecture than this node's`;
  if (machine !== undefined && machine !== process.arch)
    return `${program} is built for ${machine}, but this node is ${process.arch}; use --arch ${machine}`;
  if (exitCode === notFound) {
    const script = await findWindowsScript(readHead, [...command, ...files]);
    if (script !== undefined)
      return `${script} has Windows (CRLF) line endings; fix it with: sed -i 's/\\r$//' ${script}`;
  }
  if (!neverRan) return undefined;
  if (exitCode === notExecutable && head)
    return `${program} is not executable; run chmod +x ${program}, or use an interpreter: ${program.endsWith('.py') ? 'python3' : 'sh'} ${program}`;
  if (exitCode !== notFound) return undefined;
  if (machine !== undefined)
    return `${program} is built for a different C library (glibc or musl) than this node has`;
  const [, interpreter] = /^#!\s*(\S+)/.exec(head?.toString('latin1') ?? '') ?? [];
  if (interpreter !== undefined)
    return `${program} needs the interpreter ${interpreter}, which was not found`;
  const inOpt = hiddenOnPath(program, []);
  if (inOpt.length > 0)
    return `${program} is not installed, or is hidden from tasks; to show it, ${optRemedy(inOpt)}`;
  if (program.includes('/')) return `${program} does not exist; upload it with --input`;
  if (isWindows)
    return `command not found: ${program}; built-in commands, batch files and command lines need cmd /c`;
  if (/\s/.test(program))
    return `command not found: '${program}'; to run a command line, use a shell: sh -c '…'`;
  return `command not found: ${program}; tasks see no home directories, so bring it with --packages`;
}

/**
 * The first file whose shebang line ends in CRLF. The kernel then looks for an interpreter whose
 * name ends in a carriage return, and the error misleadingly names the script as missing.
 */
async function findWindowsScript(
  readHead: HeadReader,
  names: readonly string[],
): Promise<string | undefined> {
  for (const name of names.slice(0, namesMax)) {
    const head = await readHead(posix.normalize(name));
    if (head && /^#!.*\r\n/.test(head.toString('latin1'))) return posix.normalize(name);
  }
  return undefined;
}

/** The architecture of an ELF executable, or undefined if the file is not ELF. */
function machineOf(head: Buffer): string | undefined {
  if (head.length < 20 || head.toString('latin1', 0, 4) !== '\x7fELF') return undefined;
  return (
    elfMachines.get(head[5] === 2 ? head.readUInt16BE(18) : head.readUInt16LE(18)) ?? unknownMachine
  );
}
