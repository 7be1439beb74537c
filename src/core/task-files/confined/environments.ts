/**
 * Saves and finds the environments that setup commands have built, inside the file process.
 *
 * ../model/setup-dependencies.ts decides on which synced files an environment depends.
 */

import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { progressFile } from '../../../domain/tasks/mount-points.ts';
import { isDependencyFile, isDownloadCache } from '../../../domain/tasks/setup.ts';
import { MusterError } from '../../../lib/errors.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { changedPaths, dependencyRule, directoryOf } from '../model/setup-dependencies.ts';
import type { EnvironmentMatch } from '../ports/work-files.ts';
import { chunksOf } from './file-content.ts';
import { OpenedFiles } from './opened-files.ts';
import { flushEnvironment } from './saved-trees.ts';
import { bytePath, type Entry, setTime, type TreeCache, tooManyEntries, walk } from './trees.ts';

/** The content of `dependencies.json`, next to an environment's files. */
interface Dependencies {
  /** See `dependencyRule`. */
  readonly opened: readonly string[];
  readonly digests: readonly (readonly [path: string, digest: string])[];
}

/** The entries of a sync tree. Without one, `root` is undefined and there are none. */
interface SyncedFiles {
  readonly root: string | undefined;
  readonly entries: readonly Entry[];
}

async function listSynced(root: string | undefined): Promise<SyncedFiles> {
  const entries: Entry[] = [];
  if (root !== undefined) await walk(root, (entry) => entries.push(entry) > 0);
  return { root, entries };
}

/**
 * Returns a digest for each synced entry on which an environment depends.
 * @param built The root of the environment's files.
 */
async function digestsOf(
  { root = '', entries }: SyncedFiles,
  opened: readonly string[],
  built: string,
): Promise<ReadonlyMap<string, string>> {
  const dependencyOn = dependencyRule(opened);
  const digests = new Map<string, string>();
  /** The directories that both trees have. Only their entries can collide. */
  const merged = new Set(['']);
  for (const { path, stats } of entries) {
    const namesake = merged.has(directoryOf(path))
      ? fs.lstatSync(bytePath(built, path), { throwIfNoEntry: false })
      : undefined;
    if (namesake?.isDirectory() && stats.isDirectory()) merged.add(`${path}/`);
    const collides = namesake !== undefined && !merged.has(`${path}/`);
    const dependency = collides ? 'content' : dependencyOn(path);
    if (dependency === undefined) continue;
    const local = bytePath(root, path);
    const link = stats.isSymbolicLink() ? fs.readlinkSync(local, 'latin1') : '';
    // Programs copy an empty file without opening it.
    const hash = createHash('sha256').update(
      JSON.stringify([stats.mode, link, stats.isFile() && stats.size > 0]),
    );
    if (dependency === 'content' && stats.isFile()) {
      using file = descriptor(fs.openSync(local, 'r'));
      for await (const chunk of chunksOf(file.fd)) hash.update(chunk);
    }
    digests.set(path, hash.digest('hex'));
  }
  return digests;
}

/** Looks for an environment whose name starts with `identity`, and that is valid for the sync tree. */
export async function findEnvironment(
  cache: TreeCache,
  identity: string,
  syncTree: string | undefined,
  nowMs: number,
): Promise<EnvironmentMatch> {
  const candidates = fs.readdirSync(cache.root).filter((name) => name.startsWith(`${identity}-`));
  /** An empty file that records a successful check, so that a warm start reads no tree. */
  const markOf = (name: string) => `${cache.root}${syncTree ?? name}/valid-${name}`;
  const known = candidates.find((name) => fs.existsSync(markOf(name)) && cache.use(name, nowMs));
  if (known !== undefined) return { name: known };
  if (candidates.length === 0) return {};
  let fewest: readonly string[] = [];
  const synced = await listSynced(syncTree && cache.filesOf(syncTree));
  for (const name of candidates) {
    const path = `${cache.root}${name}/dependencies.json`;
    const text = await fs.promises.readFile(path, 'utf8').catch(() => undefined);
    // The environment has just been evicted.
    if (text === undefined) continue;
    // `SetupWatch.save` wrote and flushed this file.
    const { opened, digests } = JSON.parse(text) as Dependencies;
    const now = await digestsOf(synced, opened, cache.filesOf(name));
    const changed = changedPaths(new Map(digests), now);
    if (fewest.length === 0 || changed.length < fewest.length) fewest = changed;
    if (changed.length > 0 || !cache.use(name, nowMs)) continue;
    fs.writeFileSync(markOf(name), '');
    return { name };
  }
  const [first] = fewest;
  return first === undefined ? {} : { changedPath: Buffer.from(first, 'latin1').toString() };
}

export function environmentRoots(cache: TreeCache): readonly string[] {
  const names = fs.readdirSync(cache.root).filter((name) => name.startsWith('env-'));
  return names.map((name) => `${cache.root}${name}/files`);
}

type FileState = Pick<fs.Stats, 'ino' | 'nlink' | 'mtimeMs' | 'mode' | 'size'>;

function stateOf({ ino, nlink, mtimeMs, mode, size }: fs.Stats): FileState {
  return { ino, nlink, mtimeMs, mode, size };
}

function isRewritten(before: FileState, now: FileState): boolean {
  return before.ino !== now.ino || before.mtimeMs !== now.mtimeMs || before.size !== now.size;
}

/** Observes a setup command in a working directory that has a copy of the synced files. */
export class SetupWatch {
  readonly #synced: SyncedFiles;
  /** The state of every entry before the setup command. */
  readonly #baseline: ReadonlyMap<string, FileState>;
  readonly #opened: OpenedFiles;

  static async start(work: string, syncRoot: string | undefined): Promise<SetupWatch> {
    const baseline = new Map<string, FileState>();
    await walk(work, ({ path, stats }) => baseline.set(path, stateOf(stats)).has(path));
    return new SetupWatch(work, await listSynced(syncRoot), baseline);
  }

  private constructor(work: string, synced: SyncedFiles, baseline: ReadonlyMap<string, FileState>) {
    this.#synced = synced;
    this.#baseline = baseline;
    this.#opened = new OpenedFiles(work, this.#syncedFiles);
  }

  get #syncedFiles(): readonly string[] {
    return this.#synced.entries.filter(({ stats }) => stats.isFile()).map(({ path }) => path);
  }

  stop(): void {
    this.#opened.stop();
  }

  /** Moves the new and changed files from the working directory to a draft, and flushes it. */
  async save(work: string, cache: TreeCache, draft: string): Promise<void> {
    const opened = this.#opened.stop();
    const unchanged = await this.#keepNewFiles(work);
    // Following a symbolic link causes no event.
    const unobserved = this.#synced.entries
      .filter(
        ({ path, stats }) => stats.isSymbolicLink() || (stats.isFile() && !unchanged.has(path)),
      )
      .map(({ path }) => path);
    const paths = [...opened, ...unobserved];
    const digests = [...(await digestsOf(this.#synced, paths, work))];
    const dependencies: Dependencies = { opened: paths, digests };
    const files = cache.filesOf(draft);
    for (const name of fs.readdirSync(work, { encoding: 'latin1' }))
      fs.renameSync(bytePath(work, name), bytePath(files, name));
    using record = descriptor(fs.openSync(`${cache.root}${draft}/dependencies.json`, 'wx'));
    fs.writeFileSync(record.fd, JSON.stringify(dependencies));
    flushEnvironment(record.fd);
  }

  /** Deletes everything else. Returns the paths of the baseline that were still as before. */
  async #keepNewFiles(work: string): Promise<ReadonlySet<string>> {
    const { uid } = fs.lstatSync(work);
    const unchanged = new Set<string>();
    const unwanted: Entry[] = [];
    /** The download caches and the directories in them. Micromamba needs a cache's own directory. */
    const cached = new Set<string>();
    const deleted = new Set(
      this.#synced.entries
        .filter(({ path, stats }) => !stats.isDirectory() && this.#baseline.has(path))
        .map(({ path }) => path),
    );
    const directories: Entry[] = [];
    let entries = 0;
    let files = 0;
    await walk(work, ({ path, stats }) => {
      const before = this.#baseline.get(path);
      const isSynced = deleted.delete(path);
      const isWritten = before !== undefined && !stats.isDirectory() && isRewritten(before, stats);
      // Installers rewrite their lock files, usually with the same content.
      if (isWritten && !isSynced && !isDependencyFile(path) && path !== progressFile)
        throw lostChange(`changed the input ${path}`, 'change a copy of it');
      const isChanged = isSynced && (isWritten || before?.mode !== stats.mode);
      const isOld = before !== undefined && !isChanged;
      // A file with a new hard link could have been read through that link.
      if (isOld && before.nlink === stats.nlink) unchanged.add(path);
      const isInCache = cached.has(path.slice(0, Math.max(0, path.lastIndexOf('/'))));
      const isStorable = stats.isDirectory() || stats.isFile() || stats.isSymbolicLink();
      const isForeign = stats.uid !== uid;
      const isKept = isStorable && !isForeign && !isInCache && path !== progressFile;
      if (!isKept || (isOld && !stats.isDirectory())) unwanted.push({ path, stats });
      else if (!isOld) [entries, files] = [entries + 1, files + Number(!stats.isDirectory())];
      if (isKept && stats.isDirectory()) directories.push({ path, stats });
      if (isForeign || stats.isSymbolicLink()) return false;
      if (stats.isDirectory() && (!isKept || isDownloadCache(path))) cached.add(path);
      // Some programs make directories read-only (Go's module cache), and a copy must read every file.
      const mode = stats.isDirectory() ? 0o755 : (stats.mode & 0o777) | 0o400;
      if ((stats.mode & 0o7777) !== mode) fs.chmodSync(bytePath(work, path), mode);
      return true;
    });
    const [missing] = deleted;
    if (missing !== undefined)
      throw lostChange(
        `deleted the synced file ${missing}`,
        'keep the file, or list it in .musterignore',
      );
    if (files === 0) throw nothingBuilt();
    if (entries > taskLimits.syncEntriesMax) throw tooManyEntries();
    for (const { path, stats } of unwanted.toReversed())
      await (stats.isDirectory() ? fs.promises.rmdir : fs.promises.unlink)(bytePath(work, path));
    for (const { path, stats } of directories.toReversed()) {
      const local = bytePath(work, path);
      if (this.#baseline.has(path) && fs.readdirSync(local).length === 0) fs.rmdirSync(local);
      else setTime(local, stats.mtimeMs);
    }
    return unchanged;
  }
}

function lostChange(change: string, advice: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `the setup command ${change}`, {
    details: `the task would not see this change; ${advice}`,
  });
}

function nothingBuilt(): MusterError {
  // Put the advice in `details`, because the task's status does not show a suggestion.
  return new MusterError('INVALID_ARGUMENT', 'the setup command created no files in /work', {
    details: 'only files in that directory are kept; install into a directory such as /work/.venv',
  });
}
