/** Controller module that serves Muster executables, and starts remote upgrades. */

import type { ExecutableFiles } from '../../lib/ports/process.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import { programs as programEndpoints, upgrades as upgradeEndpoints } from './api.ts';
import { ExecutableOperations } from './controller/operations.ts';
import type { UpgradeRequest } from './model/link-messages.ts';

export interface InstallAdapters {
  readonly programs: ExecutableFiles;
}

interface InstallDeps {
  readonly links: Links;
  /** Throws NOT_FOUND. */
  readonly nodeIdOf: (nameOrId: string) => string;
}

export function installModule(
  { programs, clock, store }: ControllerContext & InstallAdapters,
  { links, nodeIdOf }: InstallDeps,
) {
  const operations = new ExecutableOperations(programs, clock);
  const statusOf = (nameOrId: string) =>
    links.request(nodeIdOf(nameOrId), 'upgrade_status_request', {});
  const module: ControllerModule = {
    addEndpoints: (endpoints) =>
      endpoints.add(programEndpoints, operations.endpoints).add(upgradeEndpoints, {
        show: ({ id }) => statusOf(id),
        async start({ id, source }, { commit }) {
          const status = await statusOf(id);
          if (status.state === 'skipped' || status.platform === null) return status;
          const send = async (request: UpgradeRequest) => {
            await commit.commit(store, []);
            return await links.request(nodeIdOf(id), 'upgrade_request', request);
          };
          if (source !== undefined) return await send({ source: nodeIdOf(source) });
          const file = await operations.waitForFile(status.platform);
          if (file === null) return { ...status, state: 'idle' as const, reason: null };
          return await send({ sha256: file.sha256 });
        },
      }),
  };
  return { ...module, operations };
}
