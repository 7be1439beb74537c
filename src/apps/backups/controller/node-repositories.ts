/** Lists and removes the repositories that nodes keep in their data directories. */

import { unconfirmedLoss } from '../../../domain/changes/losses.ts';
import { copiesFeature } from '../../../execution/volumes/model/jobs.ts';
import { MusterError } from '../../../lib/errors.ts';
import { ownedByCluster } from '../../../lib/principals.ts';
import { formatSize } from '../../../lib/size.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type RepositoryView } from '../api.ts';
import type { RepositoryRef } from '../model/backup.ts';
import type { BackupDeps } from './backup-subjects.ts';
import type { VolumeBackups } from './backups.ts';
import { suffixFor } from './repositories.ts';

interface Deps extends BackupDeps {
  readonly backups: VolumeBackups;
}

/** See `suffixFor`. */
const nameIn = (location: string) => location.slice(0, location.lastIndexOf('-'));

export class NodeRepositories {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** The repositories on a node that the caller may manage. */
  async on(caller: AuthenticatedCaller, nodeId: string) {
    const { jobs, access, stopping } = this.#deps;
    const text = await jobs.read({ nodeId, job: { action: 'repositories' } }, stopping);
    const managesAll = access.may(caller, 'backup.manage', { ...ownedByCluster, createdAt: 0 });
    return [...text.matchAll(/^(\d{1,12})\t\/repositories\/([\w.-]+)$/gm)]
      .map(([, kibibytes, location = '']) => ({ location, bytes: Number(kibibytes) * 1024 }))
      .filter(({ location }) => managesAll || location.endsWith(suffixFor(caller.principal.actor)));
  }

  /** The owner of lost work is unknown, so this falls back to the node's only repository for its name. */
  async locate(caller: AuthenticatedCaller, wanted: RepositoryRef): Promise<RepositoryRef> {
    if (wanted.kind !== 'managed' || wanted.nodeId === undefined) return wanted;
    const [only, other] = (await this.on(caller, wanted.nodeId)).filter(
      ({ location }) => nameIn(location) === nameIn(wanted.location),
    );
    return only && !other ? { ...wanted, location: only.location } : wanted;
  }

  #settingsFor(nodeId: string, location: string) {
    return this.#deps.backups.all.find(
      ({ repository: it }) => it.nodeId === nodeId && it.location === location,
    );
  }

  async list(caller: AuthenticatedCaller): Promise<readonly RepositoryView[]> {
    const { nodeDirectory } = this.#deps;
    const nodes = nodeDirectory
      .list()
      .filter(
        (it) =>
          it.state === 'online' &&
          !it.isUntrusted &&
          nodeDirectory.live(it.id)?.features.has(copiesFeature),
      );
    const lists = nodes.map(async ({ id, name }) =>
      (await this.on(caller, id)).map(({ location, bytes }) => ({
        id: `${location}@${name}`,
        size_bytes: bytes,
        is_used: this.#settingsFor(id, location) !== undefined,
      })),
    );
    return (await Promise.all(lists)).flat();
  }

  async remove(caller: AuthenticatedCaller, id: string, isConfirmed = false): Promise<void> {
    const { transfers, jobs, restoreRecords, operations, stopping } = this.#deps;
    const all = await this.list(caller);
    const found = all.find((it) => it.id === id);
    if (found === undefined)
      throw new MusterError('NOT_FOUND', `no online node has the repository ${id}`, {
        suggestion: 'see: muster volumes repositories',
      });
    const [location = '', node = ''] = id.split('@');
    const nodeId = transfers.storageNode(node);
    const name = nameIn(location);
    if (
      operations.running.some((it) => it.kind === 'restore' && it.name === name) ||
      restoreRecords.pending.all().some(([, it]) => it.inPlace?.place.name === name)
    )
      throw new MusterError(
        'CONFLICT',
        `a restore still needs the backups of ${name}; wait for it`,
      );
    if (this.#settingsFor(nodeId, location))
      throw new MusterError('CONFLICT', `${name} is still backed up to ${node}`, {
        suggestion: `first run: muster backup ${name} --off --to ${node}`,
      });
    if (!isConfirmed)
      throw unconfirmedLoss(
        `this deletes every snapshot of ${name} on ${node}`,
        formatSize(found.size_bytes),
      );
    await jobs.run({ nodeId, job: { action: 'remove-repository', location } }, stopping);
  }
}
