/** The daemon's entry point. */

import { nodeSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import { holdWorkloadScope } from '../lib/linux/workload-scope.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import {
  logUncaughtErrors,
  returnIdleMemory,
  useStandardUmask,
} from '../lib/system/current-process.ts';
import { assertDataFormat } from '../lib/system/data-format.ts';
import { forceExitAfterShutdown, stopOnSignals } from '../lib/system/shutdown.ts';
import { openLog } from '../observability/logs/pino-log.ts';
import { isEphemeral, retiredSettingWarnings, textOf } from '../platform/config/model/config.ts';
import { type DaemonArguments, ownHome, readArguments } from '../platform/config/read-config.ts';
import { applySavedProxy } from '../platform/config/saved-proxy.ts';
import { type Host, openHost } from './host.ts';
import type { DaemonReport } from './model/start-report.ts';
import { notifyReady } from './notify-ready.ts';
import { startNode } from './start.ts';
import { endTrialOnSignals } from './trial.ts';
import { restartInPlace } from './upgrade/upgrader.ts';

/**
 * Runs a node until a signal or a request on its local socket stops it. Resolves with the exit
 * code.
 *
 * Accepts the flags of `settings`, and --config FILE, --moved, --new-identity, --accept-loss, --trial and
 * --join. The join target is passed in MUSTER_JOIN, because all users of the machine can see
 * arguments.
 */
export async function main(
  argv: readonly string[],
  report: (report: DaemonReport) => void,
): Promise<number> {
  useStandardUmask();
  const args = readArguments(argv);
  const home = ownHome();
  // Validate the socket path first, so that nothing is written to an unusable directory.
  nodeSocketPath(home);
  await assertDataFormat(home);
  await applySavedProxy(home, process.env);
  await using _ = await holdWorkloadScope();
  const host = await openHost(home, args);
  try {
    return await run(home, args, host, report);
  } finally {
    host.close();
  }
}

async function run(
  home: string,
  args: DaemonArguments,
  host: Host,
  report: (report: DaemonReport) => void,
): Promise<number> {
  const { config } = host;
  const { log, path: logPath } = openLog(home, textOf(config, 'log.level'));
  logUncaughtErrors(log);
  for (const warning of retiredSettingWarnings({ env: process.env, file: host.facts.configFile }))
    log.warn(warning, {});
  const notifySocket = process.env['NOTIFY_SOCKET'];
  // Other programs, such as Podman, would act on the variable too.
  delete process.env['NOTIFY_SOCKET'];
  const starting = startNode({
    ...args,
    home,
    config,
    host,
    log,
    logPath,
    report,
    join: joinTarget(args.isJoining),
  });
  if (args.isTrial) endTrialOnSignals(starting, createSystemClock());
  const node = await starting.catch(async (error: unknown) => {
    throw await (await import('./port-conflict.ts')).explainPortConflict(error, config);
  });
  if (isEphemeral(config)) {
    // The signal can arrive twice: from `muster join`, and from Slurm or a terminal.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
      process.on(signal, () => node.end(`the worker received ${signal}`));
  } else if (!args.isTrial) stopOnSignals(() => void node.stop());
  if (notifySocket && !notifyReady(notifySocket)) log.error('cannot report readiness to systemd');
  let exitCode = 0;
  void host.lost.then(() => {
    log.error('stopping, because the privileged process did not restart');
    exitCode = 1;
    return node.stop();
  });
  const keepMemory = returnIdleMemory(createSystemClock());
  await node.stopped.finally(keepMemory);
  if (node.isRestarting) {
    log.flush();
    await restartInPlace(host, args);
  }
  forceExitAfterShutdown(log);
  return exitCode;
}

/**
 * Returns the join code or address in MUSTER_JOIN, or null. Without --join, a node that is already
 * a member ignores the value, because a container has the same environment on every start.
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
