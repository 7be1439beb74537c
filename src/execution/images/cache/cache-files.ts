/** The daemon's directory of downloaded layers and image records. See ../README.md. */
import { statfsSync } from 'node:fs';
import { mkdir, readdir, rm, stat, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { readPrivateFile, writePrivateFile } from '../../../lib/system/private-files.ts';
import type { ImageContent } from '../../ports.ts';
import { ImageBounds, isNearlyFull, unusedRetentionMs } from '../image-bounds.ts';
import type { ImageParts } from '../protocol.ts';

/** The layers from a registry, or the name of the file with an archive from another node. */
export type Downloaded = ImageParts | string;

/** An image that a driver has accepted. */
export interface ImageRecord {
  readonly name: string;
  readonly isolationLevel: IsolationLevel;
  readonly content: ImageContent;
  readonly downloaded: Downloaded;
}

/** Each record is a JSON file named `KIND-KEY`. */
interface Records {
  /** The digest to which a name last resolved. */
  name: string;
  /** The image that a service last ran under a tag. Muster pulls by digest, which moves no engine tag. */
  tag: {
    readonly digest: string | undefined;
    /**
     * The id of the image that the engine had under the tag when the service got this digest. Null if it had
     * none, and undefined if that is unknown, because the engine may have been stopped.
     */
    readonly engineId: string | null | undefined;
    readonly needsPull?: boolean;
  };
  image: ImageRecord;
  /** The manifests of an image that an engine has pulled. It discards them, but other nodes need them. */
  manifests: readonly string[];
}

export function filesOf(downloaded: Downloaded): readonly string[] {
  return typeof downloaded === 'string' ? [downloaded] : downloaded.layers.map(({ file }) => file);
}

export class CacheFiles {
  readonly directory: string;
  readonly #clock: Clock;
  readonly #pins = new KeyedSlots(Infinity);

  constructor(directory: string, clock: Clock) {
    this.directory = directory;
    this.#clock = clock;
  }

  pathOf(file: string): string {
    return join(this.directory, file);
  }

  /** Undefined if the file is missing. */
  async sizeOf(file: string): Promise<number | undefined> {
    return (await stat(this.pathOf(file)).catch(() => undefined))?.size;
  }

  /** Returns the limits for the download of one image. */
  bounds(): ImageBounds {
    return new ImageBounds(() => statfsSync(this.directory));
  }

  async read<Kind extends keyof Records>(
    kind: Kind,
    key: string,
  ): Promise<Records[Kind] | undefined> {
    const text = await readPrivateFile(this.pathOf(`${kind}-${key}`));
    // `write` creates these files atomically.
    return text === undefined ? undefined : (JSON.parse(text) as Records[Kind]);
  }

  async write<Kind extends keyof Records>(
    kind: Kind,
    key: string,
    record: Records[Kind],
  ): Promise<void> {
    const text = JSON.stringify(record);
    const path = this.pathOf(`${kind}-${key}`);
    if ((await readPrivateFile(path)) === text) return;
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    await writePrivateFile(path, text);
  }

  /** Protects a file from `remove` and `sweep`. */
  pin(file: string): Promise<Disposable> {
    return this.#pins.take(file);
  }

  async remove(files: readonly string[]): Promise<void> {
    for (const file of files)
      if (!this.#pins.isInUse(file)) await rm(this.pathOf(file), { force: true });
  }

  /**
   * Deletes the old downloads that no image needs, or all downloads if the disk is nearly full.
   * @param isHeld Whether the driver still has the image. It is asked once per retention period.
   */
  async sweep(isHeld: (image: ImageRecord) => Promise<boolean>): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const now = new Date(this.#clock.wallNow());
    const isFull = isNearlyFull(statfsSync(this.directory));
    const expired = new Set<string>();
    const needed = new Set<string>();
    let manifestCount = 0;
    for (const { file, mtimeMs } of await this.#newestFirst()) {
      const [, kind, key = ''] = /^(\w+)-([\w-]+)$/.exec(file) ?? [];
      const isOld = mtimeMs < now.getTime() - unusedRetentionMs;
      if (kind === 'name' || kind === 'tag') continue;
      if (kind === 'manifests') {
        if (++manifestCount > driverLimits.retainedImageManifestsMax) expired.add(file);
        continue;
      }
      // A file without a kind may be a record that is being written.
      if (isOld || (isFull && kind !== undefined)) expired.add(file);
      const image = kind === 'image' && !isFull ? await this.read(kind, key) : undefined;
      if (!image || (isOld && !(await isHeld(image)))) continue;
      if (isOld) await utimes(this.pathOf(file), now, now);
      for (const each of [file, ...filesOf(image.downloaded)]) needed.add(each);
    }
    await this.remove([...expired].filter((file) => !needed.has(file)));
  }

  /** Deletes the records and downloads of all other images. */
  async prune(keptIds: readonly string[]): Promise<void> {
    const needed = new Set<string>();
    for (const id of keptIds) {
      const image = await this.read('image', id);
      if (image) for (const file of [`image-${id}`, ...filesOf(image.downloaded)]) needed.add(file);
    }
    const files = await readdir(this.directory).catch(() => []);
    await this.remove(
      files.filter(
        (file) => /^(?!name-|tag-|manifests-)\w+-[\w-]+$/.test(file) && !needed.has(file),
      ),
    );
  }

  async #newestFirst() {
    const entries: { file: string; mtimeMs: number }[] = [];
    for (const file of await readdir(this.directory)) {
      const found = await stat(this.pathOf(file)).catch(() => undefined);
      if (found) entries.push({ file, mtimeMs: found.mtimeMs });
    }
    return entries.toSorted((a, b) => b.mtimeMs - a.mtimeMs);
  }
}
