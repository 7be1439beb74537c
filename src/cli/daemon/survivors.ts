/** Finds the processes of a node that outlive its daemon. */
import { readdir, readFile, readlink, realpath } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Cli } from '../cli.ts';

export interface Survivor {
  readonly pid: number;
  readonly kind: 'workloads' | 'gateway' | 'memory server';
}

/** Returns the running workloads and servers of the local node. Finds none on a system without procfs. */
export async function findSurvivors(cli: Cli): Promise<readonly Survivor[]> {
  const { externalAttemptsDirectory } = await cli.daemonCode.config();
  // The daemon may have used either spelling.
  const homes = [resolve(cli.home), await realpath(cli.home).catch(() => cli.home)];
  const roots = homes.flatMap((home) => [join(home, 'attempts'), externalAttemptsDirectory(home)]);
  const isInAttempt = (path: string) => roots.some((root) => path.startsWith(`${root}/active/`));
  const found: Survivor[] = [];
  for (const pid of (await readdir('/proc').catch(() => [])).map(Number).filter(Boolean)) {
    const words = (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).split('\0');
    const isServer = (name: string) =>
      words.some((word, index) => word === name && homes.includes(words[index + 1]));
    const directory = await readlink(`/proc/${pid}/cwd`).catch(() => '');
    // A runner works in the attempts directory, wherever its command goes.
    const isRunner = roots.includes(directory);
    if (isServer('__gateway')) found.push({ pid, kind: 'gateway' });
    else if (isServer('__memory')) found.push({ pid, kind: 'memory server' });
    else if (isRunner || [directory, ...words].some(isInAttempt))
      found.push({ pid, kind: 'workloads' });
  }
  return found;
}

/** Returns a clause such as `its gateway and workloads still run`. */
export function survivorsText(survivors: readonly Survivor[]): string {
  const kinds = [...new Set(survivors.map(({ kind }) => kind))].toSorted();
  const verb = kinds.length > 1 || kinds.includes('workloads') ? 'run' : 'runs';
  return `its ${new Intl.ListFormat('en-GB').format(kinds)} still ${verb}`;
}
