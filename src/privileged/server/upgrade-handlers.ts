/** The privileged process's handlers for remote upgrades. */
import { remoteUpgradeObstacle, runUpgradeStep } from '../../cluster/install/remote-upgrade.ts';
import { MusterError } from '../../lib/errors.ts';
import { isLentMachine } from '../../lib/system/machine-mode.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/**
 * Shared by all sessions, because a daemon can reconnect during a step. Concurrent restarts would start
 * several privileged processes, of which only one is replaced when the owner next changes the settings.
 */
let isStepRunning = false;

/** @param daemonArguments The daemon's pid and flags, as this process received them from root. */
export function upgradeHandlers(
  { config, home }: Pick<SessionContext, 'config' | 'home'>,
  daemonArguments: readonly string[],
  runStep = runUpgradeStep,
): HandlerGroup<'upgrade'> {
  const obstacle = () => remoteUpgradeObstacle(config);
  const runAlone: typeof runStep = async (...step) => {
    if (isStepRunning) throw new MusterError('CONFLICT', 'an upgrade or restart is in progress');
    isStepRunning = true;
    await runStep(...step).finally(() => {
      isStepRunning = false;
    });
  };
  let isInstalled = false;
  return {
    'upgrade.obstacle': obstacle,
    async 'upgrade.install'({ body }) {
      const reason = obstacle();
      if (reason !== null) throw new MusterError('PERMISSION_DENIED', reason);
      if (isInstalled) throw new MusterError('CONFLICT', 'an upgrade is already in progress');
      await runAlone(['install', isLentMachine(home) ? 'lent' : 'managed'], body);
      isInstalled = true;
    },
    // Allow a restart without an installed upgrade, for `system restart`. A compromised daemon gains no
    // privileges from this, because the restart only reloads the owner's configuration.
    'upgrade.restart': () => runAlone(['restart', ...daemonArguments]),
  };
}
