/** Selects the mounts that give a job the same paths as on the machine where it was submitted. */

import { quoteWord } from '../../../core/tasks/arrays/model/placeholders.ts';
import { isInside, type Shares } from '../../../domain/nodes/shares.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { checkMountPoints } from '../../../domain/tasks/mount-points.ts';
import type { HostMount } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';

export interface JobPath {
  readonly path: string;
  readonly real_path: string;
  /**
   * A `named` path appears in the script, which may read or write it. `software` is on a search path. A
   * `hint` is read-only, and is left out if the job could not afford its mount.
   */
  readonly need: 'write' | 'read' | 'optional' | 'named' | 'software' | 'hint';
  /** The search path that contains the software. */
  readonly variable?: string;
}

export const isMountPoint = (path: string) =>
  !checkMountPoints({ volumes: [], mounts: [path], hasImage: false });

export const canMountAll = (mounts: readonly HostMount[]) =>
  mounts.length <= taskLimits.mountsPerTaskMax &&
  !checkMountPoints({ volumes: [], mounts: mounts.map(({ target }) => target), hasImage: false });

const outermostFirst = (a: HostMount, b: HostMount) =>
  a.target.length - b.target.length || Number(b.writable) - Number(a.writable);

/** Returns the best share around a path: writable, named and outermost, in that order. */
function mountAround(shares: Shares, path: string): HostMount | undefined {
  const {
    directories = [],
    writable_directories: writable = [],
    named_directories: named = {},
  } = shares;
  const rank = (mount: HostMount) =>
    (mount.writable ? 0 : 2) + Number(mount.source === mount.target);
  return directories
    .filter((target) => isInside(path, target) && isMountPoint(target))
    .map((target) => ({
      source: Object.keys(named).find((name) => named[name] === target) ?? target,
      target,
      writable: writable.includes(target),
    }))
    .toSorted((a, b) => rank(a) - rank(b) || outermostFirst(a, b))[0];
}

/**
 * Throws UNSATISFIABLE if a required path is not shared.
 * @param owner The submitter, for the suggested command.
 * @param canServe Whether the submitting node runs as root.
 */
export function planMounts(
  shares: Shares,
  paths: readonly JobPath[],
  owner: string,
  canServe = true,
) {
  const invisible: string[] = [];
  // The submitter may have a grant only for reading these shares.
  const readOnly = paths
    .filter(({ need }) => need === 'read')
    .map(({ real_path: real }) => mountAround(shares, real)?.target);
  const all = paths.flatMap((wanted) => {
    const { path, real_path: real, need } = wanted;
    const around = mountAround(shares, real);
    const isRead =
      need === 'named'
        ? readOnly.includes(around?.target)
        : need !== 'write' && need !== 'optional';
    const mount = around && isRead ? { ...around, writable: false } : around;
    if (mount && (mount.writable || need !== 'write')) {
      // A symbolic link outside the shares does not exist in the sandbox, so a mount takes its place.
      const [from, to] = need === 'named' ? linkOf(path, real, mount.target) : [path, real];
      const link = {
        ...mount,
        source: mount.source + to.slice(mount.target.length),
        target: from,
      };
      return path === real ? [mount] : [mount, link];
    }
    if (need !== 'optional' && need !== 'hint') throw notShared(wanted, owner, canServe);
    invisible.push(path);
    return [];
  });
  const mounts: HostMount[] = [];
  for (const mount of all.toSorted(outermostFirst)) {
    const covers = ({ target, writable }: HostMount) =>
      isInside(mount.target, target) && (writable || !mount.writable);
    if (!mounts.some(covers)) mounts.push(mount);
  }
  // On another node, the same path could be a different directory. Only a name identifies the same files.
  return { mounts, invisible, isLocal: mounts.some(({ source }) => source.startsWith('/')) };
}

const basename = (path: string) => path.slice(path.lastIndexOf('/') + 1);
const dirname = (path: string) => path.slice(0, path.lastIndexOf('/'));

/** Returns the directories that a sandbox creates in its own /work to hold these mount points. */
export function privateParentsOf(targets: readonly string[]): readonly string[] {
  const parentsOf = (path: string): string[] =>
    dirname(path).startsWith('/work/') ? [dirname(path), ...parentsOf(dirname(path))] : [];
  return [...new Set(targets.flatMap(parentsOf))].filter(
    (path) => !targets.some((target) => isInside(path, target)),
  );
}

/** Removes the common end of a path and its real path, which may be a file or may not exist. */
function linkOf(path: string, real: string, share: string): readonly [string, string] {
  return real !== share && basename(path) === basename(real) && isMountPoint(dirname(path))
    ? linkOf(dirname(path), dirname(real), share)
    : [path, real];
}

export const ignoreAdvice = (path: string) =>
  `if the job does not need it: export MUSTER_SLURM_IGNORE=${quoteWord(path)}`;

function notShared(
  { path: given, real_path: path, need, variable }: JobPath,
  owner: string,
  canServe: boolean,
): MusterError {
  const name =
    basename(path)
      .replace(/[^\w.-]/g, '-')
      .replace(/^[._-]+/, '') || 'files';
  const user = /^(user|key):/.test(owner)
    ? ` --user ${quoteWord(owner.replace(/^user:/, ''))}`
    : '';
  const write = canServe ? ' --write --no-locks' : ' --write';
  const access = need === 'write' ? write : need === 'named' ? ` [${write.trim()}]` : '';
  const command = (directory: string, as: string) =>
    canServe
      ? `muster shares create ${directory} --as ${as} --serve${access}${user}`
      : `muster shares create ${directory}${access}`;
  if (need === 'named')
    return new MusterError('UNSATISFIABLE', `the job uses ${path}, which is not shared`, {
      suggestion: `use a path in the working directory, or share a directory that contains it: ${command('DIR', 'NAME')}\n${ignoreAdvice(given)}`,
    });
  const advice = isMountPoint(path)
    ? `share it: ${command(quoteWord(path), name)}`
    : 'a job has its own system directories; use a directory in /home or /srv';
  if (need === 'software')
    return new MusterError(
      'UNSATISFIABLE',
      `the job loads software from ${path} through ${variable}, but it is not shared`,
      { suggestion: `${advice}\n${ignoreAdvice(given)}` },
    );
  return new MusterError(
    'UNSATISFIABLE',
    `the job could not ${need === 'write' ? 'write to' : 'read'} ${path}`,
    { suggestion: advice },
  );
}
