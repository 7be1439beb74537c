/** Definition of `muster slurm`. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

export function define(program: MusterCommand, run: Run): void {
  const slurm = group(
    program,
    'slurm',
    'use sbatch, squeue and Slurm’s other commands with Muster',
  );
  leaf(
    slurm,
    'install <directory>',
    'create sbatch, srun, squeue, sacct, scancel, sinfo and others',
    [
      ['muster slurm install ~/.local/bin', 'for yourself; offers to share your home directory'],
      ['sudo muster slurm install /usr/local/bin', 'for all users of this machine'],
    ],
  )
    .option('--share-home', 'share your home directory with your jobs without a prompt')
    .action(run(async () => (await import('./install.ts')).install));
}
