/** Connects remote upgrades to the host, and restarts the daemon in place. */

import type { Upgrader } from '../../cluster/install/ports.ts';
import { installedPath } from '../../cluster/install/remote-upgrade.ts';
import { platforms } from '../../lib/executable.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import { currentBuild } from '../../lib/system/build-info.ts';
import { isLentMachine } from '../../lib/system/machine-mode.ts';
import type { DaemonArguments } from '../../platform/config/read-config.ts';
import type { Host } from '../host.ts';

export function createUpgrader(host: Host, home: string, restart: () => void): Upgrader {
  return {
    obstacle: async () => (await host.upgrades.obstacle()) ?? (await keyObstacle(home)),
    async platform() {
      const current = (await currentBuild())?.platform;
      return platforms.find((platform) => platform === current) ?? null;
    },
    runningHash: async () =>
      (await import('../../cluster/install/signed-file.ts')).hashOf('/proc/self/exe'),
    install: (executable) => host.upgrades.install(executable),
    restart,
  };
}

async function keyObstacle(home: string): Promise<string | null> {
  const { lentUpgradeObstacle, readPinnedKey } = await import(
    '../../cluster/install/pinned-key.ts'
  );
  // If the key cannot be read here, the installation step reports the reason.
  const key = await readPinnedKey(installedPath).catch(() => undefined);
  if (key === undefined) return null;
  if (key === null)
    return 'it has no signing key to verify an upgrade with; run there: muster signing-key pin KEY';
  return isLentMachine(home) ? await lentUpgradeObstacle(installedPath) : null;
}

/**
 * Replaces this process, whose node has stopped, with the installed executable. The pid stays the
 * same, so this works under any service manager and in a terminal.
 */
export async function restartInPlace(
  host: Host,
  { flags, configPath, isTrial }: DaemonArguments,
): Promise<never> {
  await host.upgrades.prepareRestart();
  // Flags that apply to one start only, such as `--join`, are left out.
  const given = Object.entries({ ...flags, '--config': configPath ?? undefined });
  const args = given.flatMap(([flag, value]) => (value === undefined ? [] : [flag, value]));
  if (isTrial) args.push('--trial');
  if (process.execve === undefined) throw new Error('the runtime has no execve');
  const command = [installedPath, ...subprocessArguments('__daemon', import.meta.url), ...args];
  // oxlint-disable-next-line eslint/no-restricted-properties -- the new daemon reads its settings there
  return process.execve(installedPath, command, { ...process.env });
}
