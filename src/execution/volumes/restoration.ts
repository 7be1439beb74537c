/**
 * Puts the parts of a backup into volumes and host paths. The phases are:
 * - `locate` creates the workspaces, into which the job `fetch` then writes.
 * - `check` finds what was fetched, and `prepare` makes the last checks without writers.
 * - `clear` deletes the present files of the parts that are restored in place, and leaves the kept ones where
 *   they are, because the fetch that follows may never succeed.
 * - `apply` sets the present files aside, moves the new ones in, and returns the files that are kept.
 *
 * Invariants: no target changes before `clear`. All later steps can be repeated after a crash, because a step
 * is marked as done only once it is on disk. Only `clear` deletes files that are not set aside.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { MusterError, succeeds } from '../../lib/errors.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { attemptUids } from '../exec-driver/host/uid-range.ts';
import {
  assertReplaceable,
  assertWritable,
  type Context,
  createPath,
  type Incoming,
  preservePath,
  withMounted,
  writePath,
} from './activation.ts';
import { copyStep } from './copy-directory.ts';
import { assertClearable, clearDirectory, fillDirectory } from './direct-restore.ts';
import { runSandboxed } from './job-sandbox.ts';
import { type PathTarget, snapshotPaths, type VolumeJob, type VolumeTarget } from './model/jobs.ts';
import { workspacePrefix } from './model/patterns.ts';
import { isLogAmong, logsOf } from './model/sqlite-files.ts';
import { entriesOf, isBlocked, moveEntry, rawPath } from './renames.ts';
import { deleteOthers, forEachMatch } from './tree-search.ts';
import { filesDirectory } from './volumes.ts';
import {
  nearestDirectory,
  openHostDirectory,
  placeFor,
  statOf,
  type Workspaces,
} from './workspaces.ts';

const fetchedDirectory = 'fetched';

const isDone = ({ home }: Workspaces, step: string) =>
  home.entries.stat(`done ${step}`) !== undefined;

async function once(workspaces: Workspaces, step: string, work?: () => Promise<void>) {
  if (isDone(workspaces, step)) return;
  await work?.();
  await workspaces.home.entries.writeFile(`done ${step}`, '', 0o600);
  await workspaces.home.entries.syncEntries();
}

/** Writes parts below `fetchDirectory`, in a sandbox with these mounts. */
export type PartWriter = (mounts: readonly string[], signal: AbortSignal) => Promise<void>;
const fetchDirectory = `/restore${snapshotPaths.directory}`;

/** Lets `write` put a part into its target, unless it has already done so. */
export async function fetchDirectly(
  target: PathTarget,
  context: Context,
  write: PartWriter,
): Promise<void> {
  const { workspaces, streams } = context;
  await once(workspaces, `fetching ${target.part}`, async () => {
    const parent = ['--bind', await workspaces.home.emptied('incoming'), fetchDirectory];
    await fillDirectory(target, join(fetchDirectory, target.part), context, (mounts) =>
      write([...parent, ...mounts], streams.signal),
    );
  });
}

/** Keeps the parts that `write` puts into a directory of their workspace, unless they are already there. */
export async function fetchParts(
  workspaces: Workspaces,
  parts: readonly string[],
  signal: AbortSignal,
  write: PartWriter,
): Promise<void> {
  await once(workspaces, `fetching ${parts[0] ?? ''}`, async () => {
    const workspace = await workspaces.of(parts[0] ?? '');
    const { entries } = workspace;
    await entries.makeDirectory(fetchedDirectory, 0o700);
    using fetched = entries.openDirectory(fetchedDirectory);
    for (const part of parts) await fetched.removeTreeSafely(part);
    const path = await workspace.emptied('incoming');
    await workspace
      .whileSpaceLasts('incoming', signal, (stop) => write(['--bind', path, fetchDirectory], stop))
      .catch(async (error: unknown) => {
        // A restore from another repository may need the space.
        await entries.removeTreeSafely('incoming');
        throw error;
      });
    using incoming = entries.openDirectory('incoming');
    for (const part of entriesOf(incoming, parts)) await moveEntry(incoming, fetched, part);
    await entries.syncFileSystem();
  });
}

export async function restore(
  { id, phase, volumes, targets }: Extract<VolumeJob, { action: 'restore' }>,
  context: Context,
): Promise<void> {
  if (phase === 'locate') {
    for (const target of targets) await context.workspaces.create(id, target.part, target);
    return;
  }
  const all = [...volumes, ...targets];
  for (const target of all) await new PartRestore(target, context)[phase]();
  for (const { aside } of phase === 'apply' ? all : [])
    if (await hasFiles(aside, context)) await context.streams.output?.(Buffer.from(`${aside}\n`));
}

async function hasFiles(volume: string, { volumes }: Context): Promise<boolean> {
  using elsewhere = await volumes.findElsewhere(volume);
  return elsewhere !== undefined || volumes.exists(volume);
}

/** A repository has many paths on a pool, but no snapshot contains the file that stores it. */
async function assertRepositorySurvives(target: PathTarget, context: Context): Promise<void> {
  const { source, snapshot, kept = [], subpaths } = target;
  if (target.in_place !== 'delete' || snapshot === undefined || !statOf(source)) return;
  const file = `snapshots/${snapshot}`;
  await withMounted(target, '/source', context, (mounts) =>
    forEachMatch(
      { mounts, patterns: [...kept, `**/${file}`] },
      context.streams.signal,
      async (path) => {
        const isReplaced = subpaths?.some((it) => path.startsWith(`${rawPath(it)}/`)) ?? true;
        if (isReplaced && path.endsWith(file))
          throw new MusterError('CONFLICT', 'a restore in place would delete its own repository', {
            details: `move ${join(source, path, '../..')} out of ${source}`,
          });
      },
    ),
  );
}

/** Gives the new files the owners and modes that `writePath` would. False if a share needs a copy. */
async function setOwners(
  { identity, project, keeps_owners: keepsOwners }: PathTarget,
  parent: Directory,
  entry: string,
): Promise<boolean> {
  const owner = process.getuid?.() === 0 ? identity : undefined;
  const isKept = (id: number) =>
    (project !== undefined || keepsOwners) && (id < attemptUids.first || id > attemptUids.last);
  const isComplete = await parent.changeTree(entry, (stats) => {
    if (project && isKept(stats.uid) && isKept(stats.gid)) return {};
    // Setting any owner also removes the capabilities of a file.
    return {
      ...(owner && {
        uid: isKept(stats.uid) ? stats.uid : owner.uid,
        gid: isKept(stats.gid) ? stats.gid : owner.gid,
      }),
      ...(stats.isFile() && { mode: stats.mode & 0o1777 }),
    };
  });
  return isComplete || project !== undefined;
}

class PartRestore {
  readonly #target: VolumeTarget | PathTarget;
  readonly #context: Context;

  constructor(target: VolumeTarget | PathTarget, context: Context) {
    this.#target = target;
    this.#context = context;
  }

  get #label(): string {
    return 'name' in this.#target ? this.#target.name : this.#target.source;
  }

  #isDone(step: string): boolean {
    return isDone(this.#context.workspaces, `${step} ${this.#target.part}`);
  }

  #once(step: string, work?: () => Promise<void>): Promise<void> {
    return once(this.#context.workspaces, `${step} ${this.#target.part}`, work);
  }

  async check(): Promise<void> {
    const target = this.#target;
    if (!target.in_place) await this.#incoming();
    if ('name' in target) return;
    await assertRepositorySurvives(target, this.#context);
    if (target.is_direct) return;
    // The files of an undo must stay as they are until the commit.
    const isFetched = !target.in_place && !target.from;
    if ((await this.#canRename(target)) && (!isFetched || (await this.#setOwners(target))))
      return await this.#once('choosing renames');
    if (target.in_place)
      throw new MusterError('CONFLICT', `${target.source} cannot be restored in place`, {
        details: 'files cannot be renamed into it; free space on its disk instead',
      });
  }

  async prepare(): Promise<void> {
    const target = this.#target;
    const context = this.#context;
    if ('name' in target) context.volumes.assertIdle(target.name);
    else if (target.is_direct) await assertClearable(target, context);
    else if (this.#isDone('choosing renames')) assertReplaceable(target, context);
    else {
      const incoming = await this.#incoming();
      await assertWritable(target, incoming, context);
      await preservePath(target, incoming, context, target.subpaths);
    }
    if (!target.subpaths || ('source' in target && !statOf(target.source))) return;
    using present = await this.#open();
    const blocked = target.subpaths.find((path) => isBlocked(present, rawPath(path)));
    if (blocked !== undefined)
      throw new MusterError(
        'CONFLICT',
        `a parent of ${join(this.#label, blocked)} is not a directory`,
        {
          details: 'restore that parent instead',
        },
      );
    // The plan has all logs that existed while the services still ran.
    const { subpaths } = target;
    const log = subpaths
      .filter((path) => !present.stat(path)?.isDirectory())
      .flatMap(logsOf)
      .find((path) => !subpaths.includes(path) && present.stat(path)?.isFile());
    if (log !== undefined)
      throw new MusterError(
        'CONFLICT',
        `SQLite would apply the present ${join(this.#label, log)} to the restored database`,
        { details: 'repeat the restore; if the backup excludes that file, first move it away' },
      );
  }

  async clear(): Promise<void> {
    const target = this.#target;
    if ('source' in target && target.is_direct)
      return await this.#once('deleting', () => clearDirectory(target, this.#context));
    if (!target.in_place) return;
    // A fetch that was killed has left its files, and the next one may not reach its repository.
    await (await this.#context.workspaces.of(target.part)).entries.removeTreeSafely('incoming');
    if (target.in_place === 'delete') await this.#once('deleting', () => this.#deleteReplaced());
  }

  async #deleteReplaced(): Promise<void> {
    const target = this.#target;
    const context = this.#context;
    const { kept = [], subpaths = [''] } = target;
    const patterns = [...kept, 'lost+found', `**/${workspacePrefix}*`];
    const remove = async (mounts: readonly string[]) => {
      for (const path of subpaths)
        await deleteOthers({ mounts, patterns }, context.streams.signal, path);
      // Some file systems report the freed space only after a flush.
      using present = await this.#open();
      await present.syncFileSystem();
    };
    if ('source' in target) {
      assertReplaceable(target, context);
      if (statOf(target.source)) await withMounted(target, '/source', context, remove, false);
    } else if (context.volumes.exists(target.name)) {
      const volume = await context.workspaces.ofVolume(target.name);
      await remove(['--bind', volume.pathOf(filesDirectory), '/source']);
    }
  }

  async apply(): Promise<void> {
    const target = this.#target;
    const context = this.#context;
    if ('source' in target && target.is_direct)
      return await this.#once('setting owners', async () => {
        using restored = await this.#open();
        await setOwners(target, restored, '');
      });
    if ('source' in target && !this.#isDone('choosing renames'))
      return await this.#once('copying', async () => {
        const incoming = await this.#incoming();
        await preservePath(target, incoming, context, target.subpaths);
        await writePath(target, incoming, context);
      });
    await this.#once('finding the new files', async () => {
      const { parent, entry } = await this.#incoming();
      if ('name' in target) return;
      // Owners that a task has set while it mounted a set-aside volume are translated too.
      if (target.in_place || target.from) await this.#setOwners(target);
      const saved = await (await context.workspaces.of(target.part)).emptied(`top-${target.part}`);
      await this.#copyAttributes([
        '--ro-bind',
        parent.pathOf(entry),
        '/source',
        '--bind',
        saved,
        '/target',
      ]);
      await parent.entries.syncFileSystem();
    });
    await this.#setAside();
    await this.#once('moving in', async () => {
      await this.#moveIn();
      await this.#returnKept();
      if ('source' in target && (!target.subpaths || this.#isDone('creating'))) {
        const saved = (await context.workspaces.of(target.part)).pathOf(`top-${target.part}`);
        await withMounted(target, '/target', context, (mounts) =>
          this.#copyAttributes([...mounts, '--ro-bind', saved, '/source']),
        );
      }
      using restored = await this.#open();
      await restored.syncFileSystem();
    });
    if (target.in_place === 'delete') await this.#deleteUnkept();
  }

  /** Rejects with NOT_FOUND unless the new files exist. */
  async #incoming(): Promise<Incoming> {
    const target = this.#target;
    const { workspaces } = this.#context;
    const { part, from, subpaths = [] } = target;
    const missing = (what: string) =>
      new MusterError('NOT_FOUND', `${what} is missing on its node`);
    if (from && !(await hasFiles(from, this.#context))) throw missing(`the volume ${from}`);
    const parent = await (from ? workspaces.ofVolume(from) : workspaces.of(part));
    const entry = from ? filesDirectory : join(fetchedDirectory, part);
    const stat = (path: string) => parent.entries.stat(join(entry, path));
    // An undo also removes the paths that its restore has added.
    const required =
      from || this.#isDone('finding the new files')
        ? []
        : subpaths.filter((path) => !isLogAmong(subpaths, path));
    const lacksFile = 'source' in target && target.is_file && !stat('file')?.isFile();
    if (!stat('')?.isDirectory() || lacksFile || !required.every(stat))
      throw missing(`the copy of ${part}`);
    return { parent, entry };
  }

  async #open(): Promise<Directory> {
    const target = this.#target;
    const { volumes } = this.#context;
    if ('source' in target) return openHostDirectory(target.source);
    volumes.assertExist([target.name]);
    using volume = await volumes.openIdle(target.name);
    return volume.openDirectory(filesDirectory);
  }

  /** Tries a rename, because project quotas and encrypted directories forbid it even within a mount. */
  async #canRename(target: PathTarget): Promise<boolean> {
    const { volumes, workspaces } = this.#context;
    if (target.is_file || (await placeFor(volumes, target)).method !== 'rename') return false;
    const { entries } = await (target.from
      ? workspaces.ofVolume(target.from)
      : workspaces.of(target.part));
    const probe = workspacePrefix + randomUUID();
    using directory = openHostDirectory(nearestDirectory(target.source));
    await entries.makeDirectory(probe, 0o700);
    const isRenamed = await succeeds(entries.rename(probe, probe, directory));
    await (isRenamed ? directory : entries).remove(probe);
    return isRenamed;
  }

  async #setOwners(target: PathTarget): Promise<boolean> {
    const { parent, entry } = await this.#incoming();
    return await setOwners(target, parent.entries, entry);
  }

  #copyAttributes(mounts: readonly string[]): Promise<void> {
    const { warn, signal } = this.#context.streams;
    return runSandboxed(
      { ...copyStep('attributes', [], mounts), setsOwners: true },
      { warn, signal },
    );
  }

  /** A host path keeps its top directory, which may be a mount point, or be mounted by other work. */
  #setAside(): Promise<void> {
    const target = this.#target;
    const context = this.#context;
    const { volumes, workspaces } = context;
    return this.#once('setting aside', async () => {
      if ('name' in target && !target.subpaths) {
        if (volumes.exists(target.name)) await volumes.rename(target.name, target.aside);
        return;
      }
      if ('source' in target) assertReplaceable(target, context);
      if ('source' in target && target.identity && !statOf(target.source)) {
        await this.#once('creating');
        await createPath(target, target.identity);
      }
      using present = await this.#open();
      const paths = entriesOf(present, target.subpaths);
      if (paths.length > 0) {
        const aside = await workspaces.createVolume(target.aside, target.part);
        await aside.entries.makeDirectory(filesDirectory, 0o755);
        if ('source' in target)
          await withMounted(target, '/source', context, (mounts) =>
            this.#copyAttributes([...mounts, '--bind', aside.pathOf(filesDirectory), '/target']),
          );
        using files = aside.entries.openDirectory(filesDirectory);
        await this.#moveAll(present, files, paths);
      }
      await present.syncFileSystem();
    });
  }

  async #moveIn(): Promise<void> {
    const target = this.#target;
    const { volumes } = this.#context;
    const isWholeVolume = 'name' in target && !target.subpaths;
    if (isWholeVolume && volumes.exists(target.name)) return;
    const { parent, entry } = await this.#incoming();
    if (isWholeVolume) return await volumes.createFrom(target.name, parent.entries, entry);
    using files = parent.entries.openDirectory(entry);
    using present = await this.#open();
    await this.#moveAll(files, present, entriesOf(files, target.subpaths));
  }

  async #moveAll(from: Directory, to: Directory, paths: readonly string[]): Promise<void> {
    for (const path of paths)
      if (!(await moveEntry(from, to, path)))
        throw new MusterError(
          'CONFLICT',
          `another program has created ${join(this.#label, path)}`,
          {
            details: 'stop that program, and move the path away on its node',
          },
        );
  }

  async #returnKept(): Promise<void> {
    const { aside: name, kept: patterns = [] } = this.#target;
    const { workspaces, streams } = this.#context;
    if (patterns.length === 0 || !(await hasFiles(name, this.#context))) return;
    const aside = await workspaces.ofVolume(name);
    using files = aside.entries.openDirectory(filesDirectory);
    using present = await this.#open();
    const mounts = ['--ro-bind', aside.pathOf(filesDirectory), '/source'];
    await forEachMatch({ mounts, patterns }, streams.signal, async (path) => {
      if (!(await moveEntry(files, present, path)))
        streams.warn?.(
          `${join(this.#label, path)} was set aside, because a restored file is in its way`,
        );
    });
  }

  /** Deletes the set-aside files that are not kept, and their volume once it is empty. */
  async #deleteUnkept(): Promise<void> {
    const { aside: name, kept: patterns = [] } = this.#target;
    const { volumes, workspaces, streams } = this.#context;
    if (!(await hasFiles(name, this.#context))) return;
    const aside = await workspaces.ofVolume(name);
    const mounts = ['--bind', aside.pathOf(filesDirectory), '/source'];
    await deleteOthers({ mounts, patterns }, streams.signal);
    if (aside.entries.listBytes(filesDirectory).length === 0) await volumes.remove(name);
  }
}
