/** The resources and the time that an ephemeral worker may use. */

type Environment = Readonly<Record<string, string | undefined>>;

export interface Allocation {
  readonly cpus: number;
  readonly memoryBytes: number;
  readonly remainingMs: number;
}

/**
 * Reads a Slurm job's allocation, which no cgroup enforces on many clusters. An unknown value is Infinity.
 * Slurm sets SLURM_JOB_END_TIME from version 23.02.
 */
export function slurmAllocation(env: Environment, wallMs: number): Allocation {
  const amount = (name: string) =>
    /^[1-9]\d{0,14}$/.test(env[name] ?? '') ? Number(env[name]) : Number.POSITIVE_INFINITY;
  const cpus = amount('SLURM_CPUS_ON_NODE');
  const mebibytes = Math.min(amount('SLURM_MEM_PER_NODE'), amount('SLURM_MEM_PER_CPU') * cpus);
  return {
    cpus,
    memoryBytes: mebibytes * 2 ** 20,
    remainingMs: amount('SLURM_JOB_END_TIME') * 1000 - wallMs,
  };
}

/** How long before the end of its wall time a worker starts to hand back its tasks. */
export function wallTimeMarginMs(wallTimeMs: number): number {
  return Math.min(30_000, Math.ceil(wallTimeMs / 4));
}
