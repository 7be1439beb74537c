/** Tries the programs behind backups, replication and served shares, in the sandboxes in which they run. */
import type { StorageTest } from '../../domain/runtimes/self-test.ts';
import { MusterError } from '../../lib/errors.ts';
import { describeFailure } from '../../lib/system/programs.ts';
import { tryShares } from '../mounts/remote-mounts.ts';
import { runSandboxed, type SandboxedCommand } from './job-sandbox.ts';

const testMsMax = 30_000;

/** Never rejects. */
export async function testStorage(): Promise<StorageTest[]> {
  const signal = AbortSignal.timeout(testMsMax);
  const run = (command: SandboxedCommand['command'], setsOwners = false) =>
    runSandboxed({ command, mounts: [], setsOwners }, { signal });
  const rsync = run(['rsync', '--archive', '/etc/', '/tmp/copy'], true);
  const trials = {
    'volume backups': [
      run(['tar', '-c', '--xattrs', '-C', '/tmp', '.']),
      run(['restic', 'version']),
      rsync,
    ],
    replication: [rsync],
    ...(process.getuid?.() === 0 && { 'served shares': [tryShares(signal)] }),
  };
  const results = Object.entries(trials).map(async ([feature, steps]) => {
    const problems = await Promise.all(steps.map((step) => step.then(() => [], problemOf)));
    return { feature, problems: [...new Set(problems.flat())] };
  });
  return await Promise.all(results);
}

function problemOf(error: unknown): string {
  const details = error instanceof MusterError && error.details;
  return details ? `${error.message}: ${details}` : describeFailure(error);
}
