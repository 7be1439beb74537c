/**
 * The confirmation of a project by the owner of a machine, which gives it privileges, host paths or both.
 *
 * The node stores the digest of the confirmed deployment request. A deployment with that digest lists the
 * node in the `confirmation` of the specs that need it, which can then be placed there. Any other deployment
 * of them is refused, and ../../services/projects/admission.ts protects the project from changes by other
 * routes.
 */

import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import type { Demand } from '../../../core/scheduler/placement/demand.ts';
import { chooseLevel } from '../../../core/scheduler/placement/node-policy.ts';
import {
  isInside,
  overlaps,
  type ProjectPaths,
  projectPathsOf,
  projectWritersOf,
  unconfirmedPaths,
  unlockedProjectPaths,
} from '../../../domain/nodes/shares.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import { shellWords } from '../../../lib/command-text.ts';

export interface ProjectVersion {
  readonly project: string;
  readonly digest: string;
}

/** What a machine's owner has to confirm. */
export interface Grant {
  readonly privileged: boolean;
  readonly paths: ProjectPaths['paths'];
}

/** Combines mounts. Write access includes read access. */
export function pathAccessOf(
  mounts: readonly { readonly source: string; readonly writable?: boolean }[],
): Grant['paths'] {
  const paths: Record<string, 'read' | 'write'> = {};
  for (const { source, writable } of mounts)
    if (paths[source] !== 'write') paths[source] = writable ? 'write' : 'read';
  return paths;
}

export function grantFor(node: Candidate, specs: readonly TaskSpec[]): Grant {
  return {
    privileged: !node.allowsPrivileged && specs.some((spec) => privilegedReasons(spec).length > 0),
    paths: pathAccessOf(specs.flatMap(hostMountsOf).filter(({ project }) => project)),
  };
}

const hasPaths = ({ paths }: Grant) => Object.keys(paths).length > 0;

function isConfirmed(node: Candidate, { project, digest }: ProjectVersion, grant: Grant): boolean {
  const { shares = {} } = node;
  if (grant.privileged && node.confirmedDigest?.(project) !== digest) return false;
  if (hasPaths(grant) && projectPathsOf(shares, project)?.digest !== digest) return false;
  return unconfirmedPaths(shares, project, grant.paths).length === 0;
}

/** Returns the one permission that the node's owner has yet to give to this version, if any. */
export function missingConfirmation(node: Candidate, version: ProjectVersion, grant: Grant) {
  if (isConfirmed(node, version, grant)) return undefined;
  const uses = [grant.privileged && 'run privileged', hasPaths(grant) && 'mount its paths'];
  return {
    reason: `this version of the project needs the consent of the node’s owner to ${uses.filter(Boolean).join(' and ')}`,
    node: node.name,
    command: commandFor(version, grant),
    grant,
  };
}

function commandFor({ project, digest }: ProjectVersion, grant: Grant): string {
  const flags = Object.entries(grant.paths).flatMap(([path, access]) => [`--${access}`, path]);
  if (hasPaths(grant) && grant.privileged) flags.push('--privileged');
  return `sudo muster lend confirm ${shellWords([project, digest, ...flags])}`;
}

export interface NodeService {
  readonly name: string;
  readonly spec: TaskSpec;
  readonly isolationLevels: Demand['isolationLevels'];
  /** How many of its containers can run on the node at the same time. */
  readonly containers: number;
}

/**
 * Returns the permission that a confirmed version needs if a container would write to a path through bindfs
 * while another one uses it. SQLite would lose rows with a second writer, and give a reader wrong results.
 * Readers of other projects do not count, because monitoring and file browsers mount whole disks. An init
 * service counts, because it runs again beside the services that depend on it.
 * @param others The services on the node that the deployment leaves as they are, of any project.
 */
export function missingNoLocks(
  node: Candidate,
  version: ProjectVersion,
  deployed: readonly NodeService[],
  others: readonly NodeService[],
) {
  const { shares = {} } = node;
  const exclusive = (projectPathsOf(shares, version.project)?.bindfs_paths ?? []).filter(
    (path) => projectWritersOf(shares, path) === 'single',
  );
  const unlocked = unlockedProjectPaths(shares);
  const uses = ({ spec, containers }: NodeService, path: string) =>
    containers > 0 &&
    hostMountsOf(spec).some(
      ({ source, writable, project }) =>
        (writable === true || project === version.project) &&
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
  if (conflicts[0] === undefined) return undefined;
  const { path, writer, other } = conflicts[0];
  const users =
    other === writer ? `the replicas of ${writer.name}` : `${writer.name} and ${other.name}`;
  const paths = Object.fromEntries(conflicts.map((it) => [it.path, 'write'] as const));
  return {
    reason: `${users} share ${path}, where file locks are unreliable; move any database that they both open, such as SQLite, to a volume`,
    node: node.name,
    command: `${commandFor(version, { privileged: false, paths })} --no-locks`,
  };
}

/** An engine's containers have the host's ids, and need no bindfs. */
function bindfsWritesOf(
  node: Candidate,
  { spec, isolationLevels, containers }: NodeService,
): readonly string[] {
  const { isEngine } = runtimeFor(chooseLevel(node.isolationLevels, isolationLevels));
  if (isEngine || containers === 0) return [];
  return hostMountsOf(spec).flatMap(({ source, writable }) => (writable ? source : []));
}

/**
 * Adds the nodes that have confirmed this version to a spec that needs that. The chosen node always counts,
 * so that the plan shows the final spec. `missingConfirmation` keeps it from being stored too early.
 */
export function withConfirmation(
  spec: TaskSpec,
  chosen: Candidate,
  candidates: readonly Candidate[],
  version: ProjectVersion,
): TaskSpec {
  const nodes = candidates
    .filter((node) => {
      const grant = grantFor(node, [spec]);
      // The same path on another node has other files.
      if (hasPaths(grant)) return node === chosen;
      return grant.privileged && (node === chosen || isConfirmed(node, version, grant));
    })
    .map(({ id }) => id)
    .toSorted();
  return nodes.length > 0 ? { ...spec, confirmation: { project: version.project, nodes } } : spec;
}
