/** Wraps the command of a job with `--mpi` in the script that starts it. */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { compactScript } from '../../../lib/command-text.ts';
import mpiScript from './mpi.sh' with { type: 'text' };

/** Returns the command that a rank runs. */
export function rankCommand({ mpi }: TaskSpec, command: readonly string[]): readonly string[] {
  return mpi ? ['/bin/sh', '-c', compactScript(mpiScript), 'sh', ...command] : command;
}
