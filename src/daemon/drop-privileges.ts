/**
 * The first step of a node that is started as root. It prepares the data directory, starts the privileged
 * process, and then replaces the current process with an unprivileged one. The pid does not change, so
 * systemd and shells keep track of the daemon.
 */

import { readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { nodeSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import { forbidTerminalInjection } from '../lib/linux/restrict-syscalls.ts';
import { holdWorkloadScope } from '../lib/linux/workload-scope.ts';
import { isWindows, portableSystem } from '../lib/operating-system.ts';
import { longRunningEnvironment } from '../lib/subprocess.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { useStandardUmask } from '../lib/system/current-process.ts';
import { assertDataFormat } from '../lib/system/data-format.ts';
import { lockDataDirectory } from '../lib/system/directory-lock.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import {
  firstUnprivilegedPort,
  gpuGroups,
  unprivilegedCommand,
} from '../lib/system/unprivileged-command.ts';
import { exportSettings } from '../observability/export/model/export-settings.ts';
import {
  type Config,
  missingHypercoreKey,
  redirectsToConsole,
  textOf,
} from '../platform/config/model/config.ts';
import { ownHome, readArguments, readConfig } from '../platform/config/read-config.ts';
import { applySavedProxy } from '../platform/config/saved-proxy.ts';
import { freeSpaceForStartup, storePath } from '../platform/store/data-directory.ts';
import { assertNotPlanted, divideDataDirectory } from '../privileged/startup/data-directory.ts';
import { publicProgram } from '../privileged/startup/public-program.ts';
import { replacePrivilegedProcess } from '../privileged/startup/supervisor.ts';
import type { Host } from './host.ts';

/**
 * Never resolves. Rejects with INVALID_CONFIG, CONFLICT if the node is running, or UNAVAILABLE.
 *
 * @param daemonArguments The daemon's flags.
 * @param next The arguments with which Muster runs afterwards: `__daemon`, or a command that runs the daemon
 *   in the foreground.
 */
export async function dropPrivileges(
  daemonArguments: readonly string[],
  next: readonly string[],
): Promise<never> {
  if (portableSystem !== null)
    throw new MusterError('PERMISSION_DENIED', 'a node on macOS must not run as root', {
      details: 'it has no sandbox, so every task would run as root',
      suggestion: 'run this command as an ordinary user, ideally a dedicated one',
    });
  useStandardUmask();
  const home = ownHome();
  nodeSocketPath(home);
  await assertDataFormat(home);
  await applySavedProxy(home, process.env);
  const args = readArguments(daemonArguments);
  await assertNotPlanted(resolve(args.configPath ?? join(home, 'muster.toml')));
  const config = await readConfig(home, args);
  const store = storePath(textOf(config, 'store'), home);
  const program = await publicProgram();
  await mkdir(home, { recursive: true, mode: 0o700 });
  const command = unprivilegedCommand(
    {
      uid: serviceUids.daemon,
      groups: gpuGroups(),
      bindsLowPorts: hasLowPort(config) || (redirectsToConsole(config) && canBindLowPorts()),
      home,
    },
    [...program, ...next],
  );
  await freeSpaceForStartup(home, store);
  const unlock = await lockDataDirectory(home);
  try {
    await divideDataDirectory(home, store);
    // Afterwards, the privileged process keeps the scope alive.
    await using _ = await holdWorkloadScope();
    const privileged = [...program, '__privileged', String(process.pid), ...daemonArguments];
    await replacePrivilegedProcess(home, privileged, createSystemClock());
  } finally {
    await unlock();
  }
  // The daemon may be unable to read root's working directory and home directory.
  process.chdir('/');
  const env = { ...longRunningEnvironment, ...process.env, MUSTER_HOME: home, HOME: '/', PWD: '/' };
  if (process.execve === undefined) throw new Error('the runtime has no execve');
  forbidTerminalInjection();
  return process.execve(command[0], command, env);
}

/**
 * Repeats root's part of the start for a daemon that has stopped its node, and that
 * restarts as soon as its privileged process exits.
 */
export async function prepareRestart(
  daemonPid: number,
  daemonArguments: readonly string[],
): Promise<void> {
  const home = ownHome();
  await assertDataFormat(home);
  const config = await readConfig(home, readArguments(daemonArguments));
  const program = await publicProgram();
  const store = storePath(textOf(config, 'store'), home);
  await freeSpaceForStartup(home, store);
  const unlock = await lockDataDirectory(home);
  try {
    await divideDataDirectory(home, store);
  } finally {
    // Unlock before the next step, which makes the daemon start and take the lock.
    await unlock();
  }
  const privileged = [...program, '__privileged', String(daemonPid), ...daemonArguments];
  await replacePrivilegedProcess(home, privileged, createSystemClock());
}

/**
 * Rejects with INVALID_CONFIG if the daemon could not apply its configuration file in a restart. A restart
 * keeps the groups and capabilities that `dropPrivileges` has set.
 */
export async function checkRestart(host: Host): Promise<void> {
  // Windows has no execve(2).
  if (isWindows)
    throw new MusterError('UNSATISFIABLE', 'a node on Windows cannot restart itself', {
      suggestion: 'run muster system down, then muster system up --detach; tasks keep running',
    });
  const next = await host.nextConfig();
  exportSettings(next);
  if (next['ports.hypercore'].text !== null && next.hypercore_key_file.text === null)
    throw missingHypercoreKey();
  if (!host.isPrivileged) return;
  const isNewRedirect = redirectsToConsole(next) && !redirectsToConsole(host.config);
  const needsCapability = (hasLowPort(next) || isNewRedirect) && !canBindLowPorts();
  if (!needsCapability) return;
  throw new MusterError('INVALID_CONFIG', 'a restart cannot apply the new configuration', {
    details: `only root can permit ports below ${firstUnprivilegedPort}`,
    suggestion: 'stop and start the node as root: muster system down && muster system up',
  });
}

function hasLowPort(config: Config): boolean {
  const names = ['https', 'link', 'gossip', 'beacon', 'hypercore'] as const;
  const ports = names.map((name) => Number(config[`ports.${name}`].text));
  return ports.some((port) => port > 0 && port < firstUnprivilegedPort);
}

/** Root may lack the capability in a container, which must not prevent the start. */
function canBindLowPorts(): boolean {
  const [, mask = '0'] =
    /^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'latin1')) ?? [];
  // CAP_NET_BIND_SERVICE is capability 10 (linux/capability.h).
  return (BigInt(`0x${mask}`) & (1n << 10n)) !== 0n;
}
