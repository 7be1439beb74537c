/** Describes the versions that an installation contains. */

import { createHash } from 'node:crypto';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { InstalledPackages } from '../../../domain/tasks/outcome.ts';
import { type InstalledList, installedEntriesMax } from '../model/link-messages.ts';
import { normalised } from '../model/requirements.ts';

const nameOf = (entry: string) => normalised(/^(?:pip:|.*::)?([\w.-]*)/.exec(entry)?.[1] ?? '');

/**
 * Returns `NAME=VERSION` for conda packages and `pip:NAME==VERSION` for the others.
 * @param conda The lines of the lock.
 * @param listed What the Python environment reports: such entries, and where its packages came from.
 */
export function installedListOf(
  conda: readonly string[],
  listed: readonly string[],
): InstalledList {
  const fromConda = conda.flatMap((line) => {
    const [, name, version] = /([^/]+)-([^-/]+)-[^-/]+$/.exec(line.replace(/#.*/, '')) ?? [];
    return name === undefined ? [] : [`${name}=${version}`];
  });
  const keyOf = (entry: string) => `${nameOf(entry)} ${entry.replace(/.*=/, '')}`;
  const known = new Set(fromConda.map(keyOf));
  const others = listed.filter((entry) => !known.has(keyOf(entry)));
  const versions = [...fromConda.toSorted(), ...others]
    .filter((entry) => /^(pip:)?[\w.-]{1,100}==?[\w.!+-]{1,90}$/.test(entry))
    .slice(0, installedEntriesMax);
  const identity = JSON.stringify([conda.toSorted(), listed]);
  return { sha256: createHash('sha256').update(identity).digest('hex'), versions };
}

/**
 * Returns the part that each task's record keeps: a short list completely, or else the requested packages.
 * @param requested Conda specs and requirements.
 */
export function summaryOf(
  { sha256, versions }: InstalledList,
  requested: readonly string[],
): InstalledPackages {
  const names = new Set(['python', ...requested.map(nameOf)]);
  const { packageVersionsMax: countMax } = taskLimits;
  const shown =
    versions.length <= countMax ? versions : versions.filter((entry) => names.has(nameOf(entry)));
  return { sha256, count: versions.length, versions: shown.slice(0, countMax) };
}
