/**
 * Keeps the files that the replicas of services write to their working directories. This code is privileged,
 * and only renames entries and reads metadata.
 *
 *     active/<attempt>/placed-files.json     the files that the node placed before the launch
 *     services/<service>/<version>.<time>/   a *set*: what one ended replica has written
 *
 * A replica has one *place* for such files, `work/`, and a second if it starts in a directory of its image.
 * The sets of that place have the version `<version>-image`.
 *
 * A replica starts with new copies of its inputs, and the newest set of its version is moved over them. Sets
 * are never evicted. Every move is a rename, so after a crash a file is in a set or in an attempt's
 * directory.
 */

import type { Stats } from 'node:fs';
import { join } from 'node:path/posix';
import {
  incidentalPath,
  type ReplicaFileSet,
  replicaFileSetsMax,
} from '../../domain/tasks/replica-files.ts';
import type { LaunchStep } from '../../execution/launch-steps.ts';
import type { AttemptKey, ImageWorkdir, Launch } from '../../execution/ports.ts';
import { Directory, treeDepthMax } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Slots } from '../../lib/slots.ts';
import { findWrittenFiles } from './written-files.ts';

const setsDirectory = 'services';
export const manifestName = 'placed-files.json';
const manifestBytesMax = 256 << 20;
const entriesPerTick = 500;

interface Place {
  /** Relative to the attempt's directory. */
  readonly path: string;
  readonly version: string;
  readonly ignored: readonly string[];
  /** The `stampOf` each placed file, by path. Paths are bytes, written as Latin-1. */
  readonly placed: readonly (readonly [path: string, stamp: string])[];
}

/** Its own fields describe `work/`. */
interface Manifest extends Omit<Place, 'path'> {
  readonly service: string;
  readonly image?: Place;
}

interface Replica {
  readonly service: string;
  readonly launchedAt: number;
  /** Whether it has received a set. */
  isRestored: boolean;
  hasEnded: boolean;
}

interface Deps {
  readonly root: string;
  readonly clock: Clock;
  /** Whether the working directory of an attempt is with its account's file process. */
  isLent(this: void, directory: string): boolean;
  /** Makes `work/` a plain directory in the attempt's directory. */
  recall(this: void, directory: string): Promise<void>;
  /** Moves a path to the trash. */
  discard(this: void, path: string): Promise<void>;
}

const bytes = (path: string) => Buffer.from(path, 'latin1');
/** The size is omitted, because a power cut can truncate a file that nothing has changed. */
const stampOf = ({ ino, mtimeMs }: Stats) => `${ino} ${mtimeMs}`;

export class ReplicaFiles {
  readonly #deps: Deps;
  /** The replicas whose files are still in their attempt's directory, by that directory. */
  readonly #replicas = new Map<string, Replica>();
  readonly #lock = new Slots(1);
  #lastSetMs = 0;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Tracks a replica that a previous process has launched. */
  async adopt(directory: string): Promise<void> {
    using attempt = Directory.open(directory);
    const manifest = await readManifest(attempt);
    const launchedAt = attempt.stat(manifestName)?.mtimeMs ?? 0;
    if (manifest === undefined) return;
    const { service } = manifest;
    this.#replicas.set(directory, { service, launchedAt, isRestored: false, hasEnded: false });
  }

  /** Call this when an attempt has no processes any more. Its successor can then take its files. */
  ended({ taskId, attempt }: AttemptKey): void {
    if (this.#replicas.size === 0) return;
    const replica = this.#replicas.get(join(this.#deps.root, 'active', `${taskId}.${attempt}`));
    if (replica) replica.hasEnded = true;
  }

  /** Records the placed files of a launch, and moves a set into its working directory. */
  async restore({ directory, replica, trees }: Launch): Promise<void> {
    if (replica === undefined) return;
    const { root: path, clock, isLent, recall } = this.#deps;
    // A predecessor's directory is retired only when the controller has acknowledged its result.
    for (const [other, { service, hasEnded }] of this.#replicas)
      if (service === replica.service && hasEnded && !isLent(other))
        await recall(other).then(() => this.keep(other));
    using _ = await this.#lock.take();
    using root = Directory.open(path);
    const parent = `${setsDirectory}/${replica.service}`;
    // Created now, because a replica may end on a full disk.
    await root.makeDirectory(parent, 0o700);
    using attempt = Directory.open(directory);
    using work = attempt.openDirectory('work');
    await writeManifest(attempt, { ...replica, placed: await stampsIn(work) });
    const tracked = { service: replica.service, launchedAt: clock.wallNow(), hasEnded: false };
    const set = await newestSet(root, replica.service, replica.version);
    this.#replicas.set(directory, { ...tracked, isRestored: set !== undefined });
    if (set === undefined) return;
    // The driver gives the attempt only the entries that belong to the owner of `work/`.
    const from = root.stat(set)?.uid;
    const to = work.stat()?.uid;
    if (to !== undefined && from !== to) await root.chownTree(set, to, from);
    await this.#moveSet(root, set, work, trees !== undefined);
  }

  /** See `Launch.restoreWorkdir`. */
  async restoreWorkdir(directory: string, workdir: ImageWorkdir): Promise<boolean> {
    const { path, ignored, isOverlay, ownerOf } = workdir;
    using _ = await this.#lock.take();
    using attempt = Directory.open(directory);
    const manifest = await readManifest(attempt);
    const tracked = this.#replicas.get(directory);
    if (manifest === undefined || tracked === undefined) return false;
    using target = attempt.openDirectory(path);
    const version = `${manifest.version}-image`;
    const image = { path, version, ignored, placed: await stampsIn(target) };
    await writeManifest(attempt, { ...manifest, image });
    using root = Directory.open(this.#deps.root);
    const set = await newestSet(root, manifest.service, version);
    if (set === undefined) return false;
    tracked.isRestored = true;
    if (ownerOf) await root.changeTree(set, ownerOf);
    await this.#moveSet(root, set, target, isOverlay);
    return true;
  }

  async #moveSet(root: Directory, set: string, to: Directory, isOverlay: boolean): Promise<void> {
    using from = root.openDirectory(set);
    await moveOver(from, to, isOverlay);
    await this.#deps.discard(join(this.#deps.root, set));
  }

  /** Turns each place of an ended replica into a set, unless the replica has written nothing there. */
  async keep(directory: string): Promise<void> {
    if (!this.#replicas.has(directory)) return;
    using _ = await this.#lock.take();
    using attempt = Directory.find(directory);
    const manifest = attempt && this.#replicas.has(directory) && (await readManifest(attempt));
    if (attempt && manifest)
      for (const place of [{ ...manifest, path: 'work' }, manifest.image])
        if (place) await this.#keepPlace(attempt, manifest.service, place);
    this.#replicas.delete(directory);
  }

  async #keepPlace(attempt: Directory, service: string, place: Place): Promise<void> {
    if (!attempt.stat(place.path)?.isDirectory()) return;
    await attempt.chmod(place.path, 0o700);
    using files = attempt.openDirectory(place.path);
    const { isWritten, unwritten } = await compare(files, place);
    if (!isWritten) return;
    for (const path of unwritten) await files.remove(bytes(path)).catch(() => {});
    using root = Directory.open(this.#deps.root);
    const parent = `${setsDirectory}/${service}`;
    await root.makeDirectory(parent, 0o700);
    this.#lastSetMs = Math.max(this.#lastSetMs + 1, Math.floor(this.#deps.clock.wallNow()));
    const time = String(this.#lastSetMs).padStart(14, '0');
    await attempt.rename(place.path, `${parent}/${place.version}.${time}`, root);
  }

  /**
   * See `Housekeeping.replicaFiles`.
   * @param hasUnsavedFiles Whether a running attempt has written files that are not yet in its directory.
   */
  async describe(service: string, hasUnsavedFiles?: (directory: string) => Promise<boolean>) {
    const { root: path } = this.#deps;
    using root = Directory.open(path);
    const parent = `${setsDirectory}/${service}`;
    const sets: ReplicaFileSet[] = [];
    for (const name of (await root.list(parent).catch(() => []))
      .toSorted(byTime)
      .slice(0, replicaFileSetsMax)) {
      const { files, count, diskBytes } = await findWrittenFiles(root, `${parent}/${name}`, 0, 0);
      const examples = files.map((it) => it.path).filter((it) => !incidentalPath.test(it));
      sets.push({
        path: join(path, parent, name),
        kept_at_ms: timeOf(name),
        file_count: count,
        size_bytes: diskBytes,
        examples: examples
          .toSorted()
          .slice(0, 3)
          .map((it) => it.slice(0, 200)),
      });
    }
    for (const [directory, replica] of this.#replicas) {
      if (replica.service !== service) continue;
      if ((await isWriting(directory, replica)) || (await hasUnsavedFiles?.(directory)))
        return { sets, is_writing: true };
    }
    return { sets, is_writing: false };
  }

  /** Deletes all sets of a service. */
  async remove(service: string): Promise<void> {
    using _ = await this.#lock.take();
    using root = Directory.open(this.#deps.root);
    const parent = `${setsDirectory}/${service}`;
    for (const name of await root.list(parent).catch(() => []))
      await this.#deps.discard(join(this.#deps.root, parent, name));
  }

  /** See `Housekeeping.pruneContainers`. */
  async prune(kept: readonly string[]): Promise<boolean> {
    using _ = await this.#lock.take();
    using root = Directory.open(this.#deps.root);
    const inUse = new Set(this.#replicas.values().map(({ service }) => service));
    const services = await root.list(setsDirectory).catch(() => []);
    const obsolete = new Set(services).difference(new Set(kept));
    for (const service of obsolete.difference(inUse))
      await this.#deps.discard(join(this.#deps.root, setsDirectory, service));
    return obsolete.isDisjointFrom(inUse);
  }
}

/** Must follow `workDirectoriesStep`, which takes the working directory from the file process. */
export function replicaFilesStep(replicas: ReplicaFiles): LaunchStep {
  return {
    start: (next, events) =>
      next({
        ...events,
        exited(key, exit) {
          replicas.ended(key);
          events.exited(key, exit);
        },
      }),
    async launch(next, launch) {
      try {
        if (launch.replica === undefined) return await next(launch);
        await replicas.restore(launch);
        await next({
          ...launch,
          restoreWorkdir: (workdir) => replicas.restoreWorkdir(launch.directory, workdir),
        });
      } catch (error) {
        replicas.ended(launch.key);
        throw error;
      }
    },
    async adopt(next, key, ...rest) {
      const state = await next(key, ...rest);
      if (state !== 'running') replicas.ended(key);
      return state;
    },
  };
}

const timeOf = (set: string) => Number(set.slice(set.lastIndexOf('.') + 1)) || 0;
const byTime = (a: string, b: string) => timeOf(b) - timeOf(a);

async function newestSet(root: Directory, service: string, version: string) {
  const parent = `${setsDirectory}/${service}`;
  const names = (await root.list(parent)).filter((name) => name.startsWith(`${version}.`));
  return names.length > 0 ? `${parent}/${names.toSorted().at(-1)}` : undefined;
}

async function isWriting(directory: string, { isRestored, launchedAt }: Replica): Promise<boolean> {
  if (isRestored) return true;
  using attempt = Directory.find(directory);
  if (attempt === undefined) return false;
  // `work/` can now be an overlay, which the manifest does not describe, so this compares times.
  const { files } = await findWrittenFiles(attempt, 'work', launchedAt, launchedAt);
  if (files.some((it) => !it.mayBeInput && !incidentalPath.test(it.path))) return true;
  const image = (await readManifest(attempt))?.image;
  if (!image || !attempt.stat(image.path)?.isDirectory()) return false;
  using workdir = attempt.openDirectory(image.path);
  return (await compare(workdir, image)).isWritten;
}

async function stampsIn(top: Directory): Promise<Place['placed']> {
  return await Array.fromAsync(filesIn(top), ([file, stats]) => [file, stampOf(stats)] as const);
}

async function writeManifest(attempt: Directory, manifest: Manifest): Promise<void> {
  await attempt.replaceFile(manifestName, JSON.stringify(manifest), 0o600);
  await attempt.sync(manifestName);
}

async function readManifest(attempt: Directory): Promise<Manifest | undefined> {
  try {
    // `writeManifest` wrote this file, in a directory that the attempt cannot change.
    return JSON.parse(
      String((await attempt.read(manifestName, manifestBytesMax))?.bytes),
    ) as Manifest;
  } catch {
    return undefined;
  }
}

/** Yields every entry but the directories. A directory that cannot be examined counts as a file. */
async function* filesIn(top: Directory): AsyncIterable<readonly [path: string, stats: Stats]> {
  const directories = [{ prefix: '', depth: 0 }];
  let entries = 0;
  for (const { prefix, depth } of directories) {
    let names: readonly Buffer[];
    try {
      names = top.listBytes(bytes(prefix));
    } catch {
      const stats = top.stat(bytes(prefix));
      if (stats) yield [prefix, stats];
      continue;
    }
    for (const name of names) {
      if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
      const path = prefix + name.toString('latin1');
      const stats = top.stat(bytes(path));
      if (stats?.isDirectory() && depth < treeDepthMax)
        directories.push({ prefix: `${path}/`, depth: depth + 1 });
      else if (stats) yield [path, stats];
    }
  }
}

/** Finds out whether a place has any written file, and lists its other files. */
async function compare(work: Directory, { placed, ignored }: Place) {
  const stamps = new Map(placed);
  const prefixes = ignored.map((path) => `${Buffer.from(path).toString('latin1')}/`);
  const unwritten: string[] = [];
  let isWritten = false;
  for await (const [path, stats] of filesIn(work)) {
    // A stale socket would keep the next replica from listening.
    const isUnwritten =
      stats.isSocket() ||
      stamps.get(path) === stampOf(stats) ||
      prefixes.some((prefix) => `${path}/`.startsWith(prefix));
    if (isUnwritten) unwritten.push(path);
    // An overlay records a deletion as a device.
    else isWritten ||= !stats.isCharacterDevice() && !incidentalPath.test(path);
  }
  return { isWritten, unwritten };
}

/**
 * Moves the entries of a set into a working directory, and replaces what is in the way.
 * @param isOverlay Whether `work` is the upper layer of an overlay, which can use the set's deletions.
 */
async function moveOver(set: Directory, work: Directory, isOverlay: boolean): Promise<void> {
  let entries = 0;
  for (const name of set.listBytes()) {
    if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
    const own = set.stat(name);
    const placed = work.stat(name);
    if (own === undefined || (own.isCharacterDevice() && !isOverlay)) continue;
    // Without root, only a writable directory can be moved or emptied.
    if (own.isDirectory() && (own.mode & 0o700) !== 0o700)
      await set.chmod(name, (own.mode & 0o777) | 0o700);
    if (own.isDirectory() && placed?.isDirectory()) {
      using from = set.openDirectory(name);
      using to = work.openDirectory(name);
      await moveOver(from, to, isOverlay);
      continue;
    }
    if (placed?.isDirectory()) await work.removeTreeSafely(name);
    else if (placed) await work.remove(name);
    await set.rename(name, name, work);
  }
}
