/** Recognises the errors of a command that was never executed, in the attempt's stderr. */

import type { Directory } from '../../../lib/linux/directory.ts';
import type { Exited } from '../../runtimes/runtime.ts';

/** Maximum length of a shell or bwrap error message that is included in a reason. */
const errorBytesMax = 500;
/** The script name and line number that the shell prepends to its errors. */
const scriptPosition = /^\S*([/-]start|runner\.sh): (exec: )?(line )?\d+: (exec: )?/;

/** The start of what this run of the attempt has written to stderr. */
export async function readError({ files, record }: Exited): Promise<string> {
  return (await readHead(files, 'stderr', record.stderrOffsetBytes)).trim();
}

/** The error of a start script that has failed before it could execute the command. */
export async function scriptError(exited: Exited): Promise<string> {
  return (await readError(exited)).replace(scriptPosition, '');
}

/** Returns the error with which the shell or a wrapper failed to execute the command, if there is one. */
export async function execError(exited: Exited): Promise<string | undefined> {
  const { status, record } = exited;
  if (status < 126 || status > 127) return undefined;
  const text = await readError(exited);
  // Recognise the shell's own error message. If a program exists but is not executable, bash skips
  // the EXIT trap that would have set `report.failed`.
  if (scriptPosition.test(text)) return text.replace(scriptPosition, '');
  const wrappers = [record.wrapper, ...(record.isConfined ? ['landlock'] : [])];
  const isWrapperError = wrappers.some((it) => text.startsWith(`${it}: `)) && !text.includes('\n');
  return isWrapperError ? text : undefined;
}

/** Reads the first bytes after an offset in a regular file. Returns '' if there is no such file. */
async function readHead(files: Directory, path: string, offsetBytes = 0): Promise<string> {
  return String((await files.read(path, errorBytesMax, offsetBytes))?.bytes ?? '');
}
