/** Stores an image from an archive, another node or a registry in files, without parsing it. */
import { createHash } from 'node:crypto';
import { addAbortSignal, type Readable } from 'node:stream';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { formatSize } from '../../lib/size.ts';
import type { HelperProcess } from '../../lib/system/confined-process.ts';
import type { SentImage } from '../../platform/link/ports.ts';
import type { ImageSource } from '../ports.ts';
import { ImageBounds } from './image-bounds.ts';
import { ImageParts, type imageOperations, packedFile, validResult } from './protocol.ts';
import type { RegistryClient } from './registry-client.ts';

/** Progress is reported in steps of this many percentage points. */
const stepPercent = 5;

export interface DownloadContext {
  /** An empty, private directory for the image's files. */
  readonly directory: Directory;
  /** Receives human-readable progress messages. */
  readonly onProgress: (progress: string) => void;
  /** Aborted when no attempt is waiting for the image any more. */
  readonly stop: AbortSignal | undefined;
  readonly clock: Clock;
}

export type ImageProcess = HelperProcess<typeof imageOperations>;

/**
 * Saves an image's files in the context's directory. Resolves with a function that has a confined
 * process verify the files and locate the config and layers in them.
 */
export type Download = (
  context: DownloadContext,
) => Promise<(helper: ImageProcess) => Promise<ImageParts>>;

/** Downloads an image archive that the task's submitter supplied. */
export function downloadArchive({ sha256, fetch }: NonNullable<ImageSource['archive']>): Download {
  return async ({ directory, stop }) => {
    const bounds = boundsOf(directory);
    const body = abortable(await fetch(), stop);
    const digest = await save(body, directory, packedFile, (bytes) => bounds.count(0, bytes));
    if (digest !== `sha256:${sha256}`)
      throw new Error(`the archive does not match sha256:${sha256}`);
    return async (helper) => validResult(ImageParts, await helper.call('readArchive', {}));
  };
}

/**
 * Downloads an image archive from another node, which is not trusted. The archive is stored
 * unchanged, so that it can be sent on to further nodes.
 */
export function downloadFromPeer({ digest, node, sizeBytes, body }: SentImage): Download {
  // A failed transfer and a digest mismatch are both UNAVAILABLE, and so retryable: the task is not
  // at fault, and another node may send the correct image.
  async function* received(stop: AbortSignal | undefined) {
    try {
      yield* abortable(body, stop);
    } catch (cause) {
      throw new MusterError('UNAVAILABLE', `image transfer from ${node} was incomplete`, { cause });
    }
  }
  const verify = async (helper: ImageProcess) => {
    try {
      return validResult(ImageParts, await helper.call('readArchive', { digest }));
    } catch (error) {
      if (!helper.isRunning) throw error;
      const { details = errorText(error) } = toMusterError(error);
      throw new MusterError('UNAVAILABLE', `the image from ${node} does not match ${digest}`, {
        details,
      });
    }
  };
  return async ({ directory, onProgress, stop }) => {
    const bounds = boundsOf(directory);
    const advance = progressCounter(sizeBytes, (percent) =>
      onProgress(`${Math.min(99, percent)} % of ${formatSize(sizeBytes)} from ${node}`),
    );
    try {
      await save(received(stop), directory, packedFile, (bytes) => {
        bounds.count(0, bytes);
        advance(bytes);
      });
    } finally {
      body.destroy();
    }
    return verify;
  };
}

export function downloadFromRegistry(
  repository: RegistryClient,
  digest: string,
  pace?: ImageSource['pace'],
): Download {
  return async ({ directory, onProgress, stop }) => {
    const image = await repository.describe(digest, stop, { checksPlatform: true });
    const bounds = boundsOf(directory);
    const totalBytes = image.layers.reduce((sum, { size }) => sum + size, 0);
    const advance = progressCounter(totalBytes, (percent) =>
      onProgress(`${percent} % of ${Math.ceil(totalBytes / 2 ** 20)} MiB`),
    );
    const layers: ImageParts['layers'][number][] = [];
    for (const [index, layer] of image.layers.entries()) {
      const file = `${packedFile}.${index}`;
      const mismatch = new Error(`the registry response does not match ${layer.digest}`);
      let remaining = layer.size;
      const found = await save(
        paced(repository.readBlob(layer.digest, stop), pace),
        directory,
        file,
        (bytes) => {
          remaining -= bytes;
          if (remaining < 0) throw mismatch;
          bounds.count(0, bytes);
          advance(bytes);
        },
      );
      if (remaining !== 0 || found !== layer.digest) throw mismatch;
      layers.push({ file, start: 0, size: layer.size });
    }
    return async (helper) => {
      await helper.call('verifyManifests', { digest, image });
      return { documents: image.documents, config: image.config, layers };
    };
  };
}

async function* paced(
  chunks: AsyncIterable<Buffer>,
  pace: ImageSource['pace'],
): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    await pace?.(chunk.length);
    yield chunk;
  }
}

/** Writes a new file and returns its digest. `count` may throw to reject a chunk. */
async function save(
  chunks: AsyncIterable<Buffer>,
  directory: Directory,
  name: string,
  count: (bytes: number) => void,
): Promise<string> {
  // The file can be world-readable, because its directory is not. `unpackImage` later restricts its
  // mode.
  await using file = await directory.createFile(name, 0o644);
  const hash = createHash('sha256');
  for await (const chunk of chunks) {
    count(chunk.length);
    hash.update(chunk);
    await file.appendFile(chunk);
  }
  return `sha256:${hash.digest('hex')}`;
}

function abortable(body: Readable, stop: AbortSignal | undefined): Readable {
  // Ignore an early `error` event. The consumer still gets the error when it starts to read.
  body.on('error', () => {});
  return stop ? addAbortSignal(stop, body) : body;
}

function boundsOf(directory: Directory): ImageBounds {
  return new ImageBounds(() => directory.statfs());
}

/** Returns a function that counts received bytes and reports each step of the progress. */
function progressCounter(
  totalBytes: number,
  report: (percent: number) => void,
): (bytes: number) => void {
  let receivedBytes = 0;
  let reportedStep = -1;
  return (bytes) => {
    receivedBytes += bytes;
    const percent = Math.min(100, Math.floor((100 * receivedBytes) / Math.max(1, totalBytes)));
    const step = Math.floor(percent / stepPercent);
    if (step > reportedStep) report(percent);
    reportedStep = step;
  };
}
