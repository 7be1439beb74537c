/** Builds the executable whose commands the benchmarks time. */
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { subprocessArguments } from '../../src/lib/subprocess.ts';

/** An executable to measure instead of these sources, such as the build of an earlier commit. */
export const givenExecutable = process.env['MUSTER_BENCH_PROGRAM'];

/** Returns the path of a new executable in `directory`. It is machine code, as in a release. */
export function buildMuster(directory: string): string {
  const path = join(directory, 'muster');
  if (givenExecutable !== undefined) {
    copyFileSync(givenExecutable, path);
    return path;
  }
  const program = subprocessArguments('__program', import.meta.resolve('../../src/main.ts'));
  // The executable embeds the console and the documentation, which a new clone has not built yet.
  const steps = [
    ['tools/console.ts'],
    ['tools/site.ts', '--if-changed'],
    [...program, `linux-${process.arch}`, path, '--aot'],
  ];
  for (const args of steps)
    execFileSync(process.execPath, args, { cwd: join(import.meta.dirname, '../..') });
  return path;
}
