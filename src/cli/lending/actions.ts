/** Handlers for `muster lend`. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { LendingView } from '../../core/nodes/api/nodes.ts';
import {
  changedProjects,
  type OwnerChange,
  type ProjectChange,
} from '../../core/nodes/lending/model/approval.ts';
import type { LendingChange } from '../../domain/nodes/lending-change.ts';
import {
  confirmedDigest,
  type LendingRules,
  projectDigestPattern,
  projectNamePattern,
} from '../../domain/nodes/lending-rules.ts';
import { projectPathsOf, unconfirmedPaths } from '../../domain/nodes/shares.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import type { Cli } from '../cli.ts';
import { lentText, nextChangeText } from '../nodes/views.ts';
import { columnsOf, columnsWithin, type View } from '../render/column.ts';

type Arguments = readonly string[];
interface NodeFlag {
  readonly node?: string;
}

export async function showLending(cli: Cli, _: Arguments, { node }: NodeFlag): Promise<void> {
  if (node === undefined) {
    const local = await (await ownNodeClient(cli)).request('GET /node/lending');
    return await cli.showOne(lendingView, local);
  }
  const { name, lending } = await cli.request('GET /nodes/:id', { id: node });
  if (lending !== null) return await cli.showOne(lendingView, lending);
  throw new MusterError('UNAVAILABLE', `${name} has not reported its lending state`, {
    suggestion: 'the node may never have connected; see: muster nodes show',
  });
}

export async function lendOn(cli: Cli, _: Arguments, { node }: NodeFlag): Promise<void> {
  await changeLending(cli, { is_on: true }, node);
}

export async function lendOff(
  cli: Cli,
  _: Arguments,
  { for: forMs, node }: NodeFlag & { readonly for?: number },
): Promise<void> {
  await changeLending(
    cli,
    { is_on: false, ...(forMs !== undefined && { off_for_ms: forMs }) },
    node,
  );
}

/** Parsed flags of `lend set`. */
interface RuleFlags extends NodeFlag {
  readonly hours?: string;
  readonly idle?: number | 'off';
  readonly sleepAfter?: number | 'off';
  readonly mains?: 'on' | 'off';
  readonly battery?: number | 'off';
  readonly temperature?: number | 'off';
  readonly cpus?: number | 'all';
  readonly memory?: number | 'all';
  readonly whenClosed?: LendingRules['when_closed'];
  readonly privileged?: 'on' | 'off';
  readonly admins?: 'on' | 'off';
}

export async function setLending(cli: Cli, _: Arguments, flags: RuleFlags): Promise<void> {
  const { hours, idle, mains, battery, temperature, cpus, memory, whenClosed, admins } = flags;
  const update: LendingChange = {
    ...(hours !== undefined && { hours: hours === 'always' ? null : hours }),
    ...(idle !== undefined && { idle_ms: numberOf(idle) }),
    ...(flags.sleepAfter !== undefined && { sleep_after_ms: numberOf(flags.sleepAfter) }),
    ...(mains !== undefined && { mains_only: mains === 'on' }),
    ...(battery !== undefined && { battery_min: numberOf(battery) }),
    ...(temperature !== undefined && { temperature_max: numberOf(temperature) }),
    ...(cpus !== undefined && { cpus: numberOf(cpus) }),
    ...(memory !== undefined && { memory_bytes: numberOf(memory) }),
    ...(whenClosed !== undefined && { when_closed: whenClosed }),
    ...(flags.privileged !== undefined && { privileged: flags.privileged === 'on' }),
    ...(admins !== undefined && { admins: admins === 'on' }),
  };
  if (Object.keys(update).length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'no lending rule specified', {
      suggestion: "for example: muster lend set --hours '19:00-07:00'; see: muster lend set --help",
    });
  }
  await changeLending(cli, update, flags.node);
}

/** Converts the keywords `off` and `all` to null, which removes the rule. */
function numberOf(value: number | string): number | null {
  return typeof value === 'number' ? value : null;
}

export async function confirmProject(
  cli: Cli,
  [project = '', digest = '']: Arguments,
  flags: {
    readonly read?: Arguments;
    readonly write?: Arguments;
    readonly privileged?: boolean;
    readonly locks?: boolean;
  },
): Promise<void> {
  if (
    !new RegExp(projectNamePattern).test(project) ||
    !new RegExp(projectDigestPattern).test(digest)
  ) {
    throw new MusterError('INVALID_ARGUMENT', 'the project name or the digest is not valid', {
      suggestion: 'copy the command from the plan: muster deploy --dry-run',
    });
  }
  const entries = (['read', 'write'] as const).flatMap((access) =>
    (flags[access] ?? []).map((path) => [resolve(path), access] as const),
  );
  const { privileged = entries.length === 0, locks = true } = flags;
  if (!locks && !flags.write?.length)
    throw new MusterError('INVALID_ARGUMENT', '--no-locks requires --write', {
      suggestion: 'copy the command that muster deploy prints',
    });
  const paths = Object.fromEntries(entries);
  const change = { project, digest, privileged, paths, noLocks: !locks };
  await cli.showOne(lendingView, await changeProject(cli, change));
  if (!locks) await cli.note(unlockedProjectNote);
}

export async function withdrawProject(cli: Cli, [project = '']: Arguments): Promise<void> {
  await cli.showOne(lendingView, await changeProject(cli, { project, digest: null }));
}

export async function changeProject(cli: Cli, requested: ProjectChange): Promise<LendingView> {
  const { withApproval, needsBindfs } = await cli.daemonCode.commands();
  const bindfsPaths: string[] = [];
  for (const [path, access] of Object.entries(requested.paths ?? {}))
    if (access === 'write' && (await needsBindfs(path))) bindfsPaths.push(path);
  const change = { ...requested, bindfsPaths };
  return await withApproval(cli.home, change, async () => {
    const client = await ownNodeClient(cli);
    const { rules } = await client.request('GET /node/lending');
    for (const [path] of unconfirmedPaths(rules, change.project, change.paths ?? {}))
      if (bindfsPaths.includes(path)) await cli.note(projectNote(path));
    const known = confirmedDigest(rules, change.project) ?? projectPathsOf(rules, change.project);
    if (change.digest === null && known === undefined) {
      throw new MusterError('NOT_FOUND', `the project ${change.project} is not confirmed`, {
        suggestion: 'see: muster lend show',
      });
    }
    return await client.request('POST /node/lending', changedProjects(rules, change));
  });
}

const projectNote = (path: string) =>
  `unless Docker or Podman runs the project, its file locks in ${path} do not reach the host or other projects: while it runs, do not open a database there, such as SQLite, from outside`;
const unlockedProjectNote =
  'on NFS and FUSE, file locks are unreliable between services: keep a database that several of them open, such as SQLite, in a volume';

export async function changeLocally(
  cli: Cli,
  change: OwnerChange,
  update: LendingChange,
): Promise<LendingView> {
  const { withApproval } = await cli.daemonCode.commands();
  return await withApproval(cli.home, change, async () =>
    (await ownNodeClient(cli)).request('POST /node/lending', update),
  );
}

async function changeLending(cli: Cli, update: LendingChange, node?: string): Promise<void> {
  if (node === undefined)
    return await cli.showOne(lendingView, await changeLocally(cli, { rules: update }, update));
  await cli.showOne(
    lendingView,
    await cli.request('POST /nodes/:id/lending', { id: node, ...update }),
  );
}

type Rules = LendingView['rules'];
const onOff = (value: boolean) => (value ? 'on' : 'off');

/** Columns for the lending rules, named after the flags that set them. */
const ruleColumns = columnsOf<Rules>({
  hours: { none: 'always' },
  idle_ms: {
    title: 'idle',
    as: (ms) => `after ${formatDuration(ms)} of inactivity`,
    none: 'off',
  },
  sleep_after_ms: {
    title: 'sleep after',
    value: ({ sleep_after_ms: ms }) => (ms ? formatDuration(ms) : 'off'),
  },
  mains_only: { title: 'mains', as: onOff },
  battery_min: { title: 'battery', as: (min) => `at least ${min} %`, none: 'off' },
  temperature_max: { title: 'temperature', as: (max) => `at most ${max} °C`, none: 'off' },
  when_closed: {},
  privileged: {
    value: ({ privileged }) => privileged ?? false,
    text: ({ privileged }) => onOff(privileged ?? false),
  },
  confirmed_projects: {
    title: 'confirmed',
    value: ({ confirmed_projects: projects = {} }) => Object.keys(projects).join(' '),
    text: ({ confirmed_projects: projects = {} }) =>
      Object.keys(projects).join(', ') || 'no privileged projects',
  },
  project_paths: {
    value: ({ project_paths: projects = {} }) =>
      Object.entries(projects)
        .flatMap(([name, { paths, no_locks_paths: unlocked }]) =>
          Object.entries(paths).map(
            ([path, access]) =>
              `${name} ${access}s ${path}${unlocked?.includes(path) ? ' (no locks)' : ''}`,
          ),
        )
        .join(', ') || 'none',
  },
  admins: { as: onOff },
  directories: {
    title: 'shares',
    value: ({ directories }) => directories?.join(' ') ?? '',
    text: ({ directories }) => directories?.join(', ') || 'none',
  },
});

const lendingView: View<LendingView> = {
  id: ({ is_open: isOpen }) => onOff(isOpen),
  columns: columnsOf<LendingView>({
    is_open: {
      title: 'lending',
      text: lentText,
      tone: ({ is_open: isOpen }) => (isOpen ? 'ok' : 'warning'),
    },
    next_change_at: { title: 'next change', text: nextChangeText },
    cpus: {},
    memory_bytes: { title: 'memory', as: formatSize },
    rules: columnsWithin(({ rules }) => rules, ruleColumns),
  }),
};

/** Throws on a machine that is only a client, where the usual advice would create a second cluster. */
export async function ownNodeClient(cli: Cli) {
  const client = await cli.localClient();
  if (existsSync(cli.home) || (await cli.isLocal())) return client;
  throw new MusterError('UNAVAILABLE', 'this command applies only to the local node', {
    details: 'you are signed in to a remote cluster, and have no node on this machine',
    suggestion: 'run it on the node, as the user who started it',
  });
}
