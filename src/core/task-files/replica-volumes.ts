/**
 * The volumes that this node has created for the files of replicas. This code is privileged.
 *
 *     volumes/<service>-data-<random>/files/                     the data of a service's only replica
 *     volumes/<service>-files-<random>/files/<version>.<time>/   a *set*: what a stateless replica has left
 *     volumes/<either>/replica.json                              its `ReplicaVolume`
 *     services/<service id>/<version>.<time>/                    a set that is not in its volume yet
 *
 * A set waits in `services/` until the controller has sent the name of its service. Earlier builds kept all
 * sets there, so they are migrated in the same way.
 */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path/posix';
import {
  type KnownService,
  ReplicaVolume,
  replicaVolumePrefix,
  replicaVolumeSuffixLength,
} from '../../domain/tasks/replica-files.ts';
import type { VolumeDirectories } from '../../execution/volumes/volumes.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { matches } from '../../lib/validate.ts';
import { directoryLike, linkTree } from './linked-trees.ts';
import { contentOf, imagePart, imageVersionOf, placeInVolume } from './replica-places.ts';

const waitingDirectory = 'services';
const recordName = 'replica.json';
const recordBytesMax = 4096;

function newestSetIn(parent: Directory, version: string): string | undefined {
  const sets = parent.listDirectories().filter((it) => it.startsWith(`${version}.`));
  return sets.toSorted().at(-1);
}

export class ReplicaVolumes {
  /** Notified when a volume is created, or its `has_data` changes. */
  readonly changes = new Notifier();
  readonly #root: string;
  readonly #volumes: VolumeDirectories;
  readonly #clock: Clock;
  #lastSetMs = 0;

  constructor(root: string, volumes: VolumeDirectories, clock: Clock) {
    this.#root = root;
    this.#volumes = volumes;
    this.#clock = clock;
  }

  async list(): Promise<ReplicaVolume[]> {
    using all = Directory.find(this.#volumes.path);
    const found: ReplicaVolume[] = [];
    for (const name of (await all?.list()) ?? []) {
      const text = String((await all?.read(join(name, recordName), recordBytesMax))?.bytes ?? '');
      const record: unknown = text.endsWith('}') ? JSON.parse(text) : undefined;
      // A volume that was set aside has another name, and no replica may use it.
      if (matches(ReplicaVolume, record) && record.name === name) found.push(record);
    }
    return found;
  }

  /** @param taskId The replica that has written data. Without one, the volume is for sets. */
  async create(service: KnownService, taskId?: string): Promise<ReplicaVolume> {
    const suffix = randomBytes(replicaVolumeSuffixLength / 2).toString('hex');
    const name = replicaVolumePrefix(service.name, taskId ? 'data' : 'files') + suffix;
    await this.#volumes.createEmpty(name);
    return { name, service_id: service.id, has_data: true, ...(taskId && { task_id: taskId }) };
  }

  /** Makes a new volume known, or updates its record. */
  async record(volume: ReplicaVolume): Promise<void> {
    using directory = Directory.open(join(this.#volumes.path, volume.name));
    await directory.replaceFile(recordName, JSON.stringify(volume), 0o600);
    await directory.sync(recordName);
    this.changes.notify();
  }

  async #volumeOfSets(service: string) {
    return (await this.list()).find((it) => it.service_id === service && !it.task_id);
  }

  /** Returns the directory of a service's newest set of this version, and its name in that directory. */
  async newestSet(service: string, version: string) {
    const { name: volume } = (await this.#volumeOfSets(service)) ?? {};
    const parents = [
      join(this.#root, waitingDirectory, service),
      // Other work may have mounted the volume.
      ...(volume && !this.#volumes.isInUse(volume) ? [this.#volumes.filesOf(volume)] : []),
    ];
    for (const path of parents) {
      using parent = Directory.find(path);
      const name = parent && newestSetIn(parent, version);
      if (name !== undefined) return { parent: path, name };
    }
    return undefined;
  }

  /** Deletes a result of `newestSet`. */
  async removeSet(service: string, set: { parent: string; name: string }): Promise<void> {
    using parent = Directory.open(set.parent);
    await parent.removeTreeSafely(set.name);
    const volume = await this.#volumeOfSets(service);
    const isEmptied =
      volume &&
      set.parent === this.#volumes.filesOf(volume.name) &&
      parent.listBytes().length === 0;
    if (isEmptied && volume.has_data) await this.record({ ...volume, has_data: false });
  }

  /** Adds a set. `fill` creates the directory with the given name in `parent`. */
  async addSet(
    service: string,
    version: string,
    fill: (parent: Directory, name: string) => Promise<void>,
  ): Promise<void> {
    using parent = await this.openWaiting(service);
    this.#lastSetMs = Math.max(this.#lastSetMs + 1, Math.floor(this.#clock.wallNow()));
    await parent.removeTreeSafely('.new');
    await fill(parent, '.new');
    await parent.rename('.new', `${version}.${String(this.#lastSetMs).padStart(14, '0')}`);
  }

  async openWaiting(service: string): Promise<Directory> {
    using root = Directory.open(this.#root);
    await root.makeDirectory(join(waitingDirectory, service), 0o700);
    return root.openDirectory(join(waitingDirectory, service));
  }

  /**
   * Makes a data volume of the waiting sets with which a stopped service would resume, if they have data. The
   * service could otherwise start without them on another node.
   */
  async adoptSets(service: KnownService): Promise<void> {
    const { stopped_version: version } = service;
    using waiting = Directory.find(join(this.#root, waitingDirectory, service.id));
    if (version === undefined || waiting === undefined) return;
    using opened = new DisposableStack();
    const parts = Object.entries({ '': version, [imagePart]: imageVersionOf(version) });
    const sets = parts.flatMap(([part, prefix]) => {
      const name = newestSetIn(waiting, prefix);
      return name ? { part, name, top: opened.use(waiting.openDirectory(name)) } : [];
    });
    if (!(await Array.fromAsync(sets, ({ top }) => contentOf(top))).includes('data')) return;
    // The id of the replica is no longer known.
    const volume = await this.create(service, `stopped-${version}`);
    using files = await this.#volumes.openFiles(volume.name, 'for writing');
    for (const { part, top } of sets) {
      using target = await placeInVolume(top, files, part);
      await linkTree(top, target, { isFinal: true });
    }
    await files.syncFileSystem();
    await this.record(volume);
    for (const { name } of sets) await waiting.removeTreeSafely(name);
  }

  /** Moves the waiting sets of a service to its volume. It can be repeated after a crash. */
  async publishSets(service: KnownService): Promise<void> {
    using waiting = Directory.find(join(this.#root, waitingDirectory, service.id));
    for (const name of waiting?.listDirectories().filter((it) => it !== '.new') ?? []) {
      using set = waiting?.openDirectory(name);
      const stats = set?.stat();
      if (!set || !stats) continue;
      const known = await this.#volumeOfSets(service.id);
      const volume = known ?? (await this.create(service));
      if (this.#volumes.isInUse(volume.name)) return;
      const hasData = known?.has_data === true || (await contentOf(set)) === 'data';
      if (hasData !== known?.has_data) await this.record({ ...volume, has_data: hasData });
      using parent = await this.#volumes.openIdle(volume.name);
      using files = parent.openDirectory('files');
      try {
        await waiting?.rename(name, name, files);
      } catch {
        // The volumes may be on another disk.
        using copy = await directoryLike(stats, files, name, undefined, true);
        await linkTree(set, copy, { isFinal: true });
        await files.syncFileSystem();
        await waiting?.removeTreeSafely(name);
      }
    }
  }

  /** Deletes the waiting sets of all other services. */
  async pruneWaiting(kept: ReadonlySet<string>): Promise<void> {
    using all = Directory.find(join(this.#root, waitingDirectory));
    for (const service of (await all?.list()) ?? [])
      if (!kept.has(service)) await all?.removeTreeSafely(service);
  }
}
