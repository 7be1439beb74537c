/**
 * Keeps the files that the replicas of services write to their working directories, in the volumes of
 * replica-volumes.ts. This code is privileged.
 *
 * A replica starts with new copies of its inputs. The files of its data volume are linked over them, or else
 * those of the newest set of its version. When it ends, the files that it has written are linked back. A data
 * volume also lists the inputs that it has removed; see replica-removals.ts.
 *
 * Invariant: while an attempt's directory has a manifest, the places that it lists have the current files,
 * and the volume has at most a mirror of them. Otherwise the volume has them. A mirror exists only
 * while a job needs it, because programs such as gzip refuse a file with several links.
 */

import { basename, join, relative } from 'node:path/posix';
import type { KnownService, ReplicaVolume } from '../../domain/tasks/replica-files.ts';
import type { LaunchStep } from '../../execution/launch-steps.ts';
import { accountPathOf } from '../../execution/mounts/work-overlay.ts';
import type { AttemptKey, ImageWorkdir, Launch } from '../../execution/ports.ts';
import type { VolumeDirectories } from '../../execution/volumes/volumes.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { KeyedSlots } from '../../lib/slots.ts';
import { pause } from '../../lib/system/clock.ts';
import { bytesOf, directoryLike, entriesIn, type LinkOptions, linkTree } from './linked-trees.ts';
import {
  contentOf,
  imagePart,
  imageVersionOf,
  type Manifest,
  manifestName,
  openPlace,
  type Place,
  placeInVolume,
  placesOf,
  readManifest,
  stampsIn,
  writeManifest,
  writtenIn,
} from './replica-places.ts';
import {
  hasRemovedData,
  hideInTrees,
  readRemovals,
  removalsName,
  removeCopies,
  saveRemovals,
} from './replica-removals.ts';
import { ReplicaVolumes } from './replica-volumes.ts';
import { ReplicaWatch, type WatchDirectory } from './replica-watch.ts';

/** Whether an entry of a data volume belongs in the top directory of a place. */
const isOfPlace = (path: string) => path !== imagePart && path !== removalsName;
/** How long a launch waits for the previous replica to release the data volume. */
const handoverMsMax = 30_000;
const handoverCheckMs = 100;
/** How long `volumes` waits for a change. */
const pollMs = 30_000;

interface Replica {
  readonly directory: string;
  manifest: Manifest;
  /** Its data volume, once it has one. */
  volume?: string;
  watch?: ReplicaWatch | undefined;
  isRunning: boolean;
  /** Whether this process has seen it run. Otherwise a power cut may be the cause of a missing input. */
  hasRun?: boolean;
}

/** The working directory of a container that Docker or Podman runs, which is not a place while it runs. */
export interface EngineFiles {
  /** Whether the attempt in this directory has written data. */
  hasUnsavedData(directory: string): Promise<boolean>;
  /** Copies the files that it has written to its place. */
  saveFiles(directory: string): Promise<void>;
}

interface Deps {
  readonly root: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly volumes: VolumeDirectories;
  readonly engine: EngineFiles | undefined;
}

const taskOf = (directory: string) => basename(directory).replace(/\.\d+$/, '');

export class ReplicaFiles {
  readonly #deps: Deps;
  readonly #own: ReplicaVolumes;
  /** The replicas that have a manifest, by their directories. */
  readonly #replicas = new Map<string, Replica>();
  /** By service id. */
  readonly #locks = new KeyedSlots(1);
  #services: ReadonlyMap<string, KnownService> = new Map();
  #loaded: Promise<void> | undefined;
  /** The directories of ended replicas whose files `keep` has yet to take. */
  readonly #unkept = new Set<string>();
  #revision = 0;
  #endPoll = () => {};

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#own = new ReplicaVolumes(deps.root, deps.volumes, deps.clock);
    this.#own.changes.subscribe(() => (this.#revision += 1));
  }

  /** Tracks the replicas that a previous process has launched. */
  load(): Promise<void> {
    return (this.#loaded ??= this.#load());
  }

  async #load(): Promise<void> {
    using active = Directory.find(join(this.#deps.root, 'active'));
    for (const name of (await active?.list()) ?? []) {
      const directory = join(this.#deps.root, 'active', name);
      const manifest = active?.stat(join(name, manifestName)) && (await readManifest(directory));
      if (manifest)
        this.#track(directory, manifest, manifest.volume ?? (await this.#volumeOf(name)));
    }
  }

  /** The data volume that this or an earlier attempt of a task has caused. */
  async #volumeOf(directory: string): Promise<string | undefined> {
    return (await this.#own.list()).find((it) => it.task_id === taskOf(directory))?.name;
  }

  #track(directory: string, manifest: Manifest, volume: string | undefined): Replica {
    const replica: Replica = { directory, manifest, isRunning: false };
    this.#replicas.set(directory, replica);
    if (volume !== undefined) this.#borrow(replica, volume);
    return replica;
  }

  #borrow(replica: Replica, volume: string): void {
    const { volumes, engine } = this.#deps;
    const whileTracked = (work: () => Promise<void>) => async () => {
      using _ = await this.#locks.take(replica.manifest.service);
      if (this.#replicas.get(replica.directory) === replica) await work();
    };
    replica.volume = volume;
    volumes.loans.add(volume, {
      attempt: basename(replica.directory),
      mirror: whileTracked(async () => {
        await engine?.saveFiles(replica.directory);
        await this.#mirror(replica, volume, false);
      }),
      unmirror: whileTracked(() => this.#unmirror(replica)),
    });
  }

  /** See `Housekeeping.setServices`. */
  async setServices(services: readonly KnownService[]): Promise<void> {
    this.#services = new Map(services.map((service) => [service.id, service]));
    await this.load();
    for (const replica of this.#replicas.values()) this.#updateWatch(replica);
    for (const service of services) {
      using _ = await this.#locks.take(service.id);
      await this.#own.adoptSets(service);
      await this.#own.publishSets(service);
    }
  }

  /** See `Housekeeping.replicaVolumes`. */
  async volumes(after: number): Promise<{ revision: number; volumes: ReplicaVolume[] }> {
    if (after === this.#revision) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancels = [
        this.#own.changes.subscribe(resolve),
        this.#deps.clock.after(pollMs, resolve),
      ];
      this.#endPoll = resolve;
      await promise;
      for (const cancel of cancels) cancel();
    }
    return { revision: this.#revision, volumes: await this.#own.list() };
  }

  stop(): void {
    this.#endPoll();
    for (const replica of this.#replicas.values()) this.setRunning(replica.directory, false);
  }

  directoryOf({ taskId, attempt }: AttemptKey): string {
    return join(this.#deps.root, 'active', `${taskId}.${attempt}`);
  }

  has(directory: string): boolean {
    return this.#replicas.has(directory);
  }

  setRunning(directory: string, isRunning: boolean): void {
    const replica = this.#replicas.get(directory);
    if (replica === undefined) return;
    replica.isRunning = isRunning && !this.#unkept.has(directory);
    replica.hasRun ||= isRunning;
    this.#updateWatch(replica);
  }

  #mayGetVolume({ manifest, volume }: Replica): boolean {
    return volume === undefined && this.#services.get(manifest.service)?.may_hold_data === true;
  }

  #updateWatch(replica: Replica): void {
    if (replica.isRunning && this.#mayGetVolume(replica)) {
      replica.watch ??= new ReplicaWatch(this.#deps.clock, async (watch) => {
        using _ = await this.#locks.take(replica.manifest.service);
        if (replica.isRunning) await this.#createVolumeForData(replica, watch);
      });
      return;
    }
    replica.watch?.close();
    replica.watch = undefined;
  }

  async #createVolumeForData(replica: Replica, watch?: WatchDirectory): Promise<void> {
    const service = this.#services.get(replica.manifest.service);
    if (!service || !this.#mayGetVolume(replica) || !(await this.#hasData(replica, watch))) return;
    const volume = await this.#own.create(service, taskOf(replica.directory));
    await this.#own.record(volume).catch(async (error: unknown) => {
      await this.#deps.volumes.remove(volume.name);
      throw error;
    });
    this.#borrow(replica, volume.name);
    this.#updateWatch(replica);
    // From now on, an input that is missing after a power cut counts as removed.
    using attempt = Directory.open(replica.directory);
    await attempt.syncFileSystem();
  }

  async #hasData(
    { directory, manifest, hasRun }: Replica,
    watch?: WatchDirectory,
  ): Promise<boolean> {
    for (const place of placesOf(manifest)) {
      using top = openPlace(directory, place);
      if (top === undefined) continue;
      watch?.(top, '');
      if ((await contentOf(top, writtenIn(top, place), (path) => watch?.(top, path))) === 'data')
        return true;
      if (hasRun && place !== manifest.image && (await hasRemovedData(top, manifest))) return true;
    }
    return watch !== undefined && (await this.#deps.engine?.hasUnsavedData(directory)) === true;
  }

  /** Records the placed files of a launch, and gives it the files of its predecessor. */
  async restore(launch: Launch & Required<Pick<Launch, 'replica'>>): Promise<void> {
    const { directory, image, account, trees = [] } = launch;
    const { service, version, inputs, volume: assigned } = launch.replica;
    await this.load();
    const volume = assigned ?? (await this.#volumeOf(directory));
    await this.#untilReleased(service, volume);
    using _ = await this.#locks.take(service);
    if (volume !== undefined) this.#assertFree(volume);
    // Created now, because a replica may end on a full disk.
    (await this.#own.openWaiting(service))[Symbol.dispose]();
    using work = Directory.open(join(directory, 'work'));
    const manifest: Manifest = {
      service,
      version,
      ignored: [...launch.replica.ignored, imagePart, removalsName, ...mountPointsInWork(launch)],
      inputs,
      trees: trees.map((name) => join(this.#deps.root, accountPathOf(account), 'trees', name)),
      placed: await stampsIn(work),
      hasOneOwner: image === undefined,
      ...(volume !== undefined && { volume }),
    };
    const { uid = 0, gid = 0 } = work.stat() ?? {};
    // The driver gives the attempt only the entries that belong to the owner of `work/`.
    const ownerOf = (top: number | undefined) => (stats: { uid: number; gid: number }) =>
      image === undefined || stats.uid === top ? { uid, gid } : stats;
    using files = volume === undefined ? undefined : await this.#deps.volumes.openFiles(volume);
    const removed = files ? await readRemovals(files, manifest) : new Set<string>();
    await removeCopies(work, removed);
    const release = await this.#fill(work, { service, version, volume, part: '' }, (top) =>
      process.getuid?.() === 0 ? ownerOf(top) : undefined,
    );
    await hideInTrees(work, manifest, removed);
    // The manifest must not reach the disk before the files that it declares current.
    if (files) await work.syncFileSystem();
    await writeManifest(directory, manifest);
    const replica = this.#track(directory, manifest, volume);
    await release?.();
    await this.#unmirror(replica);
  }

  /** Keeps the files of the service's ended replicas, and waits for one that still runs with the volume. */
  async #untilReleased(service: string, volume: string | undefined): Promise<void> {
    const { clock, volumes } = this.#deps;
    const isLent = () => volume !== undefined && volumes.loans.attemptOf(volume) !== undefined;
    for (const endMs = clock.now() + handoverMsMax; ; await pause(clock, handoverCheckMs)) {
      for (const directory of this.#unkept)
        if (this.#replicas.get(directory)?.manifest.service === service) await this.keep(directory);
      if (!isLent() || clock.now() >= endMs) return;
    }
  }

  #assertFree(volume: string): void {
    const { volumes } = this.#deps;
    volumes.assertExist([volume]);
    const [writer = volumes.loans.attemptOf(volume)] = volumes.claims.writersOf([
      volumes.filesOf(volume),
    ]);
    if (writer !== undefined)
      throw new MusterError(
        'UNAVAILABLE',
        `attempt ${writer} still writes to the volume ${volume}`,
      );
  }

  /** See `Launch.restoreWorkdir`. */
  async restoreWorkdir(directory: string, workdir: ImageWorkdir): Promise<boolean> {
    const { base, path, ignored, ownerOf } = workdir;
    const replica = this.#replicas.get(directory);
    if (replica === undefined) return false;
    const { manifest, volume } = replica;
    const { service } = manifest;
    using _ = await this.#locks.take(service);
    using target = openPlace(directory, workdir);
    if (target === undefined) return false;
    const version = imageVersionOf(manifest.version);
    const image = { ...(base && { base }), path, version, ignored, placed: await stampsIn(target) };
    const source = { service, version, volume, part: imagePart };
    const release = await this.#fill(target, source, () => ownerOf);
    if (release && volume !== undefined) await target.syncFileSystem();
    await writeManifest(directory, { ...manifest, image });
    replica.manifest = { ...manifest, image };
    await release?.();
    await this.#unmirror(replica);
    return release !== undefined;
  }

  /**
   * Links a part of a data volume, or else the newest set, into a place.
   * @param ownersFor Receives the owner of the source's top directory.
   * @returns Undefined if there are no such files. Otherwise a function to call once the manifest is written.
   */
  async #fill(
    place: Directory,
    from: { service: string; version: string; volume: string | undefined; part: string },
    ownersFor: (uid: number | undefined) => LinkOptions['ownerOf'],
  ): Promise<(() => Promise<void>) | undefined> {
    const { service, version, volume, part } = from;
    const set = volume === undefined ? await this.#own.newestSet(service, version) : undefined;
    using parent =
      volume === undefined
        ? set && Directory.open(set.parent)
        : await this.#deps.volumes.openFiles(volume);
    const name = set?.name ?? part;
    if (!parent?.stat(name)?.isDirectory()) return undefined;
    using source = parent.openDirectory(name);
    const ownerOf = ownersFor(source.stat()?.uid);
    await linkTree(source, place, { selects: isOfPlace, ownerOf, isFinal: true });
    return async () => set && (await this.#own.removeSet(service, set));
  }

  async #mirror({ directory, manifest }: Replica, volume: string, isFinal: boolean): Promise<void> {
    using files = await this.#deps.volumes.openFiles(volume, 'for writing');
    for (const place of placesOf(manifest)) {
      using top = openPlace(directory, place);
      if (top === undefined) continue;
      using target = await placeInVolume(top, files, place === manifest.image ? imagePart : '');
      await linkTree(top, target, { selects: writtenIn(top, place), deletes: isOfPlace, isFinal });
      if (place !== manifest.image) await saveRemovals(top, manifest, target);
    }
  }

  async #unmirror({ directory, manifest, volume }: Replica): Promise<void> {
    const { volumes } = this.#deps;
    if (volume === undefined || volumes.loans.needsMirror(volume)) return;
    using files = await volumes.openFiles(volume);
    for (const place of placesOf(manifest)) {
      using top = openPlace(directory, place);
      // Copies on another file system do no harm, and would be expensive to make again.
      if (top?.stat()?.dev !== files.stat()?.dev) continue;
      for (const name of files.listBytes())
        if ((String(name) === imagePart) === (place === manifest.image))
          await files.removeTreeSafely(name);
    }
  }

  /** Like `keep`, but only logs a failure. The next launch and the attempt's retirement try again. */
  async ended(directory: string): Promise<void> {
    if (!this.#replicas.has(directory)) return;
    this.#unkept.add(directory);
    await this.keep(directory).catch((error: unknown) =>
      this.#deps.log.warn("failed to keep a replica's files", { problem: errorText(error) }),
    );
  }

  /** Takes the files that an ended replica has written. Call it before the directory is deleted or reused. */
  async keep(directory: string): Promise<void> {
    await this.load();
    const replica = this.#replicas.get(directory);
    if (replica === undefined) return;
    this.setRunning(directory, false);
    const { service } = replica.manifest;
    using _ = await this.#locks.take(service);
    if (this.#replicas.get(directory) !== replica) return;
    await this.#createVolumeForData(replica);
    const { manifest, volume } = replica;
    using attempt = Directory.open(directory);
    let isKept = volume !== undefined;
    if (volume === undefined) {
      for (const place of placesOf(manifest)) if (await this.#addSet(replica, place)) isKept = true;
    } else {
      await this.#mirror(replica, volume, true);
      using files = await this.#deps.volumes.openFiles(volume);
      await files.syncFileSystem();
    }
    await attempt.remove(manifestName);
    // A manifest that reappeared after a power cut would declare the emptied places current.
    if (isKept) await attempt.syncEntries();
    this.#replicas.delete(directory);
    this.#unkept.delete(directory);
    try {
      if (isKept) for (const place of placesOf(manifest)) await unlinkWritten(directory, place);
    } finally {
      if (volume !== undefined) this.#deps.volumes.loans.delete(volume);
    }
    const known = this.#services.get(service);
    if (known) await this.#own.publishSets(known);
  }

  /** Resolves with false if the replica has written nothing to the place. */
  async #addSet({ directory, manifest }: Replica, place: Place): Promise<boolean> {
    using top = openPlace(directory, place);
    const stats = top?.stat();
    if (!top || !stats) return false;
    const selects = writtenIn(top, place);
    if ((await contentOf(top, selects)) === 'nothing') return false;
    await this.#own.addSet(manifest.service, place.version, async (parent, name) => {
      using set = await directoryLike(stats, parent, name, undefined, true);
      await linkTree(top, set, { selects, isFinal: true });
    });
    return true;
  }

  /** The ids of the container layers that have files which are not kept yet. */
  layersInUse(): string[] {
    const bases = [...this.#replicas.values()].flatMap(
      ({ manifest }) => manifest.image?.base ?? [],
    );
    return bases.map((base) => basename(base).replace(/\.\d+$/, ''));
  }

  /** See `Housekeeping.pruneContainers`. */
  async prune(kept: readonly string[]): Promise<boolean> {
    await this.load();
    const inUse = new Set(this.#replicas.values().map(({ manifest }) => manifest.service));
    await this.#own.pruneWaiting(new Set([...inUse, ...kept]));
    return inUse.isSubsetOf(new Set(kept));
  }
}

/** A runtime creates an empty file for a mount point. */
function mountPointsInWork({ files = [], volumes, mounts }: Launch): string[] {
  const targets = [...files, ...Object.keys({ ...volumes, ...mounts })];
  return targets.flatMap((path) => (path.startsWith('/work/') ? relative('/work', path) : []));
}

/** Removes the second links of kept files, because a later change of their owner would affect the volume. */
async function unlinkWritten(directory: string, place: Place): Promise<void> {
  using top = openPlace(directory, place);
  if (top === undefined) return;
  for await (const [path, stats] of entriesIn(top, writtenIn(top, place)))
    if (!stats.isDirectory()) await top.remove(bytesOf(path));
}

/** Must follow `workDirectoriesStep`, which takes the working directory from the file process. */
export function replicaFilesStep(replicas: ReplicaFiles, volumes: VolumeDirectories): LaunchStep {
  return {
    async start(next, events) {
      await replicas.load();
      return await next({
        ...events,
        exited(key, exit) {
          const directory = replicas.directoryOf(key);
          // The controller may move or replace the volume as soon as it learns of the exit.
          if (!replicas.has(directory)) return events.exited(key, exit);
          void replicas.ended(directory).then(() => events.exited(key, exit));
        },
      });
    },
    async stop(next) {
      replicas.stop();
      await next();
    },
    async launch(next, launch) {
      const { directory, replica } = launch;
      await using _ = launch.volumes && (await volumes.loans.mount(launch));
      if (replica === undefined) return await next(launch);
      try {
        await replicas.restore({ ...launch, replica });
        const restoreWorkdir = (workdir: ImageWorkdir) =>
          replicas.restoreWorkdir(directory, workdir);
        await next({ ...launch, restoreWorkdir });
        replicas.setRunning(directory, true);
      } catch (error) {
        await replicas.ended(directory);
        throw error;
      }
    },
    async adopt(next, key, directory, ...rest) {
      const state = await next(key, directory, ...rest);
      if (state === 'running') replicas.setRunning(directory, true);
      else await replicas.ended(directory);
      return state;
    },
  };
}
