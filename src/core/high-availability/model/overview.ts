/** Summarises the state of the controllers: whether the cluster survives a failure, and what to fix. */

import { majorityOf } from '../../../domain/cluster/controller-set.ts';
import type { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import { version } from '../../../lib/version.ts';
import { voterCountFor } from './voters.ts';

/** Where the controllers share their state. `sqlite` applies to a single controller only. */
export type StoreEngine = 'sqlite' | 'etcd' | 'postgres';

/** What the leader knows about one controller, which may be itself. */
export interface ControllerStatus {
  /** The version of Muster that it last reported, or null. */
  readonly version: string | null;
  /** Whether it can become the leader without `muster promote`. */
  readonly isVoter: boolean;
  /** Whether it has contacted the leader in the last few seconds. */
  readonly isOnline: boolean;
  /** The number of journal entries that it has not applied yet. Null if it has no replica. */
  readonly lagEntries: number | null;
  /** Whether it has the current CA key and secrets key. */
  readonly hasKeys: boolean;
  /** Its latest reported address, or null if it has not reported. */
  readonly address: ControllerAddress | null;
  /** The keys of the controller settings whose values differ from the leader's. */
  readonly differingSettings: readonly string[];
  /** Why some cluster-wide settings in its configuration are not in effect. */
  readonly settingsProblem?: string | null;
  /** Its disk is slow, and the write cache cannot be limited. */
  readonly isDiskUnprotected?: boolean;
  /** It is a voter, but its etcd member is not ready yet. */
  readonly isEtcdStarting?: boolean;
  readonly problem: string | null;
}

/** What the leader knows about the copies of the task files. */
export interface FileStatus {
  /** The number of files that are waiting for a second copy. Null while they are being counted. */
  readonly singleCopies: number | null;
  /** Why files could not be copied to a controller, by node id. */
  readonly problems: ReadonlyMap<string, string>;
}

/** The status of the leader itself, on a store without a journal. */
export const leaderStatus: ControllerStatus = {
  version,
  isVoter: true,
  isOnline: true,
  lagEntries: null,
  hasKeys: true,
  address: null,
  differingSettings: [],
  problem: null,
};

/** Builds the response of `GET /controllers`. */
export function describeControllers(
  engine: StoreEngine,
  leaderId: string,
  statuses: readonly (ControllerStatus & { readonly address: ControllerAddress })[],
  files: FileStatus,
) {
  const controllers = statuses.map((status) => ({
    id: status.address.node_id,
    name: status.address.name ?? status.address.node_id,
    leader: status.address.node_id === leaderId,
    voter: status.isVoter,
    online: status.isOnline,
    lag: status.lagEntries,
    version: status.version,
    https: status.address.https,
    problem: problemOf(engine, status),
  }));
  const voters = controllers.filter(({ voter }) => voter);
  const readyCount = voters.filter(({ problem }) => problem === null).length;
  const warnings = controllers.flatMap(({ id, name, problem }, at) => {
    const fileProblem = files.problems.get(id);
    const differing = statuses[at]?.differingSettings ?? [];
    const ignored = statuses[at]?.settingsProblem;
    return [
      ...(ignored ? [`Some settings of ${name} are not in effect: ${ignored}.`] : []),
      ...(statuses[at]?.isDiskUnprotected
        ? [
            `Large writes can stall the slow disk of ${name}. Start it as root on Linux 6.2 or later, or lower the sysctl vm.dirty_bytes and set controllers.write_cache_max to 0.`,
          ]
        : []),
      ...(problem === null ? [] : [`Controller ${name}: ${problem}.`]),
      ...(fileProblem === undefined
        ? []
        : [`Task files could not be copied to ${name}: ${fileProblem}.`]),
      ...(differing.length === 0
        ? []
        : [`These settings differ between ${name} and the leader: ${differing.join(', ')}.`]),
    ];
  });
  if (files.singleCopies) warnings.push(singleCopyWarning(files.singleCopies));
  const standbys = controllers.filter(({ voter }) => !voter).map(({ name }) => name);
  return {
    engine,
    controllers,
    survives_failure:
      files.singleCopies === 0 &&
      readyCount > (engine === 'postgres' ? 1 : majorityOf(voters.length)),
    single_copy_files: files.singleCopies,
    warnings: [...warnings, ...standbys.map((name) => standbyWarning(name, controllers.length))],
  };
}

function isCopying(engine: StoreEngine, { hasKeys, lagEntries }: ControllerStatus): boolean {
  return !hasKeys || (engine === 'etcd' && lagEntries === null);
}

function problemOf(engine: StoreEngine, status: ControllerStatus): string | null {
  if (!status.isOnline) return 'it is not responding';
  if (status.problem !== null) return status.problem;
  if (status.isEtcdStarting) return 'its etcd member is starting';
  return isCopying(engine, status) ? 'it is still copying the cluster state' : null;
}

function singleCopyWarning(count: number): string {
  const subject = count === 1 ? '1 task file has' : `${count} task files have`;
  return `${subject} a single copy, and would be lost with the controller that holds it.`;
}

function standbyWarning(name: string, controllerCount: number): string {
  return controllerCount === 2
    ? `${name} is a standby, because the number of voters must be odd. It takes over only with \`muster promote\`. Add a third controller for automatic failover.`
    : `${name} is a standby, because the number of voters must be odd and at most five. It becomes a voter when another controller is removed.`;
}

/** Whether the controllers have their copies, etcd has started, and the number of voters is final. */
export function isSettled(
  engine: StoreEngine,
  statuses: readonly ControllerStatus[],
  { singleCopies }: FileStatus,
): boolean {
  if (singleCopies !== 0) return false;
  // Do not wait for an offline etcd voter, because the remaining voters can complete the change.
  const isChanging = statuses.some((status) =>
    status.isOnline
      ? status.problem === null && (status.isEtcdStarting || isCopying(engine, status))
      : !status.isVoter || engine === 'postgres',
  );
  const voterCount = statuses.filter(({ isVoter }) => isVoter).length;
  return !isChanging && (engine === 'postgres' || voterCount === voterCountFor(statuses.length));
}
