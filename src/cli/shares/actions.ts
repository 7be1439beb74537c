/** Handlers for `muster shares`. */

import { once } from 'node:events';
import { realpath } from 'node:fs/promises';
import { posix, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { ShareView } from '../../apps/shares/api.ts';
import { droppedShareFlags, shareRequestOf } from '../../domain/nodes/lending-change.ts';
import { remoteAccessOf } from '../../domain/nodes/served-shares.ts';
import {
  type Serving,
  type Shares,
  shareNamePattern,
  shareUserPattern,
} from '../../domain/nodes/shares.ts';
import { MusterError } from '../../lib/errors.ts';
import { lookUp } from '../../lib/pick.ts';
import type { Cli } from '../cli.ts';
import { previewUnshare, readLending, updateLending } from '../lending/actions.ts';
import { noteRemoval } from '../removal.ts';
import type { View } from '../render/column.ts';

/** How long `shares create` waits for the controller to list the share. */
const listedMsMax = 5000;

type Arguments = readonly string[];

interface ShareFlags {
  readonly write?: boolean;
  readonly readOnly?: boolean;
  readonly as?: string;
  readonly serve?: boolean;
  /** False with `--no-locks`. */
  readonly locks?: boolean;
  readonly user?: Arguments;
  readonly node?: string;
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
}: ShareFlags): Pick<Serving, 'users'> | undefined {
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
  return users.length > 0 ? { users } : {};
}

function servingNotes(shares: Shares, path: string, name: string): readonly string[] {
  const { obstacle, inner_mount: inner, users = [] } = shares.served_directories?.[path] ?? {};
  const isWritable = shares.writable_directories?.includes(path);
  const notes: string[] = [];
  if (obstacle)
    notes.push(
      `warning: tasks that ${obstacle.writes_only ? 'write to' : 'mount'} ${name} run only on this node, because ${obstacle.reason}`,
    );
  else if (isWritable) {
    notes.push(nfsNote);
    if (!shares.open_directories?.includes(path)) notes.push(homeNote);
  }
  if (inner !== undefined)
    notes.push(
      `warning: file systems below the share, such as ${inner}, are not served with it and appear empty; serve each as a share of its own`,
    );
  const grants = users.map(
    (user) =>
      `a submitter also needs a grant: muster shares grant ${name} ${user}${isWritable ? ' --write' : ''}`,
  );
  return [...notes, ...grants];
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
    { key: 'used_by', title: 'used by', value: (it) => it.used_by.join(', '), mayShrink: true },
  ],
};

export async function share(cli: Cli, [directory]: Arguments, flags: ShareFlags): Promise<void> {
  const { write: isWritable = false, readOnly, as: name, node } = flags;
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
  const { rules: before } = await readLending(cli, node);
  if (directory === undefined)
    return await cli.showList(directoryView(before), before.directories ?? [], noShares);
  const path =
    node === undefined
      ? await realpath(directory).catch(() => resolve(directory))
      : onNode(directory);
  if (serving && lookUp(before.named_directories, name) === undefined) {
    // A lender has no login. Placement also reports a name that two nodes serve.
    const other = (await cli.request('GET /shares').catch(() => [])).find(
      (one) => one.name === name,
    );
    if (other)
      throw invalid(
        `${other.node} already shares ${other.path} as ${name}`,
        'choose another name with --as',
      );
  }
  const request = {
    path,
    write: isWritable,
    no_locks: flags.locks === false,
    ...(name !== undefined && { name }),
    ...(serving && { serve: true, ...serving }),
  };
  const { rules, is_lent: isLent } = await updateLending(cli, { share: request }, node);
  if (!isLent && name !== undefined) await untilListed(cli, path, name);
  const how = `${name === undefined ? '' : ` as ${name}`} with ${isWritable ? 'write' : 'read'} access`;
  await cli.showChanges(directoryView(rules), rules.directories ?? [], `shared ${path}${how}`);
  if (!isLent && !serving?.users && rules.open_directories?.includes(path))
    await cli.note(
      'every user who can run tasks may read this share’s world-readable files, unless it contains a project or users.sharing is off',
    );
  if (!isLent && name === undefined)
    await cli.note('only tasks on this node can mount it; for other nodes, add: --serve --as NAME');
  const dropped = droppedShareFlags(shareRequestOf(before, path), shareRequestOf(rules, path));
  if (dropped.length > 0)
    await cli.note(
      `warning: ${path} no longer has ${dropped.join(' ')}; repeat the command with those flags to keep them`,
    );
  for (const note of serving ? servingNotes(rules, path, name ?? '') : []) await cli.note(note);
  if (rules.single_writer_directories?.includes(path)) await cli.note(singleWriterNote);
  else if (request.no_locks && remoteAccessOf(rules, path) !== 'write')
    await cli.note(unlockedNote);
}

/**
 * A node reports its shares after it has responded, so the next line of a script could miss a new one. Never
 * rejects, because a share needs neither a login nor a controller.
 */
async function untilListed(cli: Cli, path: string, name: string): Promise<void> {
  const signal = AbortSignal.timeout(listedMsMax);
  const poll = async () => {
    while (!(await cli.request('GET /shares')).some((it) => it.path === path && it.name === name))
      await delay(50, undefined, { signal });
  };
  await Promise.race([poll(), once(signal, 'abort')]).catch(() => {});
}

function onNode(directory: string): string {
  if (directory.startsWith('/')) return posix.resolve(directory);
  throw invalid('with --node, the directory must be an absolute path', 'for example: /srv/data');
}

const nfsNote =
  'as on any NFS server, file locks hold between nodes, but appends without a lock and SQLite in WAL mode lose data if several nodes write to one file; flock does not exclude services, readers or other programs on the serving node';
const homeNote =
  'warning: in a served home directory, any managed node can read ~/.ssh and the Muster logins, and so become that user';
const singleWriterNote =
  'file locks are unreliable between workloads on this file system, so only one at a time may mount a directory for writing; give each its own subdirectory, or add --no-locks';
const unlockedNote =
  'on NFS and FUSE, workloads write through bindfs: SQLite and other databases lose data unless only one service, or one process of one task, uses them; concurrent appends can be mixed';

export async function unshare(
  cli: Cli,
  [directory = '']: Arguments,
  { node }: ShareFlags,
): Promise<void> {
  const change = { unshare: node === undefined ? resolve(directory) : onNode(directory) };
  // A lender's revocation must be stored even if the daemon fails or no longer lists the directory.
  const before = (await readLending(cli, node).catch(() => undefined))?.rules;
  await noteRemoval(cli, await previewUnshare(cli, change.unshare, node));
  const { rules } = await updateLending(cli, change, node);
  if (before && !before.directories?.includes(change.unshare)) {
    throw new MusterError('NOT_FOUND', `the directory ${change.unshare} is not shared`, {
      details: `shared directories: ${before.directories?.join(', ') || 'none'}`,
    });
  }
  await cli.showChanges(
    directoryView(rules),
    rules.directories ?? [],
    `${change.unshare} is no longer shared`,
  );
}

function directoryView(shares: Shares): View<string> {
  const named = Object.entries(shares.named_directories ?? {});
  const { served_directories: served = {} } = shares;
  return {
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
        value: (path: string) => remoteAccessOf(shares, path),
      },
      { key: 'users', value: (path: string) => served[path]?.users?.join(' ') ?? '' },
    ],
  };
}
