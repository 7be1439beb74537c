/** Controller module for automatic backups. */
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import type { Leadership } from '../ports.ts';
import { backups as backupEndpoints, recoveryKey } from './api.ts';
import { Backups, type BackupsDeps, backupOperations } from './controller.ts';

export interface BackupsAdapters
  extends Pick<BackupsDeps, 'archiver' | 'backupSettings' | 'secretBox'> {
  readonly leadership: Leadership;
}

export function backupsModule(
  context: ControllerContext & BackupsAdapters,
  deps: Pick<BackupsDeps, 'links' | 'managedWorkers' | 'neededFiles' | 'caFingerprint'>,
) {
  const { store } = context;
  const backups = new Backups({
    ...context,
    ...deps,
  });
  const module: ControllerModule = {
    start: () => backups.start(),
    stop: () => backups.stop(),
    onRegister: () => backups.locationMessages(),
    addEndpoints: (endpoints) =>
      endpoints.add(backupEndpoints, backupOperations(backups)).add(recoveryKey, {
        async show(_, { commit }) {
          const key = await backups.recoveryKey();
          // The key is released only after its audit entry is durable.
          await commit.commit(store, []);
          return { recovery_key: key };
        },
        rotate: async (_, { commit }) => ({ recovery_key: await backups.rotateKey(commit) }),
      }),
  };
  return { ...module, backups };
}
