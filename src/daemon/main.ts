import { writeSync } from 'node:fs';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { errorMeanings, MusterError, toErrorData, toMusterError } from '../lib/errors.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import {
  endSoon,
  returnIdleMemory,
  stopOnSignals,
  survive,
} from '../lib/system/current-process.ts';
import { openLog } from '../observability/logs/pino-log.ts';
import { textOf } from '../platform/config/model/config.ts';
import { ownHome, readArguments, readConfig } from './config.ts';
import type { DaemonReport } from './model/start-report.ts';
import { startNode } from './start.ts';

/**
 * Runs a node until it is stopped by a signal or over its socket; resolves with the exit code.
 * Flags: those of `settings`, and --config FILE, --moved, --new-identity, --accept-loss, --join. Whom to join
 * stands in MUSTER_JOIN, since arguments are shown to every user of the machine.
 */
export async function main(
  argv: readonly string[],
  report: (report: DaemonReport) => void,
): Promise<number> {
  const given = readArguments(argv);
  const home = ownHome();
  // Asked first, so that a folder that cannot be the home of a node has nothing in it then.
  nodeSocketPath(home);
  const config = await readConfig(home, given);
  const { log, path: logPath } = openLog(home, textOf(config, 'log.level'));
  survive(log);
  const node = await startNode({
    ...given,
    home,
    config,
    log,
    logPath,
    report,
    join: joinTarget(given.isJoining),
  });
  stopOnSignals(() => void node.stop());
  const keepMemory = returnIdleMemory(createSystemClock());
  await node.stopped.finally(keepMemory);
  endSoon(log);
  return 0;
}

/** Without --join it counts at the first start alone: a container has the same variables at every start. */
function joinTarget(isJoining: boolean): string | null {
  const target = process.env['MUSTER_JOIN']?.trim() ?? '';
  if (target !== '') return target;
  if (!isJoining) return null;
  throw new MusterError('INVALID_ARGUMENT', 'whom to join was not said', {
    suggestion:
      'give a join code (`muster nodes invite` there shows one) or an address: muster join HOST',
  });
}

/** As a process of its own: reports go to the descriptor that MUSTER_READY_FD names. */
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
      // Whoever started us has gone; the node runs all the same.
    }
  };
  try {
    process.exitCode = await main(argv, report);
  } catch (error) {
    const shown = toErrorData(toMusterError(error));
    report({ error: shown });
    process.stderr.write(`${JSON.stringify({ level: 'error', msg: shown.message, ...shown })}\n`);
    process.exitCode = errorMeanings[shown.code].exitCode;
  }
}
