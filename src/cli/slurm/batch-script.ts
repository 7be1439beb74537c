/** Keeps `muster run` from ignoring the `#SBATCH` lines of a script. */
import { readFileSync, statSync } from 'node:fs';
import { directivesOf } from '../../apps/slurm/model/options.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import { quoteWord } from '../../core/tasks/arrays/model/placeholders.ts';

/** Slurm's default limit. */
const scriptBytesMax = 4 << 20;

/** Throws INVALID_ARGUMENT if the command runs a local batch script, directly or with a shell. */
export function rejectBatchScript([program = '', ...args]: readonly string[]): void {
  const isShell = /(^|\/)(ba|da|z|k)?sh$/.test(program);
  if (isShell && args.some((word) => /^-\w*c$/.test(word))) return;
  const path = isShell ? args.find((word) => !word.startsWith('-')) : program;
  if (path === undefined || !hasDirectives(path)) return;
  throw invalid(
    `${path} has #SBATCH lines, which muster run does not apply`,
    `submit it with: muster sbatch ${quoteWord(path)}; to ignore the lines, run it with sh -c`,
  );
}

function hasDirectives(path: string): boolean {
  try {
    const stats = statSync(path);
    return (
      stats.isFile() &&
      stats.size <= scriptBytesMax &&
      directivesOf(readFileSync(path, 'latin1')).length > 0
    );
  } catch {
    // The program may exist only on the node.
    return false;
  }
}
