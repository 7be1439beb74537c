/** Separates the measured load of a GPU from its constant properties. */

const loadFields = [
  'memory_used_bytes',
  'memory_free_bytes',
  'utilization',
  'temperature',
  'power_watts',
  'processes',
] as const;

/** The last sample of a node that has gone says nothing about the load of its GPUs now. */
export function withoutLoad<Gpu extends Partial<Record<(typeof loadFields)[number], unknown>>>(
  gpu: Gpu,
): Gpu {
  const idle = { ...gpu };
  for (const field of loadFields) delete idle[field];
  return idle;
}
