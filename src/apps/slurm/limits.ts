/** Resource limits of Slurm's commands. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const slurmLimits = {
  /**
   * Jobs from `sbatch` and `srun` whose numbers are stored. At the limit, the oldest finished jobs of the
   * owner with the most are forgotten. One owner's unfinished jobs may use half.
   */
  slurmJobsMax: 20_000,
  /** Elements of a job array from `sbatch`. */
  slurmArrayElementsMax: 100_000,
  /** Paths of one job that `sbatch` and `srun` check against the shares. */
  slurmPathsMax: 256,
} as const;
