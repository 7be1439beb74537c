/** The admission step that gives an admin's work the host paths that she has named, without a share. */
import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Candidate } from '../../core/scheduler/placement/candidate.ts';
import { parseNodeSelector } from '../../core/scheduler/placement/selector.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import type { DefaultStep } from '../../core/tasks/admission/admission.ts';
import { isSystemPath, missingShare, noProject } from '../../domain/nodes/shares.ts';
import type { HostMount, TaskSpec } from '../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Services } from '../services/controller/services.ts';

interface Deps {
  readonly access: Authoriser;
  readonly tasks: Pick<DispatcherView, 'nodes'>;
  readonly services: Pick<Services, 'all'>;
}

const isApproved = ({ project }: HostMount) => project === noProject;
const withoutApproval = ({ approval: _approval, ...mount }: HostMount) => mount;
const isSharedBy = ({ shares = {} }: Candidate, mount: HostMount) =>
  missingShare(shares, mount) === undefined;

/**
 * Consumes the `approval` of each mount. If no share covers the path, the mount gets `noProject`, and the
 * work is pinned to one node. `checkHostPaths` then requires that an admin owns the work.
 */
export function approveHostPaths({ access, tasks, services }: Deps): DefaultStep {
  return (requested, { caller, work }) => {
    const all = hostMountsOf(requested);
    if (!all.some((it) => it.approval ?? isApproved(it))) return withoutPin(requested);
    const spec = { ...requested, mounts: all.map(withoutApproval) };
    if (!access.may(caller, 'workload.usePrivileges')) return spec;

    const selector = parseNodeSelector(spec.requirements?.node ?? '');
    const nodes = [...tasks.nodes()].filter((it) => !it.removed && !selector.missing(it));
    const managed = nodes.filter((it) => !it.isLent && it.features.has('host_access'));
    // A service keeps its paths when it is deployed from another machine, or after a share was added.
    const earlier =
      spec.lifetime === 'service'
        ? services.all.find((it) => it.name === spec.name)?.spec
        : undefined;
    const kept = hostMountsOf(earlier ?? {}).filter(isApproved);
    const needsApproval = (mount: HostMount, among: readonly Candidate[]) =>
      mount.approval !== undefined &&
      mount.source.startsWith('/') &&
      (kept.some((it) => it.source === mount.source) || !among.some((it) => isSharedBy(it, mount)));
    // An export of another cluster names a node that does not exist here.
    const first = all.find((it) => needsApproval(it, nodes) || (isApproved(it) && !work));
    if (!first || managed.length === 0) return all.some(isApproved) ? spec : withoutPin(spec);

    const ids = [spec.host_access?.node_id, earlier?.host_access?.node_id, first.approval?.origin];
    const node = nodeOf(first, managed, ids);
    const mounts = all.map((mount) => {
      const plain = withoutApproval(mount);
      if (!needsApproval(mount, [node])) return plain;
      assertOrdinary(mount);
      return { ...plain, project: noProject };
    });
    return {
      ...spec,
      mounts,
      host_access: { project: noProject, ...spec.host_access, node_id: node.id },
    };
  };
}

/** For work that no longer has an approved path. */
function withoutPin(spec: TaskSpec): TaskSpec {
  if (spec.host_access?.project !== noProject) return spec;
  const { host_access: _, ...rest } = spec;
  return rest;
}

/** Returns the only node, or the first of the preferred ones. */
function nodeOf(
  { source }: HostMount,
  nodes: readonly Candidate[],
  preferred: readonly (string | undefined)[],
): Candidate {
  const [node] =
    nodes.length === 1 ? nodes : preferred.flatMap((id) => nodes.filter((it) => it.id === id));
  if (node) return node;
  throw new MusterError(
    'INVALID_ARGUMENT',
    `${source} is not shared, and could be on several nodes`,
    {
      suggestion: `name the node that has it, for example: --node ${nodes[0]?.name}`,
    },
  );
}

function assertOrdinary({ source, writable = false }: HostMount): void {
  if (!isSystemPath(source, writable)) return;
  throw new MusterError(
    'INVALID_ARGUMENT',
    `${source} is a system path, which can give root on its node`,
    {
      suggestion: 'mount it with --host-path, which makes the container privileged',
    },
  );
}
