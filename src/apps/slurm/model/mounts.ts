/** Selects the mounts that give a job the same paths as on the machine where it was submitted. */

import { quoteWord } from '../../../core/tasks/arrays/model/placeholders.ts';
import { servingOf } from '../../../domain/nodes/served-shares.ts';
import { isInside, type Shares } from '../../../domain/nodes/shares.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { checkMountPoints } from '../../../domain/tasks/mount-points.ts';
import type { HostMount } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';

export interface JobPath {
  readonly path: string;
  readonly real_path: string;
  /** An `optional` path is mounted, with as much access as the submitter has, if it is shared. */
  readonly need: 'write' | 'read' | 'optional';
  /** Whether the submitting machine has the path, which then never stands for the files of another node. */
  readonly exists: boolean;
}

/** A share at its usual path. */
export interface Offer {
  readonly source: string;
  readonly target: string;
  readonly writable: boolean;
  readonly isRemote: boolean;
}

const isMountPoint = (path: string) =>
  !checkMountPoints({ volumes: [], mounts: [path], hasImage: false });

export const canMountAll = (mounts: readonly HostMount[]) =>
  mounts.length <= taskLimits.mountsPerTaskMax &&
  !checkMountPoints({ volumes: [], mounts: mounts.map(({ target }) => target), hasImage: false });

/** On another node, the same path could be a different directory. Only a name identifies the same files. */
export const isLocal = (mounts: readonly HostMount[]) =>
  mounts.some(({ source }) => source.startsWith('/'));

const outermostFirst = (a: HostMount, b: HostMount) =>
  a.target.length - b.target.length || Number(b.writable) - Number(a.writable);

/** Returns the shares of a node, outermost first. Another node offers only those that it serves. */
export function offersOf(shares: Shares, isRemote: boolean): readonly Offer[] {
  const { directories = [], named_directories: named = {} } = shares;
  return directories
    .filter((target) => isMountPoint(target) && (!isRemote || shares.served_directories?.[target]))
    .map((target) => ({
      source: Object.keys(named).find((name) => named[name] === target) ?? target,
      target,
      writable: shares.writable_directories?.includes(target) === true,
      isRemote,
    }))
    .toSorted(outermostFirst);
}

/**
 * Returns the best mount around a path: permitted, writable, named and outermost, in that order. A required
 * mount is returned even if it is not permitted, so that admission reports the missing grant.
 */
function mountAround(
  offers: readonly Offer[],
  { real_path: path, need, exists }: JobPath,
  isPermitted: (mount: HostMount) => boolean,
): HostMount | undefined {
  const around = offers.filter(({ target }) => isInside(path, target));
  const isOwn = exists || around.some(({ isRemote }) => !isRemote);
  const modes = { write: [true], read: [false], optional: [true, false] }[need];
  const rank = (mount: HostMount) => (mount.writable ? 0 : 2) + Number(isLocal([mount]));
  const mounts = around
    .filter(({ isRemote }) => isRemote !== isOwn)
    .flatMap(({ source, target, writable: isWritable }) =>
      modes.filter((mode) => isWritable || !mode).map((writable) => ({ source, target, writable })),
    )
    .toSorted((a, b) => rank(a) - rank(b) || outermostFirst(a, b));
  return mounts.find(isPermitted) ?? (need === 'optional' ? undefined : mounts[0]);
}

/** Returns the mounts for a job's own paths, and the paths that no share contains. */
export function planMounts(
  offers: readonly Offer[],
  paths: readonly JobPath[],
  isPermitted: (mount: HostMount) => boolean,
) {
  const missing: JobPath[] = [];
  const all = paths.flatMap((wanted) => {
    const { path, real_path: real } = wanted;
    const mount = mountAround(offers, wanted, isPermitted);
    if (!mount) missing.push(wanted);
    if (!mount || path === real) return mount ?? [];
    // A symbolic link outside the shares does not exist in the sandbox, so a mount takes its place.
    return [
      mount,
      { ...mount, source: mount.source + real.slice(mount.target.length), target: path },
    ];
  });
  const mounts: HostMount[] = [];
  for (const mount of all.toSorted(outermostFirst)) {
    const covers = ({ target, writable }: HostMount) =>
      isInside(mount.target, target) && (writable || !mount.writable);
    if (!mounts.some(covers)) mounts.push(mount);
  }
  return { mounts, missing };
}

/** Omits the shares of other nodes that would appear in place of a directory of the submitting machine. */
export function withoutShadowing(
  offers: readonly Offer[],
  paths: readonly JobPath[],
): readonly Offer[] {
  const own = [
    ...offers.flatMap(({ isRemote, target }) => (isRemote ? [] : target)),
    ...paths.flatMap(({ exists, path }) => (exists ? path : [])),
  ];
  return offers.filter(
    ({ isRemote, target }) => !isRemote || !own.some((path) => isInside(path, target)),
  );
}

/** Returns the writable shares that a script mentions, but that its job mounts read-only. */
export function readOnlyInScript(
  script: string,
  mounts: readonly HostMount[],
  offers: readonly Offer[],
): readonly Offer[] {
  return offers.filter(
    ({ source, target, writable }) =>
      writable &&
      script.includes(target) &&
      mounts.some((it) => it.source === source && it.target === target && !it.writable),
  );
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

function unreachable(paths: readonly JobPath[], suggestion: string): MusterError {
  const problems = paths.map(
    ({ real_path: path, need }) => `${need === 'write' ? 'write to' : 'read'} ${path}`,
  );
  return new MusterError('UNSATISFIABLE', `the job could not ${problems.join(', or ')}`, {
    suggestion,
  });
}

export const notInherited = (paths: readonly JobPath[]): MusterError =>
  unreachable(
    paths,
    'a job passes on only its own shares; list the directory in MUSTER_SLURM_WRITABLE when you submit the first job',
  );

interface Submitter {
  readonly owner: string;
  readonly home: string | undefined;
  /** Whether the submitting node runs as root. */
  readonly canServe: boolean;
}

const userFlagOf = (owner: string) => ` --user ${quoteWord(owner.replace(/^user:/, ''))}`;

/** Derives an unused share name from a path, and adds it to `names`. */
function takeName(names: Set<string>, path: string): string {
  const stem =
    basename(path)
      .replace(/[^\w.-]/g, '-')
      .replace(/^[._-]+/, '') || 'files';
  let name = stem;
  for (let count = 2; names.has(name); count++) name = `${stem}-${count}`;
  names.add(name);
  return name;
}

/** Returns the error for a job that needs other nodes, if its own node fails to serve one of the mounts. */
export function notServable(mounts: readonly HostMount[], shares: Shares): MusterError | undefined {
  for (const { source, target } of mounts) {
    const { obstacle } = servingOf(shares, source) ?? {};
    if (obstacle)
      return new MusterError(
        'UNSATISFIABLE',
        `the job needs other nodes, which cannot use ${target}`,
        {
          details: obstacle.reason,
          suggestion: 'have an admin correct that, and then share the directory again',
        },
      );
  }
  return undefined;
}

/** Returns the error for a job that needs other nodes, but has mounts that only its own node offers. */
export function notServed(
  mounts: readonly HostMount[],
  offers: readonly Offer[],
  { owner, home, canServe }: Submitter,
): MusterError {
  const names = new Set(offers.map(({ source }) => source));
  const local = offers.filter(
    (offer) => isLocal([offer]) && mounts.some(({ source }) => isInside(source, offer.source)),
  );
  const advice = local.map(({ target, writable }) => {
    const user = home && isInside(home, target) ? userFlagOf(owner) : '';
    const flags = `--as ${takeName(names, target)} --serve${writable ? ' --write' : ''}${user}`;
    return `an admin can serve it: muster shares create ${quoteWord(target)} ${flags}`;
  });
  const paths = local.map(({ target }) => target).join(' and ');
  return new MusterError(
    'UNSATISFIABLE',
    `the job needs other nodes, which cannot reach ${paths}`,
    {
      suggestion: canServe
        ? advice.join('\n')
        : 'only a node that runs as root serves its shares; see: muster setup --help',
    },
  );
}

/** Returns one error for all required paths that are not shared, with the commands that share them. */
export function notShared(
  missing: readonly JobPath[],
  offers: readonly Offer[],
  { owner, home, canServe }: Submitter,
): MusterError {
  const paths = missing.filter(
    ({ real_path: path }, at) => !missing.slice(0, at).some((one) => isInside(path, one.real_path)),
  );
  const names = new Set(offers.map(({ source }) => source));
  const advice = paths.map(({ real_path: path, need }) => {
    if (!isMountPoint(path))
      return 'a job has its own system directories; use a directory in /home or /srv';
    const name = takeName(names, path);
    const write = need === 'write' ? ' --write' : '';
    const flags = canServe ? ` --as ${name} --serve${write}${userFlagOf(owner)}` : write;
    return `an admin can share it: muster shares create ${quoteWord(path)}${flags}`;
  });
  // That command does not share the home of root.
  if (canServe && home && home !== '/root' && paths.some(({ path }) => isInside(path, home)))
    advice.push('or share your home directory yourself: muster slurm install ~/.local/bin');
  return unreachable(paths, advice.join('\n'));
}
