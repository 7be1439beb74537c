/**
 * The confirmation of a privileged project by the owner of a machine.
 *
 * The node stores the digest of the confirmed deployment request. A deployment with that digest lists the
 * node in the `confirmation` of its privileged specs, which can then be placed there. Any other deployment of
 * the project is refused, and ../admission.ts protects the project from changes by other routes.
 */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { privilegedReasons } from '../../../drivers/container/model/privileges.ts';
import type { Candidate } from '../../../scheduler/placement/candidate.ts';

/** Followed by the name of the project and its digest. */
export const confirmProjectCommand = 'sudo muster lend confirm';

export interface ProjectVersion {
  readonly project: string;
  readonly digest: string;
}

export function commandToConfirm({ project, digest }: ProjectVersion): string {
  return `${confirmProjectCommand} ${project} ${digest}`;
}

/** Whether the node's owner has yet to allow this version. */
export function lacksConsent(node: Candidate, { project, digest }: ProjectVersion): boolean {
  return !node.allowsPrivileged && node.confirmedDigest?.(project) !== digest;
}

/** Returns a function that adds the nodes that have confirmed this version to a privileged spec. */
export function confirmedOn(
  candidates: readonly Candidate[],
  version: ProjectVersion,
): (spec: TaskSpec) => TaskSpec {
  const nodes = candidates
    .filter((node) => !node.allowsPrivileged && !lacksConsent(node, version))
    .map(({ id }) => id)
    .toSorted();
  return (spec) =>
    nodes.length > 0 && privilegedReasons(spec).length > 0
      ? { ...spec, confirmation: { project: version.project, nodes } }
      : spec;
}
