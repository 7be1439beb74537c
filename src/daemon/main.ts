/** The daemon's entry point. */
import { writeSync } from 'node:fs';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { errorMeanings, MusterError, toErrorData, toMusterError } from '../lib/errors.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import {
  forceExitAfterShutdown,
  logUncaughtErrors,
  returnIdleMemory,
  stopOnSignals,
} from '../lib/system/current-process.ts';
import { openLog } from '../observability/logs/pino-log.ts';
import { textOf } from '../platform/config/model/config.ts';
import { ownHome, readArguments, readConfig } from './config.ts';
import type { DaemonReport } from './model/start-report.ts';
import { startNode } from './start.ts';

/**
 * Runs a node until a signal or a request on its local socket stops it. Resolves with the exit
 * code.
 *
 * Accepts the flags of `settings`, and --config FILE, --moved, --new-identity, --accept-loss and
 * --join. The join target is passed in MUSTER_JOIN, because all users of the machine can see
 * arguments.
 */
export async function main(
  argv: readonly string[],
  report: (report: DaemonReport) => void,
): Promise<number> {
  const args = readArguments(argv);
  const home = ownHome();
  // Validate the socket path first, so that nothing is written to an unusable directory.
  nodeSocketPath(home);
  const config = await readConfig(home, args);
  const { log, path: logPath } = openLog(home, textOf(config, 'log.level'));
  logUncaughtErrors(log);
  const node = await startNode({
    ...args,
    home,
    config,
    log,
    logPath,
    report,
    join: joinTarget(args.isJoining),
  });
  stopOnSignals(() => void node.stop());
  const keepMemory = returnIdleMemory(createSystemClock());
  await node.stopped.finally(keepMemory);
  forceExitAfterShutdown(log);
  return 0;
}

/**
 * Without --join, MUSTER_JOIN applies only to the first start, because a container has the same
 * environment on every start.
 */
function joinTarget(isJoining: boolean): string | null {
  const target = process.env['MUSTER_JOIN']?.trim() ?? '';
  if (target !== '') return target;
  if (!isJoining) return null;
  throw new MusterError('INVALID_ARGUMENT', 'no join code or controller address was given', {
    suggestion:
      'run muster join with an address or a join code; `muster nodes invite` creates a code',
  });
}

/** Runs the daemon as a separate process. Reports go to the file descriptor in MUSTER_READY_FD. */
export async function runAsProcess(argv: readonly string[]): Promise<void> {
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
    process.exitCode = await main(argv, report);
  } catch (error) {
    const errorData = toErrorData(toMusterError(error));
    report({ error: errorData });
    process.stderr.write(
      `${JSON.stringify({ level: 'error', msg: errorData.message, ...errorData })}\n`,
    );
    process.exitCode = errorMeanings[errorData.code].exitCode;
  }
}
