/** Runs the daemon as a process of its own: detached, or under systemd. */
import { writeSync } from 'node:fs';
import { errorMeanings, toErrorData, toMusterError } from '../lib/errors.ts';
import { openCLibrary } from '../lib/system/libc.ts';
import type { DaemonReport } from './model/start-report.ts';

/** Runs the daemon, and writes its startup reports to the file descriptor in MUSTER_READY_FD. */
export async function main(argv: readonly string[]): Promise<void> {
  const readyFd = Number(process.env['MUSTER_READY_FD'] ?? Number.NaN);
  delete process.env['MUSTER_READY_FD'];
  let isListening = Number.isInteger(readyFd);
  const report = (line: DaemonReport) => {
    if (!isListening) return;
    isListening = !('ready' in line);
    try {
      writeSync(readyFd, `${JSON.stringify(line)}\n`);
    } catch {
      // The parent process has exited. The node keeps running.
    }
  };
  try {
    if (process.getuid?.() === 0) {
      if (isListening) process.env['MUSTER_READY_FD'] = String(moveToStdin(readyFd));
      const { dropPrivileges } = await import('./drop-privileges.ts');
      await dropPrivileges(argv, ['__daemon', ...argv]);
    }
    process.exitCode = await (await import('./main.ts')).main(argv, report);
  } catch (error) {
    const errorData = toErrorData(toMusterError(error));
    report({ error: errorData });
    writeSync(2, `${JSON.stringify({ level: 'error', msg: errorData.message, ...errorData })}\n`);
    // A failed start can leave threads and timers, which would keep the process alive.
    process.exit(errorMeanings[errorData.code].exitCode);
  }
}

/**
 * Duplicates a descriptor onto stdin, which the daemon does not use, and returns 0.
 * `process.execve` closes all descriptors except the standard three.
 */
function moveToStdin(fd: number): number {
  const { dup2 } = openCLibrary({ dup2: { args: ['int', 'int'], returns: 'int' } });
  if (dup2(fd, 0) !== 0) throw new Error(`cannot duplicate file descriptor ${fd}`);
  return 0;
}
