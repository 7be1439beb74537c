/** Predicts whether stopping tasks would make room on a node. */
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { Candidate } from './candidate.ts';
import type { Demand } from './demand.ts';

/** Whether all the demands fit on the node together, once the `ended` tasks have left it. */
export function fitsWithout(
  node: Pick<Candidate, 'capacity' | 'reserved' | 'memoryFreeBytes' | 'attemptCount' | 'gpus'>,
  ended: readonly { readonly id: string; readonly demand: Demand }[],
  demands: readonly Pick<Demand, 'resources' | 'gpus'>[],
): boolean {
  const { capacity, reserved, memoryFreeBytes, attemptCount } = node;
  const added = (name: keyof Demand['resources']) =>
    demands.reduce((sum, { resources }) => sum + resources[name], 0) -
    ended.reduce((sum, { demand }) => sum + demand.resources[name], 0);
  if (
    added('milliCpus') > capacity.milliCpus - reserved.milliCpus ||
    added('memoryBytes') > Math.min(capacity.memoryBytes - reserved.memoryBytes, memoryFreeBytes) ||
    attemptCount - ended.length + demands.length > taskLimits.attemptsPerNodeMax
  )
    return false;
  const gpuDemands = demands.flatMap(({ gpus }) => gpus ?? []);
  if (gpuDemands.length === 0) return true;
  const gpus = node.gpus.without(new Set(ended.map(({ id }) => id)));
  return gpuDemands.every((demand, at) => {
    const uuids = gpus.pick(demand);
    if (uuids) gpus.reservations.reserve(`claim ${at}`, { uuids, memoryBytes: demand.memoryBytes });
    return uuids !== null;
  });
}
