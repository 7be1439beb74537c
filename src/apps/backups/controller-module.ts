/** Controller module for the backups and restores of projects, services and volumes. */

import { pick } from '../../lib/pick.ts';
import {
  type Call,
  type ControllerContext,
  type ControllerModule,
} from '../../platform/controller.ts';
import { type Operations } from '../../platform/http/api/endpoint.ts';
import { type BackupHooks } from '../volumes/controller/backup-hooks.ts';
import { applicationBackups } from './api.ts';
import { VolumeBackups } from './controller/backups.ts';
import { NodeRepositories } from './controller/node-repositories.ts';
import { Repositories, type RepositoryDeps } from './controller/repositories.ts';
import { RestorePlans } from './controller/restore-plans.ts';
import { RestoreRecords } from './controller/restore-records.ts';
import { type RestoredOwnerDeps } from './controller/restored-owners.ts';
import { Restores } from './controller/restores.ts';
import { Updates } from './controller/updates.ts';

type Deps = Omit<RestoredOwnerDeps, 'clusterId' | 'repositories' | 'restoreRecords'> &
  RepositoryDeps;

/** Must start before the transfers of volumes, which resume the committed restores. */
export function applicationBackupsModule({ store, cluster }: ControllerContext, given: Deps) {
  const restoreRecords = new RestoreRecords(given.volumes);
  const deps = {
    ...given,
    restoreRecords,
    repositories: new Repositories(given),
    clusterId: cluster.id,
  };
  const backups = new VolumeBackups(deps);
  const updates = new Updates({ ...deps, backups });
  const nodeRepositories = new NodeRepositories({ ...deps, backups });
  const plans = new RestorePlans({ ...deps, backups, nodeRepositories });
  const restores = new Restores({ ...deps, backups, nodeRepositories, plans, updates });
  const handlers: Operations<typeof applicationBackups, Call> = {
    backUp: async (request, { caller, commit }) =>
      (await backups.backUp(request, caller, commit)).view,
    backups: (_request, { caller }) => backups.list(caller),
    backupSettings: ({ id }, { caller }) => backups.settingsOf(caller, id),
    configureBackup: (request, { caller, commit }) => backups.configure(request, caller, commit),
    forgetBackup: ({ id, to }, { caller, commit }) => backups.forget(id, to, caller, commit),
    snapshots: ({ id }, { caller }) => plans.snapshots(caller, { id }),
    async snapshotsIn({ id, ...source }, { caller, commit }) {
      // The audit log gets the address before a secret is sent to it, whatever the outcome.
      await commit.commit(store, []);
      return await (id === undefined
        ? plans.allSnapshots(caller, source)
        : plans.snapshots(caller, { id, ...source }));
    },
    repositories: (_request, { caller }) => nodeRepositories.list(caller),
    async removeRepository({ id, accept_loss: isConfirmed }, { caller }) {
      await nodeRepositories.remove(caller, id, isConfirmed);
      return {};
    },
    planRestore: async (request, { caller }) => plans.viewOf(await plans.plan(caller, request)),
    restore: async (request, { caller }) => (await restores.restore(caller, request)).view,
  };
  const module: ControllerModule = {
    async start() {
      await restoreRecords.load(store);
      await backups.start();
    },
    async stop() {
      backups.stop();
    },
    addEndpoints(endpoints) {
      endpoints.add(applicationBackups, handlers);
    },
  };
  const hooks: BackupHooks = {
    summaries: (caller) =>
      backups
        .list(caller)
        .map((it) =>
          pick(it, [
            'name',
            'data',
            'to',
            'schedule',
            'state',
            'error',
            'warnings',
            'succeeded_at',
            'next_at',
          ]),
        ),
    repositories: () =>
      backups.all.map(({ name, repository }) => ({ name, nodeId: repository.nodeId })),
    canUndoRestore: (name) => restores.canUndo(name),
    fetchInPlace: (activation, tracker) => restores.fetchInPlace(activation, tracker),
    stepsToEndRestore: (activation, asides) => restoreRecords.stepsToEnd(activation, asides),
  };
  return { ...module, backups, updates, hooks };
}
