/** Reads an assignment from a `task_assign` message, and derives its demand. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { parseTraceContext } from '../../../lib/request-context.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { type Demand, demandOf } from '../../scheduler/placement/demand.ts';

/** The worker's record of the attempt that the message assigns. */
export function assignmentOf({ task }: DataOf<'task_assign'>): Assignment {
  // The controller validated the spec at submission, and the control link authenticates the
  // controller.
  const spec = { ...(task.payload as TaskSpec), env: task.environment };
  const trace = parseTraceContext(task.traceparent, task.tracestate);
  return {
    taskId: task.task_id,
    attempt: task.attempt,
    spec,
    leaseMs: task.lease_ms,
    ...(task.timeout !== null &&
      task.timeout > (spec.timeout_ms ?? Infinity) && { extendedTimeoutMs: task.timeout }),
    ...(task.gpus === undefined ? {} : { gpus: task.gpus }),
    ...(task.account === undefined ? {} : { account: task.account }),
    ...(task.has_host_network && { hasHostNetwork: true }),
    ...(task.share_rights && { shareRights: task.share_rights }),
    ...(task.is_untrusted && { isUntrusted: true }),
    ...(task.series !== undefined && { series: task.series }),
    ...(task.own_inputs && { ownInputs: task.own_inputs }),
    ...(task.service_id !== undefined && { serviceId: task.service_id }),
    ...(task.bundle !== undefined && { bundle: task.bundle }),
    ...(task.bundle_wait_ms && { bundleWaitMs: task.bundle_wait_ms }),
    ...(task.interruption && { interruption: task.interruption }),
    ...(task.given_back && { givenBack: task.given_back }),
    ...(task.role === undefined ? {} : { role: task.role }),
    ...(task.host_paths && { hostPaths: task.host_paths }),
    ...(task.existing_volumes && { existingVolumes: task.existing_volumes }),
    ...(task.request_id !== undefined && { requestId: task.request_id }),
    ...(task.rendezvous && {
      rendezvous: {
        ...task.rendezvous,
        addresses: [...task.rendezvous.addresses],
        names: [...task.rendezvous.names],
      },
    }),
    ...(trace && { trace }),
  };
}

/** What the attempt needs from the node, given the account and the role that it runs for. */
export function demandOfAssignment({
  spec,
  account = '',
  role = 'submitter',
  hasHostNetwork = false,
}: Assignment): Demand {
  return demandOf(spec, null, { account, role, hasHostNetwork });
}
