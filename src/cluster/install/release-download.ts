/** Downloads the executable of a published release. The caller must verify its signature. */
import { createWriteStream } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import {
  executableFileName,
  limitToExecutableSize,
  type Platform,
  releaseArchiveName,
} from '../../lib/executable.ts';
import { readTar } from '../../lib/tar-reader.ts';
import { releaseVersion } from '../../lib/version.ts';

/** Allows for about 80 MB over a slow connection. */
const downloadMsMax = 20 * 60_000;

/**
 * Writes the executable in a platform's archive to `path`. Rejects if the download fails, or the archive is
 * damaged or too large.
 * @param releaseUrl The URL under which the files of the release are published.
 */
export async function downloadRelease(
  releaseUrl: string,
  platform: Platform,
  path: string,
  stopping: AbortSignal,
): Promise<void> {
  const url = `${releaseUrl}/${releaseArchiveName(releaseVersion, platform)}`;
  const signal = AbortSignal.any([stopping, AbortSignal.timeout(downloadMsMax)]);
  const { ok, status, body } = await fetch(url, { signal });
  if (!ok || body === null) throw new Error(`${url} returned status ${status}`);
  const executable = (archive: AsyncIterable<Buffer>) =>
    contentOf(executableFileName(platform), limitToExecutableSize(archive));
  await pipeline(body, createGunzip(), executable, createWriteStream(path), { signal });
}

async function* contentOf(name: string, archive: AsyncIterable<Uint8Array>) {
  let isWanted = false;
  for await (const item of readTar(archive)) {
    if (!(item instanceof Uint8Array)) isWanted = item.name === name;
    else if (isWanted) yield item;
  }
}
