/** Selects the mounts that give a job the same paths as on the machine where it was submitted. */
import { isInside, type Shares } from '../../../domain/nodes/shares.ts';
import { checkMountPoints } from '../../../domain/tasks/mount-points.ts';
import type { HostMount } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { quoteWord } from '../../../tasks/arrays/model/placeholders.ts';

export interface JobPath {
  readonly path: string;
  readonly real_path: string;
  readonly need: 'write' | 'read' | 'optional';
}

const isMountPoint = (path: string) =>
  !checkMountPoints({ volumes: [], mounts: [path], hasImage: false });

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
 */
export function planMounts(shares: Shares, paths: readonly JobPath[], owner: string) {
  const invisible: string[] = [];
  const all = paths.flatMap((wanted) => {
    const { path, real_path: real, need } = wanted;
    const around = mountAround(shares, real);
    const mount = around && need === 'read' ? { ...around, writable: false } : around;
    if (mount && (mount.writable || need !== 'write')) {
      // A symbolic link outside the shares does not exist in the sandbox, so a mount takes its place.
      const link = {
        ...mount,
        source: mount.source + real.slice(mount.target.length),
        target: path,
      };
      return path === real ? [mount] : [mount, link];
    }
    if (need !== 'optional') throw notShared(wanted, owner);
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

function notShared({ real_path: path, need }: JobPath, owner: string): MusterError {
  const name =
    path
      .slice(path.lastIndexOf('/') + 1)
      .replace(/[^\w.-]/g, '-')
      .replace(/^[._-]+/, '') || 'files';
  const user = /^(user|key):/.test(owner)
    ? ` --user ${quoteWord(owner.replace(/^user:/, ''))}`
    : '';
  const flags = `--as ${name} --serve${need === 'write' ? ' --write --no-locks' : ''}${user}`;
  return new MusterError(
    'UNSATISFIABLE',
    `the job could not ${need === 'write' ? 'write to' : 'read'} ${path}`,
    {
      suggestion: isMountPoint(path)
        ? `share it: sudo muster shares create ${quoteWord(path)} ${flags}`
        : 'a job has its own system directories; use a directory in /home or /srv',
    },
  );
}
