/** The privileged process's handlers for remote upgrades. */
import { remoteUpgradeObstacle, runUpgradeStep } from '../../install/remote-upgrade.ts';
import { MusterError } from '../../lib/errors.ts';
import { textOf } from '../../platform/config/model/config.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/** @param daemonArguments The daemon's pid and flags, as this process received them from root. */
export function upgradeHandlers(
  { config }: SessionContext,
  daemonArguments: readonly string[],
): HandlerGroup<'upgrade'> {
  const obstacle = () => remoteUpgradeObstacle(textOf(config, 'upgrade.remote'));
  let state: 'idle' | 'installing' | 'installed' = 'idle';
  return {
    'upgrade.obstacle': obstacle,
    async 'upgrade.install'({ body }) {
      const reason = obstacle();
      if (reason !== null) throw new MusterError('PERMISSION_DENIED', reason);
      if (state !== 'idle') throw new MusterError('CONFLICT', 'an upgrade is already in progress');
      state = 'installing';
      try {
        await runUpgradeStep(['install'], body);
        state = 'installed';
      } catch (error) {
        state = 'idle';
        throw error;
      }
    },
    async 'upgrade.restart'() {
      // `muster restart` needs no installed upgrade. A daemon gains nothing by it: the owner's
      // configuration is read again, as after an exit under a service manager.
      if (state === 'installing') throw new MusterError('CONFLICT', 'an upgrade is in progress');
      state = 'installing';
      await runUpgradeStep(['restart', ...daemonArguments]);
    },
  };
}
