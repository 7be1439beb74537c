/** Runs writer-guard.sh for each lease, so that an expired lease stops its writers without a daemon. */

import { once } from 'node:events';
import { constants } from 'node:fs';
import { basename, join } from 'node:path';
import { readControl } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { startSurvivor } from '../../lib/linux/workload-scope.ts';
import { unconfinedShell } from '../../lib/system/apparmor.ts';
import { readProcessTable } from '../../lib/system/process-table.ts';
import { systemPath } from '../../lib/system/programs.ts';
import { attemptName } from '../exec-driver/attempt.ts';
import { leaseEnd } from '../exec-driver/runner/runner.ts';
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
    const names = attempts.map(attemptName);
    const pids = await Promise.all(names.map(async (name) => (await driver.pidsOf?.(name)) ?? []));
    const table = await readProcessTable(pids.flat());
    // The guard finds the descendants when it needs them.
    const listed = new Set(table.map(({ pid }) => pid));
    const processes = table
      .filter(({ parentPid }) => !listed.has(parentPid))
      .map(({ pid, startTicks }) => `${pid}:${startTicks}`);
    await all.makeDirectory(id, 0o700);
    using directory = all.openDirectory(id);
    const starting = pids.some((own) => own.length === 0) ? 'starting' : '';
    const line = `${[end, ...processes, ...names, starting].join(' ')}\n`;
    // A full disk must not pause the writers. The guard reads only the first line.
    await directory.replaceFile('lease', line, 0o600).catch(async () => {
      await using file = await directory.openFile('lease', constants.O_WRONLY);
      await file.write(line);
    });
    await ensureGuard(directory, join(volumes.path, frozenList));
  }
}

/** Starts a guard, unless one is running. An earlier daemon may have started it. */
async function ensureGuard(directory: Directory, frozenPath: string): Promise<void> {
  const path = directory.realPath();
  const pid = Number(readControl(path, 'pid'));
  if (readControl('/proc', `${pid}/environ`)?.includes(join(guardsDirectory, basename(path))))
    return;
  // The paths are not arguments, so that `pkill -f muster` spares the guard.
  const guard = startSurvivor(...unconfinedShell('-c', guardScript), {
    cwd: '/',
    env: { PATH: systemPath, directory: path, frozen: frozenPath },
    stdio: 'ignore',
  });
  await once(guard, 'spawn');
  guard.unref();
  await directory.replaceFile('pid', `${guard.pid}\n`, 0o600);
}
