/** Gives a worker the controller's state from an encrypted backup, for `muster promote`. */

import { createHash, X509Certificate } from 'node:crypto';
import { access, cp, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { ControllerAddress, JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import type { ClusterRecord, NodeRecord } from '../../../domain/nodes/node-record.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { outboundOnlyError } from '../../../lib/reach.ts';
import { syncPath } from '../../../lib/system/private-files.ts';
import type { Config } from '../../../platform/config/model/config.ts';
import { storeFileName } from '../../../platform/store/data-directory.ts';
import { createSqliteStore } from '../../../platform/store/sqlite/store.ts';
import { ArchiveDirectory, workerArchives } from './archive-directory.ts';
import { openStaging, startBackupHelper } from './archiver.ts';
import { secretsDirectory, syncAll } from './backup.ts';
import { archiveTime, formerSettingsDirectory } from './model/archives.ts';
import { backupDocument } from './model/status.ts';
import { findRunningController } from './running-cluster.ts';

/**
 * Everything but the old controller's identity. The CA comes first: if the promotion is interrupted,
 * the next start finds a CA on a worker and sets the incomplete state aside.
 */
const installedDirectories = ['ca', secretsDirectory, 'blobs', 'stdin', formerSettingsDirectory];

export interface PromotedNode {
  readonly home: string;
  readonly config: Config;
  readonly clock: Clock;
  readonly membership: JoinAnswer;
}

export interface ChosenBackup {
  readonly path: string;
  readonly created_at: string | null;
  readonly newer_on: string | null;
}

/** Rejects with CONFLICT if one of the controllers responds. */
export async function assertNoController(
  controllers: readonly ControllerAddress[],
  caPem: string,
): Promise<void> {
  const https = await findRunningController(controllers, caPem);
  if (https === undefined) return;
  throw new MusterError('CONFLICT', 'this node is not a controller, and a controller is running', {
    details: `the controller at ${https} has newer state than any backup`,
    suggestion:
      'if the cluster has no leader, run the command on that controller; to move the role, see: muster controllers --help; to discard the newer state, add --force',
  });
}

/**
 * Selects the backup for a promotion. Rejects with NOT_FOUND.
 * @param from An archive or a directory of archives. By default, the backups that this worker keeps.
 */
export async function chooseBackup(
  { home, config, membership }: PromotedNode,
  from: string | undefined,
): Promise<ChosenBackup> {
  const clusterId = membership.cluster.id;
  const own = workerArchives(home, clusterId, config);
  const announced = await own.location();
  const isFile = from !== undefined && (await stat(from).catch(() => undefined))?.isFile();
  const directory = new ArchiveDirectory({
    path: from ?? own.path,
    clusterId,
    config,
    isCreated: false,
  });
  const names = isFile ? [basename(from)] : (await directory.list()).map(({ name }) => name);
  // Prefer the backup that the controller announced last. Names sort by time, but the controller's
  // clock may have been wrong for an earlier backup.
  const name = names.find((each) => each === announced?.name) ?? names[0];
  if (name === undefined) {
    throw new MusterError('NOT_FOUND', 'this node is not a controller, and has no backup of one', {
      details: `the daemon finds no backup of this cluster in ${directory.path}`,
      suggestion: announced
        ? `the newest backup is on node ${announced.node}; run \`muster promote\` there`
        : 'run the command on a controller or on the worker that keeps the backups, or pass --from PATH',
    });
  }
  const createdAt = archiveTime(name);
  const isOutdated = announced !== null && createdAt !== null && announced.name > name;
  return {
    path: isFile ? from : join(directory.path, name),
    created_at: createdAt,
    newer_on: isOutdated ? announced.node : null,
  };
}

/**
 * Verifies the backup, and moves its state into the data directory. Changes nothing if the key is
 * wrong or the backup does not fit this node. Resolves with the ids of the nodes in the backup.
 */
export async function installBackup(
  { home, clock, membership }: PromotedNode,
  { path, recoveryKey, storePath }: { path: string; recoveryKey: string; storePath: string },
): Promise<readonly string[]> {
  if (await succeeds(access(storePath))) {
    throw new MusterError('CONFLICT', `this node already has a store at ${storePath}`, {
      suggestion: 'move that file and its -wal file away, then try again',
    });
  }
  await using staging = await openStaging(home);
  const directory = join(staging.path, 'backup');
  await using helper = startBackupHelper(clock);
  await helper.call('extract', { path, recoveryKey, directory });
  const store = join(directory, storeFileName);
  const nodeIds = await prepareStore(store, membership);
  try {
    await syncAll(directory);
    for (const name of installedDirectories) {
      if (!(await succeeds(access(join(directory, name))))) continue;
      await rm(join(home, name), { recursive: true, force: true });
      await rename(join(directory, name), join(home, name));
    }
    await syncPath(home);
    await rm(`${storePath}-wal`, { force: true });
    // Fall back to a copy, because `rename` fails if the store is on another file system.
    if (!(await succeeds(rename(store, storePath)))) await cp(store, storePath);
    for (const synced of [storePath, dirname(storePath)]) await syncPath(synced);
    return nodeIds;
  } catch (error) {
    throw toMusterError(error);
  }
}

/** Checks that this node can run the cluster in the store, and returns the ids of its nodes. */
async function prepareStore(path: string, membership: JoinAnswer): Promise<readonly string[]> {
  const store = createSqliteStore({ path });
  await store.open();
  try {
    // Only a controller wrote these documents.
    const cluster = (await store.document('settings', 'cluster')) as ClusterRecord | undefined;
    // Only a controller wrote these documents.
    const nodes = (await store.documents('nodes')).map(({ body }) => body as NodeRecord);
    const own = nodes.find(({ id }) => id === membership.node.id);
    const { raw } = new X509Certificate(membership.ca_pem);
    if (cluster?.id !== membership.cluster.id) throw unsuitable('it is from another cluster');
    if (own?.state !== 'active' || own.isLent)
      throw unsuitable('it does not list this node as a managed member');
    if (membership.outbound) throw outboundOnlyError(own.name, 'be a controller');
    const fingerprint = createHash('sha256').update(raw).digest('hex');
    if (cluster.formerCas?.some((former) => former.fingerprint === fingerprint))
      throw unsuitable('this node has missed a CA rotation that the backup includes');
    if (cluster.caFingerprint !== fingerprint) throw predatesRotation();
    await store.commit([
      // Discard the backup's gossip keys. The cluster uses the keys that this node has, which may be
      // newer.
      { kind: 'document.delete', collection: 'settings', id: 'gossip_keys' },
      { kind: 'document.delete', ...backupDocument },
    ]);
    return nodes.map(({ id }) => id);
  } finally {
    await store.close();
  }
}

function predatesRotation(): MusterError {
  return new MusterError('CONFLICT', 'this backup is from before a CA rotation', {
    details: 'it lacks the current CA key, so the other nodes would not accept this controller',
    suggestion:
      'pass a newer backup with --from; if there is none, run `muster admin restore FILE` with an empty data directory, and join the other nodes again',
  });
}

function unsuitable(details: string): MusterError {
  return new MusterError('CONFLICT', 'this node cannot be promoted from this backup', {
    details,
    suggestion:
      'use another backup or node, or restore it into an empty data directory: muster admin restore FILE',
  });
}
