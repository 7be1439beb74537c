/** Stores the archive of an image in a file, without parsing it. */

import { createHash, type Hash } from 'node:crypto';
import { addAbortSignal, type Readable } from 'node:stream';
import type { BuildOptions } from '../../domain/runtimes/build-options.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { HelperProcess } from '../../lib/system/confined-process.ts';
import type { ImageContent, ImageSource, OnPullProgress } from '../ports.ts';
import { ImageBounds } from './image-bounds.ts';
import { ImageParts, type imageOperations, packedFile, validResult } from './protocol.ts';

export interface DownloadContext {
  /** An empty, private directory for the image's files. */
  readonly directory: Directory;
  /** Receives human-readable progress messages. */
  readonly onProgress: OnPullProgress;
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

/**
 * Returns the id under which a driver stores the image, and its download. The id is derived from what the
 * download verifies, so a caller cannot store other content under it. Undefined if there is only a name.
 */
export function downloadOf({ archive, content }: ImageSource) {
  // With the file's own hash as its id, any image name with that digest would select the file.
  if (archive) return { id: archiveId(archive.sha256), download: downloadArchive(archive) };
  return content && { id: contentId(content), download: downloadContent(content) };
}

export function archiveId(sha256: string): string {
  return hashOf('archive', sha256);
}

export function buildId(contextSha256: string, options: BuildOptions): string {
  return hashOf(JSON.stringify([contextSha256, options]));
}

export function contentId({ digest, scope }: ImageContent): string {
  const hex = digest.replace('sha256:', '');
  return scope ? hashOf(scope.repository, hex, scope.holder) : hex;
}

export function hashOf(...parts: readonly string[]): string {
  return createHash('sha256').update(parts.join('\n')).digest('hex');
}

function downloadArchive({ sha256, fetch }: NonNullable<ImageSource['archive']>): Download {
  return async (context) => {
    const hash = createHash('sha256');
    await save(await fetch(), context, hash);
    if (hash.digest('hex') !== sha256)
      throw new Error(`the archive does not match sha256:${sha256}`);
    return async (helper) => validResult(ImageParts, await helper.call('readArchive', {}));
  };
}

function downloadContent({ digest, sender, fetch }: NonNullable<ImageSource['content']>): Download {
  const verify = async (helper: ImageProcess) => {
    try {
      return validResult(ImageParts, await helper.call('readArchive', { digest }));
    } catch (error) {
      if (!helper.isRunning) throw error;
      const { details = errorText(error) } = toMusterError(error);
      // This is retryable: the task is not at fault, and another source may send the correct image.
      throw new MusterError('UNAVAILABLE', `the image from ${sender} does not match ${digest}`, {
        details,
      });
    }
  };
  return async (context) => {
    await save(await fetch(), context);
    return verify;
  };
}

async function save(
  body: Readable,
  { directory, stop }: DownloadContext,
  hash?: Hash,
): Promise<void> {
  const chunks = abortable(body, stop);
  const bounds = new ImageBounds(() => directory.statfs());
  // The confined process must read the file. Its directory keeps other users out.
  await using file = await directory.createFile(packedFile, 0o644);
  for await (const chunk of chunks) {
    bounds.count(0, chunk.length);
    hash?.update(chunk);
    await file.appendFile(chunk);
  }
}

export function abortable(body: Readable, stop: AbortSignal | undefined): AsyncIterable<Buffer> {
  // Ignore an early `error` event. The consumer still gets the error when it starts to read.
  body.on('error', () => {});
  return stop ? addAbortSignal(stop, body) : body;
}
