/** Builds the baseline: the oldest commit whose clusters and backups every later version must accept. */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** The formats of 0.1.0. Never move it to make a test pass, because that abandons existing clusters. */
const baselineCommit = 'd6a0ad018d51c64d02974b9d7bb01b74eb647f94';

export const root = join(import.meta.dirname, '..', '..', '..');
const execute = promisify(execFile);

/** Rejects if this repository lacks the commit. */
export async function checkOutBaseline(clone: string): Promise<void> {
  await execute('git', ['clone', '--quiet', '--shared', '--no-checkout', root, clone]);
  await execute('git', ['-C', clone, 'checkout', '--quiet', baselineCommit]).catch(
    (cause: unknown) => {
      throw new Error('this clone lacks the baseline commit: run git fetch --unshallow', { cause });
    },
  );
}

/** Writes the baseline's unsigned executable to `path`. */
export async function buildBaseline(path: string): Promise<void> {
  const clone = `${path}.clone`;
  await checkOutBaseline(clone);
  // With another lock file, the launcher installs the baseline's own dependencies and runtime.
  const lockOf = (directory: string) => readFileSync(join(directory, 'package-lock.json'), 'utf8');
  if (lockOf(clone) === lockOf(root))
    symlinkSync(join(root, 'node_modules'), join(clone, 'node_modules'));
  // The console and the documentation store nothing, so today's builds serve.
  symlinkSync(join(root, 'dist'), join(clone, 'dist'));
  const build = ['tools/launch/run.js', 'src/main.ts', '__program', 'linux-x64', path];
  await execute('node', build, { cwd: clone });
  rmSync(clone, { recursive: true });
}
