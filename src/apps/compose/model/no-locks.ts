/** Finds the paths of a project that several containers would use although file locks are unreliable. */

import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import type { Demand } from '../../../core/scheduler/placement/demand.ts';
import { chooseLevel, networkDemandOf } from '../../../core/scheduler/placement/node-policy.ts';
import type { AccessItem } from '../../../domain/changes/allow.ts';
import { isInside, overlaps } from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';

interface Locking {
  readonly project: string;
  /** The project's paths that need bindfs. */
  readonly bindfsPaths: readonly string[];
  /** See `unlockedPathsOf`. */
  readonly unlocked: readonly string[];
}

export interface NodeService {
  readonly name: string;
  readonly spec: TaskSpec;
  readonly isolationLevels: Demand['isolationLevels'];
  /** How many of its containers can run on the node at the same time. */
  readonly containers: number;
}

/**
 * Returns the approvals that a project needs if a container would write to a path through bindfs
 * while another one uses it. SQLite would lose rows with a second writer, and give a reader wrong results.
 * Readers of other projects do not count, because monitoring and file browsers mount whole disks. An init
 * service counts, because it runs again beside the services that depend on it.
 * @param others The services on the node that the deployment leaves as they are, of any project.
 */
export function missingNoLocks(
  node: Candidate,
  { project: own, bindfsPaths, unlocked }: Locking,
  deployed: readonly NodeService[],
  others: readonly NodeService[],
): AccessItem[] {
  const exclusive = bindfsPaths.filter((path) => !unlocked.some((it) => isInside(path, it)));
  const uses = ({ spec, containers }: NodeService, path: string) =>
    containers > 0 &&
    hostMountsOf(spec).some(
      ({ source, writable, project }) =>
        (writable === true || project === own) &&
        overlaps(source, path) &&
        !unlocked.some((it) => isInside(source, it)),
    );
  const all = [...deployed, ...others];
  const conflicts = all.flatMap((writer) =>
    bindfsWritesOf(node, writer)
      .filter((path) => exclusive.includes(path))
      .flatMap((path) => {
        const other = (deployed.includes(writer) ? all : deployed).find((it) =>
          it === writer ? writer.containers > 1 : uses(it, path),
        );
        return other ? { path, writer, other } : [];
      }),
  );
  return conflicts.toReversed().map(({ path, writer, other }) => {
    const users =
      other === writer ? `the replicas of ${writer.name}` : `${writer.name} and ${other.name}`;
    return {
      name: `no-locks:${path}`,
      description: `${users} share it, and file locks are unreliable there; move any database that they both open, such as SQLite, to a volume`,
    };
  });
}

/** An engine's containers have the host's ids, and need no bindfs. */
function bindfsWritesOf(
  node: Candidate,
  { spec, isolationLevels, containers }: NodeService,
): readonly string[] {
  const { isEngine } = runtimeFor(
    chooseLevel(node, { isolationLevels, network: networkDemandOf(spec) }),
  );
  if (isEngine || containers === 0) return [];
  return hostMountsOf(spec).flatMap(({ source, writable }) => (writable ? source : []));
}
