/** Runs writer-guard.sh for each writer lease, so that its expiry stops the writers without a daemon. */
import { once } from 'node:events';
import { basename, join } from 'node:path';
import { readControl } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { readProcessTable } from '../../lib/system/process-table.ts';
import { startProgram, systemPath } from '../../lib/system/programs.ts';
import { attemptName } from '../process/attempt.ts';
import { leaseEnd } from '../process/runner.ts';
import { type CopiesDeps, frozenList } from './copies.ts';
import type { WriterGuard } from './model/jobs.ts';
import guardScript from './writer-guard.sh' with { type: 'text' };

/** This directory is next to the volumes. No volume can have such a name. */
const guardsDirectory = '.guards';

/** See `VolumeJobs.setGuards`. */
export async function setGuards(
  { volumes, driver }: CopiesDeps,
  guards: readonly WriterGuard[],
): Promise<void> {
  // Convert the times first, so that a slow disk cannot lengthen a lease.
  const renewals = guards.flatMap(({ id, renewal }) =>
    renewal ? { id, attempts: renewal.attempts, end: leaseEnd(renewal.remainingMs) } : [],
  );
  using _ = await volumes.lock([guardsDirectory]);
  using parent = await Directory.create(volumes.path, 0o711);
  await parent.makeDirectory(guardsDirectory, 0o700);
  using all = parent.openDirectory(guardsDirectory);
  for (const name of await all.list())
    if (!guards.some(({ id }) => id === name)) await all.removeTreeSafely(name);
  for (const { id, attempts, end } of renewals) {
    const pids = await Promise.all(
      attempts.map(async (key) => (await driver.pidsOf?.(attemptName(key))) ?? []),
    );
    const table = await readProcessTable(pids.flat());
    if (table.length === 0 && attempts.length > 0) continue;
    // The guard finds the descendants when it needs them.
    const listed = new Set(table.map(({ pid }) => pid));
    const processes = table
      .filter(({ parentPid }) => !listed.has(parentPid))
      .map(({ pid, startTicks }) => `${pid}:${startTicks}`);
    await all.makeDirectory(id, 0o700);
    using directory = all.openDirectory(id);
    await directory.replaceFile('lease', `${end} ${processes.join(' ')}\n`, 0o600);
    await ensureGuard(directory, join(volumes.path, frozenList));
  }
}

/** Starts a guard, unless one is running. An earlier daemon may have started it. */
async function ensureGuard(directory: Directory, frozenPath: string): Promise<void> {
  const path = directory.realPath();
  const pid = Number(readControl(path, 'pid'));
  if (readControl('/proc', `${pid}/cmdline`)?.includes(join(guardsDirectory, basename(path))))
    return;
  const guard = startProgram('sh', ['-c', guardScript, 'sh', path, frozenPath], {
    cwd: '/',
    env: { PATH: systemPath },
    detached: true,
    stdio: 'ignore',
  });
  await once(guard, 'spawn');
  guard.unref();
  await directory.replaceFile('pid', `${guard.pid}\n`, 0o600);
}
