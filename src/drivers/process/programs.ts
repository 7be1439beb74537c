/** Finds the system programs that the exec driver uses. */
import { access, constants } from 'node:fs/promises';
import { join } from 'node:path';
import { succeeds } from '../../lib/errors.ts';
import { type Programs, programNames } from './host-types.ts';

/** The locations of system programs on standard Linux, Termux on Android, and NixOS. */
export const defaultProgramDirectories = [
  '/usr/local/bin',
  '/usr/bin',
  '/bin',
  '/usr/local/sbin',
  '/usr/sbin',
  '/sbin',
  '/data/data/com.termux/files/usr/bin',
  '/run/current-system/sw/bin',
];

/** Searches the directories in order. */
export async function findPrograms(
  directories: readonly string[] = defaultProgramDirectories,
): Promise<Programs> {
  const find = async (name: string) => {
    for (const directory of directories) {
      const candidate = join(directory, name);
      const isExecutable = await succeeds(access(candidate, constants.X_OK));
      if (isExecutable) return candidate;
    }
    return undefined;
  };
  const found = await Promise.all(programNames.map(async (name) => [name, await find(name)]));
  // `found` has one entry for each name.
  return Object.fromEntries(found) as Programs;
}
