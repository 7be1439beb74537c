import { posix } from 'node:path';
import type { FailedStart } from '../ports/attempt-directories.ts';
import { openUntrusted } from './open-untrusted.ts';

/** Longest first line that a kernel reads. */
const headBytes = 256;
const namesMax = 100;

/** What a shell says of a program that may not be executed, and of one that is not there. */
const notExecutable = 126;
const notFound = 127;
/** What a shell makes of a program for other processors, which it takes for a script. */
const syntaxError = 2;

/** By the number in the head of an ELF file (e_machine). */
const elfMachines = new Map([
  [3, 'ia32'],
  [40, 'arm'],
  [62, 'x64'],
  [183, 'arm64'],
  [243, 'riscv64'],
]);

/** Why, and what helps, in words for who has sent it; undefined when nothing is found. */
export async function whyNotStarted(
  root: string,
  { command, files, exitCode, neverRan }: FailedStart,
): Promise<string | undefined> {
  if (exitCode !== notFound && exitCode !== notExecutable && exitCode !== syntaxError) return;
  const [program = ''] = command;
  const head = await headOf(root, program);
  const machine = head && machineOf(head);
  if (machine !== undefined && machine !== process.arch)
    return `${program} is made for ${machine}, and this machine is ${process.arch}: --arch ${machine}`;
  if (exitCode === notFound) {
    const script = await findWindowsScript(root, [...command, ...files]);
    if (script !== undefined)
      return `${script} has the line ends of Windows, so that its interpreter is not found: sed -i 's/\\r$//' ${script}`;
  }
  if (!neverRan) return undefined;
  if (exitCode === notExecutable && head)
    return `${program} may not be executed: chmod +x ${program}, or name what runs it, e.g. sh ${program}`;
  if (exitCode !== notFound) return undefined;
  if (machine !== undefined)
    return `${program} is made for another C library (glibc or musl) than this machine has`;
  const [, interpreter] = /^#!\s*(\S+)/.exec(head?.toString('latin1') ?? '') ?? [];
  if (interpreter !== undefined)
    return `${program} is to be run by ${interpreter}, which is not there`;
  if (program.includes('/')) return `there is no ${program}; --input sends files along`;
  if (/\s/.test(program))
    return `no program is called '${program}'; a shell takes a line apart: sh -c '…'`;
  return `there is no program ${program}, or only in somebody's home`;
}

/**
 * The first of these files whose first line names an interpreter and ends as on Windows. The kernel then
 * looks for an interpreter with a carriage return in its name, and says that the script itself is not there.
 */
async function findWindowsScript(
  root: string,
  names: readonly string[],
): Promise<string | undefined> {
  for (const name of names.slice(0, namesMax)) {
    const head = await headOf(root, name);
    if (head && /^#!.*\r\n/.test(head.toString('latin1'))) return posix.normalize(name);
  }
  return undefined;
}

/** The first bytes of a file in the work folder. */
async function headOf(root: string, name: string): Promise<Buffer | undefined> {
  const path = posix.normalize(name);
  if (/^(\/|\.\.(\/|$))|\0/.test(path)) return undefined;
  await using file = await openUntrusted(posix.join(root, path));
  if (!file) return undefined;
  const { buffer, bytesRead } = await file.read(Buffer.alloc(headBytes));
  return buffer.subarray(0, bytesRead);
}

/** The processors that a program is made for; undefined when it is no program. */
function machineOf(head: Buffer): string | undefined {
  if (head.length < 20 || head.toString('latin1', 0, 4) !== '\x7fELF') return undefined;
  return elfMachines.get(head[5] === 2 ? head.readUInt16BE(18) : head.readUInt16LE(18));
}
