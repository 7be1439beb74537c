/** The order and the time limits with which a node stops its workloads before the machine shuts down. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';

/** The longest time that stopping all workloads may take, including the upload of checkpoints. */
export const stopAllMsMax = 10 * 60_000;
/** After this time the order is ignored, so that a long chain cannot use up a database's grace period. */
export const orderedStopMsMax = stopAllMsMax / 2;

interface Workload {
  readonly assignment: { readonly spec: TaskSpec };
  /** Null unless the workload is already stopping. */
  readonly ending: object | null;
}

/** Selects the workloads that no running workload depends on. In a cycle, it selects all. */
export function nextToStop<One extends Workload>(running: readonly One[]): readonly One[] {
  const needed = new Set(
    running.flatMap(({ assignment: { spec } }) =>
      [...(spec.stop_before ?? []), ...Object.keys(spec.links ?? {})].filter(
        (name) => name !== serviceOf(spec),
      ),
    ),
  );
  const next = running.filter(
    ({ assignment: { spec }, ending }) => ending !== null || !needed.has(serviceOf(spec)),
  );
  return next.length > 0 ? next : running;
}

function serviceOf({ lifetime, name = '' }: TaskSpec): string {
  return lifetime === 'service' ? name : '';
}

/**
 * Whether a replica stays assigned to its node during a reboot, because its data or its project is there. The
 * node can then start it again even if no controller is reachable.
 */
export function staysDuringReboot(spec: TaskSpec): boolean {
  const hasData = mountedVolumesOf(spec).length + hostMountsOf(spec).length > 0;
  return hasData || spec.project_network !== undefined;
}
