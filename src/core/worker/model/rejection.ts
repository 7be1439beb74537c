/** The rules by which a worker rejects an assignment, whatever the controller has decided. */

import { formatLevels } from '../../../domain/runtimes/isolation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { accessConflicts } from '../../../domain/tasks/storage-spec.ts';
import { lentRule, usesHost } from '../../scheduler/placement/container-demand.ts';
import { type Demand, engineRule } from '../../scheduler/placement/demand.ts';
import { consentRefusal, providesPackages } from '../../scheduler/placement/isolation-gap.ts';
import { networkRefusal, roleRefusal } from '../../scheduler/placement/node-policy.ts';
import type { Lending } from './lending.ts';
import type { Reservations } from './reservations.ts';
import { mayRun, type TrackedAttempt } from './tracked-attempt.ts';

/** Why attempts are rejected and stopped after the input `stop_all`. */
export const shutdownReason = 'the node is shutting down';

interface WorkerState {
  readonly lending: Lending;
  readonly reservations: Pick<Reservations, 'shortage'>;
  readonly attempts: ReadonlyMap<string, TrackedAttempt>;
  readonly hasLease: boolean;
  readonly isStoppingAll: boolean;
}

/** Returns the first reason for which the worker cannot accept the assignment, or null. */
export function rejectionReason(
  { lending, reservations, attempts, hasLease, isStoppingAll }: WorkerState,
  assignment: Assignment,
  demand: Demand,
): string | null {
  const { spec } = assignment;
  const { driver, isolationLevels: needed } = demand;
  const { capacity, closedReason, drivers, isolationLevels, policy } = lending;
  if (isStoppingAll) return shutdownReason;
  if (closedReason !== null) return closedReason;
  if (lending.isLent && usesHost(spec)) return lentRule;
  if (isolationLevels.size === 0) return 'the node offers no isolation level';
  const shortage = reservations.shortage(assignment, demand, capacity);
  if (shortage !== null) return shortage;
  const busyVolume = demand.volumes.find((name) => volumeUsers(attempts, name, demand).length > 0);
  if (busyVolume !== undefined) return `volume ${busyVolume} is still in use on the node`;
  if (!drivers.has(driver)) return `driver ${driver} is not available`;
  if (needed?.length === 0) return engineRule;
  if (needed && !needed.some((level) => isolationLevels.has(level))) {
    return `isolation level ${formatLevels(needed, ' or ')} is not available`;
  }
  if (spec.packages && !providesPackages(lending)) return 'packages need a sandbox';
  if (spec.on_disconnect === 'exclusive' && !hasLease) {
    return 'the node holds no lease';
  }
  return (
    consentRefusal(lending, demand) ??
    roleRefusal(policy, demand.role) ??
    networkRefusal(policy, isolationLevels, demand)
  );
}

/** The controller does not track the volumes of orphans, or of superseded attempts that are stopping. */
export function volumeUsers(
  attempts: ReadonlyMap<string, TrackedAttempt>,
  name: string,
  { volumeAccess }: Demand,
): readonly TrackedAttempt[] {
  return [...attempts.values()].filter(
    (one) =>
      mayRun(one) &&
      one.demand.volumes.includes(name) &&
      accessConflicts(one.demand.volumeAccess, volumeAccess),
  );
}
