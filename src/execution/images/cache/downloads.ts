/** Downloads layers and archives into the cache. It hashes their bytes, but does not parse them. */

import { createHash, type Hash, randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, rename, rm } from 'node:fs/promises';
import { backoffMs } from '../../../lib/backoff.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { formatSize } from '../../../lib/size.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { pause } from '../../../lib/system/clock.ts';
import type { TransferCap } from '../../../lib/transfer-cap.ts';
import type { SentImage } from '../../../platform/link/ports.ts';
import type { OnPullProgress } from '../../ports.ts';
import { abortable, hashOf } from '../download.ts';
import { unreachableRegistry } from '../model/registry-errors.ts';
import type { ImageParts, RegistryImage } from '../protocol.ts';
import type { CacheFiles } from './cache-files.ts';
import type { RegistryAccess, RegistryClient } from './registry-client.ts';

/** Progress is reported in steps of this many percentage points. */
const stepPercent = 5;
/** Consecutive requests without a new byte. This is Docker's default for `max-download-attempts`. */
const requestsMax = 5;
const retryBackoff = { firstMs: 1000, maxMs: 8000 };

type Layer = RegistryImage['layers'][number];

/** `holder` names the owner of the login. */
type LayerAccess = RegistryAccess & { readonly holder: string };

export interface DownloadDeps {
  readonly registries: RegistryClient;
  readonly clock: Clock;
  /** Limits downloads from registries. Transfers from other nodes apply the same cap themselves. */
  readonly transferCap?: Pick<TransferCap, 'pace'> | undefined;
}

export interface Transfer {
  /** Aborted when no attempt is waiting for the image any more. */
  readonly stop: AbortSignal;
  readonly onProgress: OnPullProgress;
  /** Receives the pins of the downloaded files. */
  readonly pins: DisposableStack;
}

export class Downloads {
  readonly #files: CacheFiles;
  readonly #deps: DownloadDeps;
  readonly #writers = new KeyedSlots(1);

  constructor(files: CacheFiles, deps: DownloadDeps) {
    this.#files = files;
    this.#deps = deps;
  }

  /** Saves an archive from another node, and returns the name of its file. */
  async fromPeer(
    { node, sizeBytes, body }: SentImage,
    { stop, onProgress, pins }: Transfer,
  ): Promise<string> {
    async function* received() {
      try {
        yield* abortable(body, stop);
      } catch (cause) {
        throw new MusterError('UNAVAILABLE', `image transfer from ${node} was incomplete`, {
          cause,
        });
      }
    }
    const count = this.#counter(sizeBytes, (percent) =>
      onProgress(`${Math.min(99, percent)} % of ${formatSize(sizeBytes)} from ${node}`),
    );
    const name = `archive-${randomUUID()}`;
    pins.use(await this.#files.pin(name));
    await using file = await open(this.#files.pathOf(name), 'wx', 0o600);
    try {
      for await (const chunk of received()) {
        count(chunk.length);
        await file.appendFile(chunk);
      }
      await file.sync();
    } catch (error) {
      await rm(this.#files.pathOf(name));
      throw error;
    }
    return name;
  }

  /**
   * Downloads the layers that the cache lacks.
   * @param checksPlatform See `registryOperations.describe`.
   */
  async fromRegistry(
    access: LayerAccess,
    { digest, checksPlatform }: { readonly digest: string; readonly checksPlatform: boolean },
    { onProgress, pins }: Transfer,
  ): Promise<ImageParts> {
    const { registries } = this.#deps;
    const image = await this.#retry(access, () =>
      registries.describe(access, digest, { checksPlatform }),
    );
    const totalBytes = image.layers.reduce((sum, { size }) => sum + size, 0);
    const count = this.#counter(totalBytes, (percent) =>
      onProgress(`${percent} % of ${Math.ceil(totalBytes / 2 ** 20)} MiB`),
    );
    const layers: ImageParts['layers'][number][] = [];
    for (const layer of image.layers)
      layers.push({
        file: await this.#layerFile(access, layer, pins, count),
        start: 0,
        size: layer.size,
      });
    return { ...image, layers };
  }

  async #layerFile(
    access: LayerAccess,
    layer: Layer,
    pins: DisposableStack,
    count: (bytes: number) => void,
  ): Promise<string> {
    const files = this.#files;
    // Any manifest can name any digest, so a pull must not find the layers that needed another login.
    const publicFile = `layer-${hashOf(layer.digest)}`;
    const target = access.login === null ? publicFile : `${publicFile}-${hashOf(access.holder)}`;
    // One registry must not be able to stall or corrupt a download from another.
    const partial = `partial-${hashOf(access.reference.registry, target)}`;
    using _ = await this.#writers.take(partial, access.stop);
    for (const file of [publicFile, target]) {
      pins.use(await files.pin(file));
      if ((await files.sizeOf(file)) !== layer.size) continue;
      count(layer.size);
      return file;
    }
    pins.use(await files.pin(partial));
    const path = files.pathOf(partial);
    // A power cut may have damaged the part that an earlier pull left, so it gets a second try.
    for (let tries = (await files.sizeOf(partial)) ? 2 : 1; tries > 0; tries--) {
      if (await this.#complete(access, layer, path, count)) {
        await rename(path, files.pathOf(target));
        return target;
      }
      await rm(path);
    }
    throw new Error(`the registry response does not match ${layer.digest}`);
  }

  /** Appends the rest of a layer to a file, and returns whether the file then has the layer's digest. */
  async #complete(
    access: LayerAccess,
    { digest, size }: Layer,
    path: string,
    count: (bytes: number) => void,
  ): Promise<boolean> {
    const { registries, transferCap } = this.#deps;
    await using file = await open(path, 'a', 0o600);
    const hash = await hashFile(path);
    let { size: offsetBytes } = await file.stat();
    count(offsetBytes);
    const request = async () => {
      if (offsetBytes >= size) return;
      for await (const chunk of registries.readBlob(access, digest, offsetBytes)) {
        await transferCap?.pace(chunk.length);
        count(chunk.length);
        await file.appendFile(chunk);
        hash.update(chunk);
        offsetBytes += chunk.length;
        if (offsetBytes > size) return;
      }
      if (offsetBytes < size)
        throw unreachableRegistry(access.reference.registry, 'a layer ended early');
    };
    await this.#retry(access, request, () => offsetBytes);
    await file.sync();
    return offsetBytes === size && `sha256:${hash.digest('hex')}` === digest;
  }

  /** Repeats a request after a temporary failure. A change of `position` resets the count of failures. */
  async #retry<Result>(
    { stop }: RegistryAccess,
    request: () => Promise<Result>,
    position = () => 0,
  ): Promise<Result> {
    for (let failures = 0; ; failures++) {
      const before = position();
      try {
        return await request();
      } catch (error) {
        if (position() !== before) failures = 0;
        if (toMusterError(error).code !== 'UNAVAILABLE' || failures + 1 === requestsMax)
          throw error;
        await pause(this.#deps.clock, backoffMs(retryBackoff, failures), stop);
        if (stop?.aborted) throw error;
      }
    }
  }

  /** Returns a function that counts bytes against the limits, and reports each step of the progress. */
  #counter(totalBytes: number, report: (percent: number) => void): (bytes: number) => void {
    const bounds = this.#files.bounds();
    let receivedBytes = 0;
    let reportedStep = -1;
    return (bytes) => {
      bounds.count(0, bytes);
      receivedBytes += bytes;
      const percent = Math.min(100, Math.floor((100 * receivedBytes) / Math.max(1, totalBytes)));
      const step = Math.floor(percent / stepPercent);
      if (step > reportedStep) report(percent);
      reportedStep = step;
    };
  }
}

async function hashFile(path: string): Promise<Hash> {
  const hash = createHash('sha256');
  // A stream without an encoding yields buffers.
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) hash.update(chunk);
  return hash;
}
