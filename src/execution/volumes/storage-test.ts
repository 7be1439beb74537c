/** Tries the programs behind backups, replication and served shares, in the sandboxes in which they run. */
import { once } from 'node:events';
import { openSync } from 'node:fs';
import type { StorageTest } from '../../domain/runtimes/self-test.ts';
import { MusterError } from '../../lib/errors.ts';
import { descriptor } from '../../lib/linux/mount-api.ts';
import { describeFailure, findProgram, findSftpServer } from '../../lib/system/programs.ts';
import { startShareSandbox } from '../mounts/share-sandbox.ts';
import { runSandboxed, type SandboxedCommand, systemPaths } from './job-sandbox.ts';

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

async function tryShares(signal: AbortSignal): Promise<void> {
  const [sshfs, server] = [findProgram('sshfs'), findSftpServer()];
  if (!sshfs || !server)
    throw new MusterError('UNSATISFIABLE', `${sshfs ? 'sftp-server' : 'sshfs'} is not installed`);
  using _ = descriptor(openSync('/dev/fuse', 'r+'));
  // The server exits at the end of its input.
  using tunnel = descriptor(openSync('/dev/null', 'r+'));
  const mounts = systemPaths.flatMap((it) => ['--ro-bind-try', it, it]);
  const command = ['sh', '-c', '"$0" --version && "$1"', sshfs, server];
  const { child, errors } = await startShareSandbox([...mounts, '--', ...command], tunnel);
  await once(child, 'close', { signal }).finally(() => child.kill('SIGKILL'));
  if (child.exitCode !== 0)
    throw new MusterError('UNAVAILABLE', 'the sandbox of a share failed', { details: errors() });
}
