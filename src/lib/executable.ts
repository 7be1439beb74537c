/** The platforms, file names and checksum trailer of the standalone executable. */
import { MusterError } from './errors.ts';

/** The platforms for which the standalone executable is built. */
export const platforms = [
  'linux-x64',
  'linux-arm64',
  'linux-x64-musl',
  'linux-arm64-musl',
  'android-arm64',
  'windows-x64',
  'darwin-arm64',
  'darwin-x64',
] as const;

export type Platform = (typeof platforms)[number];

/**
 * Returns the executable's checksum trailer: the SHA-256 of all preceding bytes. It lets a manually
 * copied file be verified.
 */
export function checksumTrailer(sha256: string): string {
  return `\nsha256:${sha256}\n`;
}

export const checksumTrailerBytes = checksumTrailer('0'.repeat(64)).length;

/** Maximum size of an executable that a machine downloads. `install.sh` has the same limit. */
export const executableBytesMax = 512 << 20;

/** Passes on the chunks of a download. Throws PAYLOAD_TOO_LARGE beyond the size of any executable. */
export async function* limitToExecutableSize(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let sizeBytes = 0;
  for await (const chunk of chunks) {
    sizeBytes += chunk.length;
    if (sizeBytes > executableBytesMax)
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the executable is too large');
    yield chunk;
  }
}

/** Returns the path of the file in which the owner of an installed executable pins a signing key. */
export function pinnedKeyPath(executable: string): string {
  return `${executable}.pinned-key`;
}

/** Returns the extension that a program needs on a platform. */
export function executableSuffix(platform: Platform): string {
  return platform === 'windows-x64' ? '.exe' : '';
}

/** Returns the file name of a platform's executable. */
export function executableFileName(platform: Platform): string {
  return `muster-${platform}${executableSuffix(platform)}`;
}

/** Returns the file name of the archive in which a release publishes a platform's executable. */
export function releaseArchiveName(version: string, platform: Platform): string {
  return `muster-${version}-${platform}.tar.gz`;
}

/** Holds world-readable copies of Muster for nodes whose own copy only root can read. */
export const executableCopiesDirectory = '/var/lib/muster-executables';

/** The file in which `muster setup` records the sources from which it built an executable. */
export function buildRecordPath(executable: string): string {
  return `${executable}.built-from`;
}

/** Returns the path at which an upgrade keeps the executable that it has replaced. */
export function previousExecutablePath(executable: string): string {
  return `${executable}.previous`;
}
