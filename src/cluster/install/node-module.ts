/** Node module that upgrades the node to the controller's executable on request. */
import type { Readable } from 'node:stream';
import { toMusterError } from '../../lib/errors.ts';
import type { Platform } from '../../lib/executable.ts';
import { version } from '../../lib/version.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { UpgradeRequest, UpgradeStatus } from './model/link-messages.ts';
import type { Upgrader } from './ports.ts';

interface UpgradeDeps {
  readonly upgrader: Upgrader;
  /** @param source The id of the controller to download from. Default: the leader. */
  download(platform: Platform, source?: string): Promise<Readable>;
}

export function upgradeModule({ boot, log }: NodeContext, { upgrader, download }: UpgradeDeps) {
  let progress: Pick<UpgradeStatus, 'state' | 'reason'> = { state: 'idle', reason: null };

  async function status(): Promise<UpgradeStatus> {
    const [reason, platform] = await Promise.all([upgrader.obstacle(), upgrader.platform()]);
    return {
      ...(reason === null ? progress : { state: 'skipped', reason }),
      version,
      platform,
      boot,
    };
  }

  /** Never rejects. */
  async function upgrade(platform: Platform, { sha256, source }: UpgradeRequest): Promise<void> {
    try {
      if (sha256 === (await upgrader.runningHash())) {
        progress = { state: 'up_to_date', reason: null };
        return;
      }
      await upgrader.install(await download(platform, source));
      log.info('installed a new executable at the request of the controller; restarting', {});
      upgrader.restart();
    } catch (error) {
      const { message: problem, details } = toMusterError(error);
      log.error('the remote upgrade failed', { problem, details });
      progress = { state: 'failed', reason: problem.slice(0, 2048) };
    }
  }

  const module: NodeModule = {
    linkHandlers: {
      upgrade_status_request: status,
      async upgrade_request(request) {
        const current = await status();
        if (current.state === 'skipped' || current.platform === null) return current;
        const isRunning = progress.state === 'running';
        progress = { state: 'running', reason: null };
        if (!isRunning) void upgrade(current.platform, request);
        return { ...current, ...progress };
      },
    },
  };
  return module;
}
