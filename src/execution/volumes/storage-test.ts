/** Tries the programs behind backups and replication in their sandboxes, and checks the support for NFS. */
import type { StorageTest } from '../../domain/runtimes/self-test.ts';
import { MusterError } from '../../lib/errors.ts';
import { describeFailure } from '../../lib/system/programs.ts';
import { nfsProblem } from '../mounts/nfs/support.ts';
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
      run(['rclone', 'version']),
      rsync,
    ],
    replication: [rsync],
  };
  const results = Object.entries(trials).map(async ([feature, steps]) => {
    const problems = await Promise.all(steps.map((step) => step.then(() => [], problemOf)));
    return { feature, problems: [...new Set(problems.flat())] };
  });
  const lacking = [...new Set([nfsProblem('server') ?? [], nfsProblem('client') ?? []].flat())];
  const shares = process.getuid?.() === 0 ? [{ feature: 'served shares', problems: lacking }] : [];
  return [...(await Promise.all(results)), ...shares];
}

function problemOf(error: unknown): string {
  const details = error instanceof MusterError && error.details;
  return details ? `${error.message}: ${details}` : describeFailure(error);
}
