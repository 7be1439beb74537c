/**
 * Puts the parts of a copy into volumes and host paths, for a promotion or a move.
 *
 * Invariant: the present files of a target are on disk as another volume before the target changes, unless
 * they are empty, equal to the new files, or unchanged since the application left them.
 */

import { randomUUID } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { setprivTo } from '../../lib/linux/credentials.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { attemptUids } from '../exec-driver/host/uid-range.ts';
import { openSharedPath } from '../mounts/bind-mounts.ts';
import { MountStage, run } from '../mounts/mount-stage.ts';
import { isConfined } from '../mounts/share-identity.ts';
import { type CopyDirectory, copyStep } from './copy-directory.ts';
import { type JobStreams, runSandboxed } from './job-sandbox.ts';
import type { PathTarget, VolumeJob, VolumeTarget } from './model/jobs.ts';
import { isLogAmong } from './model/sqlite-files.ts';
import { stageForReading, stageUnmapped } from './stage-path.ts';
import { filesDirectory, type VolumeDirectories } from './volumes.ts';
import { statOf, type Workspaces } from './workspaces.ts';

export interface Context {
  readonly volumes: VolumeDirectories;
  readonly workspaces: Workspaces;
  /** The name of the job, as a key for mount stages. */
  readonly place: string;
  readonly streams: JobStreams;
}

/** The directory with the new files of a target. */
export interface Incoming {
  readonly parent: CopyDirectory;
  readonly entry: string;
}

/** Has a file for each part that has been activated, which distinguishes it from a part that is lost. */
const activatedDirectory = 'activated';

export async function activate(
  job: Extract<VolumeJob, { action: 'activate' }>,
  context: Context,
): Promise<void> {
  const {
    volumes,
    workspaces: { home: copy },
    streams,
  } = context;
  const all = [...job.volumes, ...job.targets];
  const pending: { target: VolumeTarget | PathTarget; entry: string }[] = [];
  for (const target of all) {
    const entry = await copy.findPart(target.part);
    const isActivated =
      job.phase === 'apply' && copy.entries.stat(join(activatedDirectory, target.part));
    // A volume is marked just before its part moves, and a path after it has been written.
    if (isActivated && (entry === undefined || 'source' in target)) continue;
    const lacksFile =
      'source' in target && target.is_file && !copy.entries.stat(`${entry}/file`)?.isFile();
    if (entry === undefined || lacksFile)
      throw new MusterError('NOT_FOUND', `the copy of ${target.part} is missing on its node`);
    pending.push({ target, entry });
  }
  if (job.phase === 'check') return;
  for (const { target, entry } of pending) {
    if ('source' in target && job.phase === 'prepare')
      await assertWritable(target, { parent: copy, entry }, context);
    if ('source' in target) await preservePath(target, { parent: copy, entry }, context);
    else volumes.assertIdle(target.name);
  }
  if (job.phase === 'prepare') return;
  await copy.entries.makeDirectory(activatedDirectory, 0o700);
  for (const { target, entry } of pending) {
    if ('source' in target) await writePath(target, { parent: copy, entry }, context);
    else if (volumes.exists(target.name)) await volumes.rename(target.name, target.aside);
    await copy.entries.writeFile(join(activatedDirectory, target.part), '', 0o600);
    await copy.entries.syncFileSystem();
    if ('name' in target) await volumes.createFrom(target.name, copy.entries, entry);
  }
  // The older generation shortens the first snapshot, and deleting it would delay the services.
  if (copy.entries.stat('incoming') && !copy.entries.stat('stage'))
    await copy.entries.rename('incoming', 'stage');
  await copy.keepOnly(activatedDirectory, 'stage');
  const kept = all.flatMap(({ aside }) => (volumes.exists(aside) ? aside : []));
  await streams.output?.(Buffer.from(kept.join('\n')));
}

const suffixOf = ({ is_file: isFile }: PathTarget) => (isFile ? '/file' : '');
const preservedEntry = ({ part }: PathTarget) => `preserved-${part}`;
/** Exists once a write to the path has begun, after which its files are no longer the owner's. */
const writingEntry = ({ aside }: PathTarget) => `writing-${aside}`;

/** Runs `work` with the options that mount the path at `top`. */
export async function withMounted(
  target: PathTarget,
  top: string,
  { volumes, place }: Context,
  work: (mounts: readonly string[]) => Promise<void>,
  isReadOnly = top === '/source',
): Promise<void> {
  const { source } = target;
  const own = `${place}-${randomUUID().slice(0, 8)}`;
  using opened = await openSharedPath(source, { ...target, writable: !isReadOnly });
  try {
    let path = source;
    if (process.getuid?.() !== 0)
      volumes.claims.add(basename(own), { writable: [], resolved: [source] });
    else if (isReadOnly) path = await stageForReading(MountStage.create(own, 0), target, opened.fd);
    else
      path = await stageUnmapped(MountStage.create(own, 0), target, { fd: opened.fd, isReadOnly });
    await work(['--dir', top, isReadOnly ? '--ro-bind' : '--bind', path, top + suffixOf(target)]);
  } finally {
    await volumes.close([], own);
  }
}

/** Throws CONFLICT if the path has another type than its copy, or a writer. */
export function assertReplaceable(
  { source, is_file: isFile }: PathTarget,
  { volumes }: Context,
): void {
  const present = statOf(source);
  if (!present) return;
  if (present.isFile() !== isFile)
    throw new MusterError(
      'CONFLICT',
      `${source} is not a ${isFile ? 'file' : 'directory'}, unlike its copy`,
      { details: 'move it away on its node, and try again' },
    );
  const [writer] = volumes.claims.writersOf([source]);
  if (writer)
    throw new MusterError('CONFLICT', `attempt ${writer} can still write to ${source}`, {
      details: 'stop that task or service, and try again',
    });
}

/** Duplicates the present files, or only `paths`, into the workspace, if they could otherwise be lost. */
export async function preservePath(
  target: PathTarget,
  { parent, entry }: Incoming,
  context: Context,
  paths?: readonly string[],
): Promise<void> {
  const {
    volumes,
    workspaces,
    streams: { signal },
  } = context;
  if (!statOf(target.source) || target.is_read_only) return;
  assertReplaceable(target, context);
  if (volumes.exists(target.aside) || workspaces.home.entries.stat(writingEntry(target))) return;
  const copy = await workspaces.of(target.part);
  await withMounted(target, '/source', context, async (mounts) => {
    let fingerprint = '';
    const output = async (chunk: Buffer) => {
      fingerprint += String(chunk).trim();
    };
    const both = [...mounts, '--ro-bind', parent.pathOf(entry), '/incoming'];
    await runSandboxed(copyStep('compare', [suffixOf(target)], both), { output, signal });
    if (fingerprint === '' || fingerprint === target.fingerprint) return;
    const preserved = preservedEntry(target);
    const mark = `${target.aside}-${fingerprint}`;
    if (copy.entries.stat(mark) && copy.entries.stat(preserved)) return;
    await copy.duplicate(mounts, preserved, signal, paths);
    await copy.entries.writeFile(mark, '', 0o600);
  });
}

export async function createPath({ source, is_file: isFile }: PathTarget, identity: ShareIdentity) {
  using created = await openSharedPath(isFile ? dirname(source) : source, {
    identity,
    create: true,
  });
  if (!isFile) return;
  if (isConfined(identity)) {
    const script = 'umask 77 && exec dd count=0 conv=excl "of=/proc/self/fd/3/$0"';
    const create = ['sh', '-c', script, basename(source)];
    const details = await run([...setprivTo(identity), '--', ...create], created.fd);
    if (details === undefined) return;
    throw new MusterError('CONFLICT', `cannot create ${source}`, { details });
  }
  using parent = Directory.open(`/proc/self/fd/${created.fd}`);
  await (await parent.createFile(basename(source), 0o600)).close();
  if (process.getuid?.() === 0) await parent.chown(basename(source), identity.uid, identity.gid);
}

/** Overwrites the path as its identity, after `preservePath`. */
export async function writePath(
  target: PathTarget,
  incoming: Incoming,
  context: Context,
): Promise<void> {
  const { workspaces } = context;
  const copy = workspaces.home;
  const { source, identity: owner, project } = target;
  const exists = statOf(source) !== undefined;
  if (exists && target.is_read_only && !copy.entries.stat(writingEntry(target))) return;
  if (owner === undefined)
    throw new MusterError('INVALID_ARGUMENT', `${source} is not shared for writing`);
  const { entries: workspace } = await workspaces.of(target.part);
  if (workspace.stat(preservedEntry(target))) {
    const { entries: aside } = await workspaces.createVolume(target.aside, target.part);
    if (!aside.stat(filesDirectory))
      await workspace.rename(preservedEntry(target), filesDirectory, aside);
    await aside.syncFileSystem();
  }
  await copy.entries.writeFile(writingEntry(target), '', 0o600);
  const creating = `creating-${target.aside}`;
  if (!exists) await copy.entries.writeFile(creating, '', 0o600);
  await copy.entries.syncEntries();
  const subpaths = copy.entries.stat(creating) ? undefined : target.subpaths;
  if (!exists) await createPath(target, owner);
  const confinedTo = isConfined(owner) ? owner : undefined;
  await assertSetAside(target, incoming, context, subpaths);
  const overwrite = (setsOwners: boolean, ...options: readonly string[]) =>
    runOverwrite({ ...target, identity: owner }, incoming, context, {
      step: 'overwrite',
      subpaths,
      setsOwners,
      options,
    });
  if (project) return await overwrite(true);
  // A file server ignores the job's capabilities, and accepts only the owner of the share.
  const keepsOwners = target.keeps_owners && !confinedTo && process.getuid?.() === 0;
  const tries = [
    ...(keepsOwners ? [() => overwrite(true)] : []),
    () => overwrite(false),
    // Only its owner can set the time of a directory, although others may be able to write to it.
    ...(confinedTo ? [() => overwrite(false, '--omit-dir-times')] : []),
  ];
  let problem = '';
  for (const write of tries) {
    try {
      return await write();
    } catch (error) {
      problem = errorText(error);
      if (!/Permission denied|Operation not permitted/.test(problem)) throw error;
    }
  }
  throw new MusterError('CONFLICT', `the owner of the share cannot replace ${source}`, {
    details: `move it away on its node, and the next try creates it again; ${problem}`,
  });
}

/** Rejects if the path has got a file since the first try to write it. */
async function assertSetAside(
  target: PathTarget,
  { parent, entry }: Incoming,
  context: Context,
  subpaths: readonly string[] | undefined,
): Promise<void> {
  const { home } = context.workspaces;
  const work = `listed-${target.aside}`;
  // A single file is written in place, so an interrupted try would look like another program's.
  if (target.is_file) return;
  await home.entries.makeDirectory(work, 0o700);
  const starts = subpaths?.map((path) => `./${path}`) ?? ['.'];
  const others = [
    '--ro-bind',
    parent.pathOf(entry),
    '/incoming',
    '--bind',
    home.pathOf(work),
    '/work',
  ];
  await withMounted(target, '/source', context, (mounts) =>
    runSandboxed(
      { ...copyStep('unsaved', starts, [...mounts, ...others], target.kept), setsOwners: true },
      { signal: context.streams.signal },
    ),
  );
}

/** Rejects if `writePath` would fail halfway, because its identity cannot change another user's files. */
export async function assertWritable(
  target: PathTarget,
  incoming: Incoming,
  context: Context,
): Promise<void> {
  const { source, identity, subpaths } = target;
  if (!identity || !isConfined(identity) || target.is_read_only || !statOf(source)) return;
  await runOverwrite({ ...target, identity }, incoming, context, { step: 'try', subpaths }).catch(
    (error: unknown) => {
      throw new MusterError('CONFLICT', `the owner of the share cannot replace ${source}`, {
        details: `${errorText(error)}; have its owner move that file away, or restore the others with --path or --into`,
      });
    },
  );
}

interface Overwrite {
  readonly step: 'overwrite' | 'try';
  readonly subpaths: readonly string[] | undefined;
  readonly setsOwners?: boolean;
  /** For rsync. */
  readonly options?: readonly string[];
}

async function runOverwrite(
  target: PathTarget & { readonly identity: ShareIdentity },
  { parent, entry }: Incoming,
  context: Context,
  { step: name, subpaths, setsOwners = false, options = [] }: Overwrite,
): Promise<void> {
  const { identity: owner, project } = target;
  const { warn, signal } = context.streams;
  const confinedTo = isConfined(owner) ? owner : undefined;
  // Without capabilities, rsync can read only a copy that belongs to its user.
  if (confinedTo) await parent.entries.chownTree(entry, owner.uid);
  const runner = {
    setsOwners,
    confinedTo,
    ...(!project && { user: owner, dropsPrivileges: true }),
  };
  // rsync 3.2.7 rejects its own file list with --delete-missing-args.
  const logs = (name === 'overwrite' ? (subpaths ?? []) : [])
    .filter((path, _, all) => isLogAmong(all, path) && !parent.entries.stat(join(entry, path)))
    .map((path) => join('/target', path));
  await withMounted(target, '/target', context, async (mounts) => {
    if (logs.length > 0)
      await runSandboxed({ command: ['rm', '-f', ...logs], mounts, ...runner }, { signal });
    const args = [project ? 'project' : 'share', suffixOf(target), ...options];
    // A sandbox owns the files of a stand-in, but writes to a host path as the owner of that path.
    const range = `${attemptUids.first}-${attemptUids.last}`;
    if (setsOwners)
      args.push(`--usermap=${range}:${owner.uid}`, `--groupmap=${range}:${owner.gid}`);
    if (setsOwners && !project) args.push('--owner', '--group', '--numeric-ids', '--super');
    if (subpaths)
      args.push('--from0', '--files-from=-', '--no-implied-dirs', '--ignore-missing-args');
    const input = subpaths && Readable.from(subpaths.map((path) => Buffer.from(`./${path}\0`)));
    const step = copyStep(
      name,
      args,
      [...mounts, '--ro-bind', parent.pathOf(entry), '/source'],
      target.kept,
    );
    await runSandboxed({ ...step, ...runner }, { input, warn, signal });
  });
}
