/** Runs the external programs that build a release. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** The root directory of the repository. */
export const root = join(import.meta.dirname, '..', '..');

/** Runs a program in the repository and returns its standard output. An error includes its standard error. */
export async function run(program: string, args: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd: root, maxBuffer: 64 << 20 })).stdout;
  } catch (cause) {
    if (!(cause instanceof Error && 'code' in cause && cause.code === 'ENOENT')) throw cause;
    throw new Error(
      `${program} is not installed; install it, or select other artefacts with --artefact`,
      { cause },
    );
  }
}
