/** Handlers for `muster lend` and `muster shares`. */
import { existsSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { ShareView } from '../../apps/shares/api.ts';
import type { LendingView } from '../../core/nodes/api/nodes.ts';
import {
  changedProjects,
  changedShares,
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
import {
  namingFlagsOf,
  projectPathsOf,
  type Serving,
  type Shares,
  shareNamePattern,
  shareUserPattern,
  unconfirmedPaths,
} from '../../domain/nodes/shares.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { findSftpServer } from '../../lib/system/programs.ts';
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
    throw invalid('--no-locks requires --write', 'copy the command that muster deploy prints');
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

interface ShareFlags {
  readonly write?: boolean;
  readonly readOnly?: boolean;
  readonly as?: string;
  readonly serve?: boolean;
  /** False with `--no-locks`. */
  readonly locks?: boolean;
  readonly user?: Arguments;
  readonly all?: boolean;
}

const invalid = (message: string, suggestion: string) =>
  new MusterError('INVALID_ARGUMENT', message, { suggestion });
const noShares = 'no shared directories; share one with: muster shares create /mnt/models';

function servingOf({
  serve,
  locks = true,
  user = [],
  write,
  as: name,
}: ShareFlags): Serving | undefined {
  if (!locks && !write)
    throw invalid('--no-locks requires --write', 'add it, or remove --no-locks');
  if (!serve && user.length > 0)
    throw invalid('--user requires --serve', 'add it, or use: muster shares grant');
  if (!serve) return undefined;
  if (name === undefined)
    throw invalid('--serve requires a name, by which other nodes mount the share', 'add --as NAME');
  const users = user.map((one) => (one.includes(':') ? one : `user:${one}`));
  const wrong = users.find((one) => !new RegExp(shareUserPattern).test(one));
  if (wrong !== undefined)
    throw invalid(
      `--user: invalid name ${JSON.stringify(wrong)}`,
      'use one user name, or key:NAME',
    );
  if (findSftpServer() === undefined)
    throw invalid(
      '--serve requires OpenSSH’s sftp-server',
      'run: sudo muster setup; on Fedora, RHEL and SUSE, install openssh-server',
    );
  return { ...(!locks && { no_locks: true }), ...(users.length > 0 && { users }) };
}

function servingNotes(
  name: string,
  isWritable: boolean,
  { no_locks: noLocks, users = [] }: Serving,
) {
  const writing = noLocks
    ? 'file locks do not work in this share: SQLite and other databases lose data if two tasks write to them, and their appends to one file can be mixed'
    : 'tasks that write to this share run only on this node; --no-locks lets other nodes write';
  const grants = users.map(
    (user) =>
      `a submitter also needs a grant: muster shares grant ${name} ${user}${isWritable ? ' --write' : ''}`,
  );
  return [...(isWritable ? [writing] : []), ...grants];
}

const accessText = (isWritable = false, hasSingleWriter = false) => {
  if (!isWritable) return 'read';
  return hasSingleWriter ? 'single writer' : 'write';
};

const servedText = (isServed: boolean, isWritten = false) => {
  if (!isServed) return 'no';
  return isWritten ? 'write' : 'read';
};

const shareView: View<ShareView> = {
  id: ({ name, path }) => name ?? path,
  columns: [
    { key: 'node', value: (it) => it.node },
    { key: 'directory', value: (it) => it.path },
    { key: 'access', value: (it) => accessText(it.is_writable, it.has_single_writer) },
    { key: 'name', value: (it) => it.name ?? '' },
    { key: 'served', value: (it) => servedText(it.is_served, it.is_remote_writable) },
    { key: 'users', value: (it) => it.users?.join(' ') ?? '' },
  ],
};

export async function share(cli: Cli, [directory]: Arguments, flags: ShareFlags): Promise<void> {
  const { write: isWritable = false, readOnly, as: name } = flags;
  if (flags.all) return await cli.showList(shareView, await cli.request('GET /shares'), noShares);
  const serving = servingOf(flags);
  if (isWritable && readOnly)
    throw invalid('--write contradicts --read-only', 'remove one of them');
  if (name !== undefined && !new RegExp(shareNamePattern).test(name))
    throw invalid(
      `--as: invalid name ${JSON.stringify(name)}`,
      'use letters, digits, ".", "_" and "-"',
    );
  if (directory === undefined && (isWritable || name !== undefined))
    throw invalid('no directory specified', 'for example: muster shares create /srv/media --write');
  const client = await ownNodeClient(cli);
  const before = (await client.request('GET /node/lending')).rules;
  if (directory === undefined) return await showShares(cli, before);
  const path = await realpath(directory).catch(() => resolve(directory));
  if (serving && !Object.hasOwn(before.named_directories ?? {}, name ?? '')) {
    const other = (await client.request('GET /shares')).find((one) => one.name === name);
    if (other)
      throw invalid(
        `${other.node} already shares ${other.path} as ${name}`,
        'choose another name with --as',
      );
  }
  const { needsBindfs } = await cli.daemonCode.commands();
  const lacksLocks = isWritable && (await needsBindfs(path));
  const hasSingleWriter = lacksLocks && flags.locks !== false;
  const change: OwnerChange = {
    ...{ share: path, isWritable, name, serving },
    ...(hasSingleWriter && { writers: 'single' }),
    ...(flags.locks === false && { writers: 'concurrent' }),
  };
  const { rules } = await changeLocally(cli, change, changedShares(before, change));
  await showShares(cli, rules);
  const kept = namingFlagsOf(rules, path);
  const dropped = namingFlagsOf(before, path).filter((flag) => !kept.includes(flag));
  if (dropped.length > 0)
    await cli.note(
      `warning: ${path} no longer has ${dropped.join(' ')}; repeat the command with those flags to keep them`,
    );
  for (const note of serving ? servingNotes(name ?? '', isWritable, serving) : [])
    await cli.note(note);
  if (lacksLocks) await cli.note(hasSingleWriter ? singleWriterNote : unlockedNote);
}

const singleWriterNote =
  'file locks are unreliable between workloads on this file system, so only one at a time may mount a directory for writing; give each its own subdirectory, or add --no-locks';
const unlockedNote =
  'workloads write to this file system through bindfs: SQLite and other databases lose data unless only one service, or one process of one task, uses them; concurrent appends can be mixed';
const projectNote = (path: string) =>
  `unless Docker or Podman runs the project, its file locks in ${path} do not reach the host or other projects: while it runs, do not open a database there, such as SQLite, from outside`;
const unlockedProjectNote =
  'on NFS and FUSE, file locks are unreliable between services: keep a database that several of them open, such as SQLite, in a volume';

export async function unshare(cli: Cli, [directory = '']: Arguments): Promise<void> {
  const change = { unshare: resolve(directory) };
  const { withApproval } = await cli.daemonCode.commands();
  // Withdraw root's approval first, even if the daemon fails or no longer lists the directory.
  const { before, rules } = await withApproval(cli.home, change, async () => {
    const client = await ownNodeClient(cli);
    const { rules: listed } = await client.request('GET /node/lending');
    const view = await client.request('POST /node/lending', changedShares(listed, change));
    return { before: listed, rules: view.rules };
  });
  if (!before.directories?.includes(change.unshare)) {
    throw new MusterError('NOT_FOUND', `the directory ${change.unshare} is not shared`, {
      details: `shared directories: ${before.directories?.join(', ') || 'none'}`,
    });
  }
  await showShares(cli, rules);
}

async function showShares(cli: Cli, shares: Shares): Promise<void> {
  const named = Object.entries(shares.named_directories ?? {});
  const { served_directories: served = {} } = shares;
  const view = {
    id: (path: string) => path,
    columns: [
      { key: 'directory', value: String },
      {
        key: 'access',
        value: (path: string) =>
          accessText(
            shares.writable_directories?.includes(path),
            shares.single_writer_directories?.includes(path),
          ),
      },
      { key: 'name', value: (path: string) => named.find(([, it]) => it === path)?.[0] ?? '' },
      {
        key: 'served',
        value: (path: string) => servedText(path in served, served[path]?.no_locks),
      },
      { key: 'users', value: (path: string) => served[path]?.users?.join(' ') ?? '' },
    ],
  };
  await cli.showList(view, shares.directories ?? [], noShares);
}

async function changeLocally(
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
async function ownNodeClient(cli: Cli) {
  const client = await cli.localClient();
  if (existsSync(cli.home) || (await cli.isLocal())) return client;
  throw new MusterError('UNAVAILABLE', 'this command applies only to the local node', {
    details: 'you are signed in to a remote cluster, and have no node on this machine',
    suggestion: 'run it on the node, as the user who started it',
  });
}
