/** Which tasks a node's lack of memory or disk space interrupts, instead of failing them. */
import type { Shortage } from './outcome.ts';
import type { TaskSpec } from './spec.ts';

export const shortageNames: Readonly<Record<Shortage, string>> = {
  memory: 'memory',
  disk: 'disk space',
  gpu_memory: 'GPU memory',
};

/** A job counts as alone if the others use less than this fraction of the node's memory. */
export const companyFractionMin = 0.1;

/** Whether the task's memory is bounded, so that exceeding the bound is its own fault. */
export function hasMemoryLimit({ resources, limits, isolation }: TaskSpec): boolean {
  return (limits?.memory_bytes ?? resources?.memory_bytes) !== undefined || isolation === 'microvm';
}

/** Replicas have a restart policy, ranks end together, and a terminal cannot be resumed. */
export function isInterruptedByShortage({ lifetime, nodes, terminal }: TaskSpec): boolean {
  return lifetime !== 'service' && nodes === undefined && terminal !== true;
}
