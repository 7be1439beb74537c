/**
 * Compares lending rules with those that root has approved. On a node that was started as root, the
 * rules in effect can be stricter than the approved ones, but never looser.
 */

import { Hours } from '../../../../domain/nodes/hours.ts';
import type { LendingChange } from '../../../../domain/nodes/lending-change.ts';
import {
  closeActions,
  confirmedDigest,
  type LendingRules,
} from '../../../../domain/nodes/lending-rules.ts';
import {
  type ProjectPaths,
  projectPathsOf,
  type Serving,
  type Shares,
  unconfirmedPaths,
  type Writers,
} from '../../../../domain/nodes/shares.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { withExpiredPause } from './clock-rules.ts';

/**
 * A change that the machine's owner makes with the CLI. It names a single shared directory, because a list
 * of them would come from the daemon.
 */
export type OwnerChange =
  | { readonly rules: Omit<LendingChange, keyof Shares | 'confirmed_projects'> }
  | ProjectChange
  | {
      readonly share: string;
      readonly isWritable?: boolean;
      readonly writers?: Writers | undefined;
      readonly name?: string | undefined;
      readonly serving?: Serving | undefined;
    }
  | { readonly unshare: string };

/** Confirms a version of a project. A digest of null revokes its privileges and paths. */
export interface ProjectChange {
  readonly project: string;
  readonly digest: string | null;
  readonly privileged?: boolean;
  /** Added to the earlier paths, which the services outside this deployment and rollbacks still need. */
  readonly paths?: ProjectPaths['paths'];
  /** Those of `paths` that are written through bindfs. */
  readonly bindfsPaths?: readonly string[];
  /** Lets several containers write to `paths` where locks are unreliable, in later versions too. */
  readonly noLocks?: boolean;
}

/** The shares that are not restricted to a project. */
export type CommonShares = Omit<Shares, 'project_paths'>;

type ProjectRules = Pick<LendingRules, 'confirmed_projects' | 'project_paths'>;

export function changedProjects(
  before: ProjectRules,
  { project, digest, privileged, paths: wanted = {}, bindfsPaths = [], noLocks }: ProjectChange,
): ProjectRules {
  const { [project]: _digest, ...digests } = before.confirmed_projects ?? {};
  const { [project]: _paths, ...others } = before.project_paths ?? {};
  if (digest === null) return { confirmed_projects: digests, project_paths: others };
  const added = Object.fromEntries(unconfirmedPaths(before, project, wanted));
  const earlier = projectPathsOf(before, project);
  const paths = { ...earlier?.paths, ...added };
  const unchecked = earlier?.bindfs_paths?.filter((path) => wanted[path] !== 'write') ?? [];
  const unlocked = Object.keys(wanted).filter((path) => noLocks && wanted[path] === 'write');
  const locking = {
    bindfs_paths: [...unchecked, ...bindfsPaths],
    no_locks_paths: [...new Set([...(earlier?.no_locks_paths ?? []), ...unlocked])],
  };
  return {
    ...(privileged && { confirmed_projects: { ...digests, [project]: digest } }),
    ...(Object.keys(paths).length > 0 && {
      project_paths: { ...others, [project]: { digest, paths, ...locking } },
    }),
  };
}

const isAtMost = (value: number | null, max: number | null) =>
  (value ?? Infinity) <= (max ?? Infinity);
const isAtLeast = (value: number | null, min: number | null) => (value ?? 0) >= (min ?? 0);
const hoursOf = (text: string | null) => Hours.parse(text ?? 'mon-sun');

interface Comparison {
  readonly name: Exclude<keyof LendingRules, 'admins' | 'off_until'>;
  isWithin(rules: LendingRules, approved: LendingRules): boolean;
  /** The arguments of `muster` with which root approves the rule. */
  readonly command: string;
}

const comparisons: readonly Comparison[] = [
  {
    name: 'is_on',
    isWithin: (rules, approved) =>
      approved.is_on || (!rules.is_on && isAtMost(approved.off_until, rules.off_until)),
    command: 'lend on',
  },
  {
    name: 'hours',
    isWithin: (rules, { hours }) => hours === null || hoursOf(hours).covers(hoursOf(rules.hours)),
    command: 'lend set --hours HOURS',
  },
  {
    name: 'cpus',
    isWithin: (rules, approved) => isAtMost(rules.cpus, approved.cpus),
    command: 'lend set --cpus N',
  },
  {
    name: 'memory_bytes',
    isWithin: (rules, approved) => isAtMost(rules.memory_bytes, approved.memory_bytes),
    command: 'lend set --memory SIZE',
  },
  {
    name: 'mains_only',
    isWithin: (rules, approved) => rules.mains_only || !approved.mains_only,
    command: 'lend set --mains off',
  },
  {
    name: 'battery_min',
    isWithin: (rules, approved) => isAtLeast(rules.battery_min, approved.battery_min),
    command: 'lend set --battery PERCENT',
  },
  {
    name: 'temperature_max',
    isWithin: (rules, approved) => isAtMost(rules.temperature_max, approved.temperature_max),
    command: 'lend set --temperature DEGREES',
  },
  {
    name: 'idle_ms',
    isWithin: (rules, approved) => isAtLeast(rules.idle_ms, approved.idle_ms),
    command: 'lend set --idle DURATION',
  },
  {
    name: 'sleep_after_ms',
    isWithin: ({ sleep_after_ms: ms = null }, { sleep_after_ms: approvedMs = null }) =>
      isAtMost(approvedMs, ms),
    command: 'lend set --sleep-after DURATION',
  },
  {
    name: 'when_closed',
    isWithin: (rules, approved) =>
      closeActions.indexOf(rules.when_closed) >= closeActions.indexOf(approved.when_closed),
    command: 'lend set --when-closed ACTION',
  },
  {
    name: 'privileged',
    isWithin: (rules, approved) => !rules.privileged || approved.privileged === true,
    command: 'lend set --privileged on',
  },
  {
    name: 'confirmed_projects',
    isWithin: ({ confirmed_projects: projects = {} }, approved) =>
      Object.entries(projects).every(
        ([name, digest]) => confirmedDigest(approved, name) === digest,
      ),
    command: 'lend confirm PROJECT DIGEST',
  },
  {
    name: 'project_paths',
    isWithin: ({ project_paths: projects = {} }, approved) =>
      Object.entries(projects).every(
        ([name, { digest, paths, no_locks_paths: unlocked = [] }]) =>
          projectPathsOf(approved, name)?.digest === digest &&
          unlocked.every((path) =>
            projectPathsOf(approved, name)?.no_locks_paths?.includes(path),
          ) &&
          unconfirmedPaths(approved, name, paths).length === 0,
      ),
    command: 'lend confirm PROJECT DIGEST --write PATH',
  },
  {
    name: 'directories',
    isWithin: ({ directories = [] }, approved) =>
      directories.every((path) => approved.directories?.includes(path)),
    command: 'shares create DIR',
  },
  {
    name: 'writable_directories',
    isWithin: ({ writable_directories: writable = [] }, approved) =>
      writable.every((path) => approved.writable_directories?.includes(path)),
    command: 'shares create DIR --write',
  },
  {
    name: 'single_writer_directories',
    isWithin: (rules, { single_writer_directories: required = [] }) =>
      required.every(
        (path) =>
          !rules.writable_directories?.includes(path) ||
          rules.single_writer_directories?.includes(path),
      ),
    command: 'shares create DIR --write --no-locks',
  },
  {
    name: 'no_locks_directories',
    isWithin: ({ no_locks_directories: unlocked = [] }, approved) =>
      unlocked.every((path) => approved.no_locks_directories?.includes(path)),
    command: 'shares create DIR --write --no-locks',
  },
  {
    name: 'served_directories',
    isWithin: ({ directories = [], served_directories: served = {} }, approved) =>
      directories.every((path) =>
        isServedWithin(served[path], approved.served_directories?.[path]),
      ),
    command: 'shares create DIR --as NAME --serve',
  },
];

function isServedWithin(serving: Serving | undefined, approved: Serving | undefined): boolean {
  if (approved === undefined) return serving === undefined;
  if (serving?.no_locks && !approved.no_locks) return false;
  return (
    !approved.users || serving?.users?.every((user) => approved.users?.includes(user)) === true
  );
}

/** Returns the shares after a directory has been shared with exactly these settings, or unshared. */
export function changedShares(
  before: Shares,
  change: Exclude<OwnerChange, { readonly rules: unknown } | ProjectChange>,
): CommonShares {
  const path = 'share' in change ? change.share : change.unshare;
  const { isWritable = false, writers, name, serving } = 'share' in change ? change : {};
  const { [path]: _serving, ...served } = before.served_directories ?? {};
  const listWith = (paths: readonly string[] = [], isListed = false) =>
    [...paths.filter((other) => other !== path), ...(isListed ? [path] : [])].toSorted();
  const named = Object.entries(before.named_directories ?? {}).filter(
    ([, other]) => other !== path,
  );
  return {
    directories: listWith(before.directories, 'share' in change),
    writable_directories: listWith(before.writable_directories, isWritable),
    ...((writers === 'single' || before.single_writer_directories) && {
      single_writer_directories: listWith(before.single_writer_directories, writers === 'single'),
    }),
    ...((writers === 'concurrent' || before.no_locks_directories) && {
      no_locks_directories: listWith(before.no_locks_directories, writers === 'concurrent'),
    }),
    ...((serving ?? before.served_directories) && {
      served_directories: { ...served, ...(serving && { [path]: serving }) },
    }),
    named_directories: {
      ...Object.fromEntries(named),
      ...(name !== undefined && { [name]: path }),
    },
  };
}

function looserRules(rules: LendingRules, approved: LendingRules, wallMs: number) {
  return comparisons.filter((each) => !each.isWithin(rules, withExpiredPause(approved, wallMs)));
}

/** Returns the values that must replace the rules which are looser than the approved ones. */
export function corrections(
  rules: LendingRules,
  approved: LendingRules,
  wallMs: number,
): Partial<LendingRules> {
  const directories = rules.directories?.filter((path) => approved.directories?.includes(path));
  const writable_directories = rules.writable_directories?.filter((path) =>
    approved.writable_directories?.includes(path),
  );
  const values = {
    privileged: false,
    confirmed_projects: {},
    project_paths: {},
    served_directories: {},
    no_locks_directories: [],
    sleep_after_ms: null,
    ...approved,
    directories,
    writable_directories,
  };
  const names = looserRules(rules, approved, wallMs).flatMap(({ name }) =>
    name === 'is_on' ? [name, 'off_until' as const] : [name],
  );
  return Object.fromEntries(names.map((name) => [name, values[name]]));
}

/** Throws PERMISSION_DENIED, with the command to run, if a rule is looser than the approved one. */
export function assertApproved(rules: LendingRules, approved: LendingRules, wallMs: number): void {
  const looser = looserRules(rules, approved, wallMs);
  if (looser.length === 0) return;
  const names = looser.map(({ name }) => name).join(', ');
  throw new MusterError('PERMISSION_DENIED', 'only root on that machine may lend more of it', {
    details: `the change exceeds the lending rules that root has set: ${names}`,
    suggestion: `on that machine: ${looser.map(({ command }) => `sudo muster ${command}`).join('; ')}`,
  });
}
