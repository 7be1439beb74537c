/** Collects and uploads the files named with `--input`. */

import { existsSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { basename, join, posix, resolve } from 'node:path';
import type { Cli } from '../../cli/cli.ts';
import { showTransfer } from '../../cli/progress.ts';
import { fileError } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { Input } from '../../client/upload-files.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { FileRef } from '../../domain/tasks/spec.ts';
import { textOfName } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { isWindows } from '../../lib/operating-system.ts';

/**
 * Splits `LOCAL[:PATH]`. A colon in the name of an existing file is not a separator. Without a
 * path, the file or directory keeps its base name.
 */
export function splitInput(
  text: string,
  exists: (path: string) => boolean,
): { local: string; path: string } {
  const colon = text.lastIndexOf(':');
  // On Windows, a colon after the first character belongs to a drive letter.
  if (colon <= (isWindows && /^[a-z]:[\\/]/i.test(text) ? 1 : 0) || exists(text))
    return { local: text, path: basename(resolve(text)) };
  return { local: text.slice(0, colon), path: text.slice(colon + 1) };
}

/** Normalises a path within the work directory. Throws INVALID_ARGUMENT if it would escape. */
function insidePath(path: string): string {
  const normal = posix.normalize(path).replace(/\/$/, '');
  if (path !== '' && !normal.startsWith('/') && normal !== '..' && !normal.startsWith('../')) {
    return normal;
  }
  throw new MusterError('INVALID_ARGUMENT', '--input: the path must be inside the work directory', {
    details: `got '${path}'`,
    suggestion: 'use --input LOCAL:PATH with a relative path, e.g. data.csv:in/data.csv',
  });
}

/**
 * Returns the files named by the flags, expanding directories. Rejects with NOT_FOUND or
 * INVALID_ARGUMENT. Remote callers may not read this machine's files.
 * @param onSkipped Called for directory entries that cannot be sent: dangling symlinks, pipes,
 *   sockets.
 */
export async function collectInputs(
  { remoteCaller }: Pick<Cli, 'remoteCaller'>,
  flags: readonly string[],
  onSkipped: (localPath: string) => void = () => {},
): Promise<readonly Input[]> {
  if (remoteCaller !== null && flags.length > 0) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'local files cannot be uploaded from a remote command line',
      {
        details: flags.join(' ').slice(0, 200),
        suggestion: 'use muster run on your own machine, or the console’s submit form',
      },
    );
  }
  const found: Found = { files: new Map(), directories: 0, onSkipped };
  for (const flag of flags) {
    const { local, path } = splitInput(flag, existsSync);
    const isInto = (path.endsWith('/') || path === '.') && (await isFile(local));
    await collect(local, insidePath(isInto ? `${path}/${basename(local)}` : path), found);
  }
  const inputs: Input[] = [];
  if (found.files.size === 0) return inputs;
  const { inspectFile } = await import('../../client/files.ts');
  for (const [path, localPath] of found.files) {
    inputs.push({ localPath, file: await inspectFile(localPath, path) });
  }
  return inputs;
}

/**
 * Whether the path is a regular file. For such an input, a destination such as `in/` or `.` is the
 * directory to put it in.
 */
async function isFile(localPath: string): Promise<boolean> {
  return (await stat(localPath).catch(() => undefined))?.isFile() ?? false;
}

interface Found {
  /** Local paths, keyed by their path in the work directory. */
  readonly files: Map<string, string | Buffer>;
  /** Number of directories visited. Limited, because symlinks can form cycles. */
  directories: number;
  readonly onSkipped: (localPath: string) => void;
}

/** Adds a file, or the files of a directory recursively. */
async function collect(localPath: string | Buffer, path: string, found: Found): Promise<void> {
  const stats = await stat(localPath).catch(() => undefined);
  if (!stats?.isDirectory()) return addFile(localPath, path, found);
  if (found.directories++ === taskLimits.filesPerTaskMax) throw tooMany('directories');
  const names = await readdir(localPath, { encoding: 'buffer' }).catch((error: unknown) => {
    throw fileError(error, localPath);
  });
  for (const name of names.toSorted(Buffer.compare)) {
    const entry = Buffer.concat([Buffer.from(localPath), Buffer.from('/'), name]);
    if (await isSendable(entry)) {
      const text = textOfName(name);
      await collect(entry, path === '.' ? text : `${path}/${text}`, found);
    } else found.onSkipped(String(entry));
  }
}

/**
 * Whether the entry is a file or directory. Also true after an error other than NOT_FOUND, which is
 * then reported when the entry is read.
 */
async function isSendable(localPath: string | Buffer): Promise<boolean> {
  try {
    const stats = await stat(localPath);
    return stats.isFile() || stats.isDirectory();
  } catch (error) {
    return fileError(error, localPath).code !== 'NOT_FOUND';
  }
}

function addFile(localPath: string | Buffer, path: string, { files }: Found): void {
  const earlier = files.get(path);
  if (earlier !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', '--input: two files have the same destination', {
      details: `${earlier} and ${localPath} would both be ${path}`,
      suggestion: 'give one of the files another path: --input LOCAL:PATH',
    });
  }
  if (files.size === taskLimits.filesPerTaskMax) throw tooMany('files');
  files.set(path, localPath);
}

function tooMany(what: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `--input: too many ${what}`, {
    details: `the limit per task is ${taskLimits.filesPerTaskMax}`,
    suggestion: 'use --sync, which sends the current directory and has a much higher limit',
  });
}

/** Uploads the files that the cluster does not have yet, and resolves with the descriptions of all files. */
export async function uploadInputs(
  cli: Cli,
  client: MusterClient,
  inputs: readonly Input[],
): Promise<FileRef[]> {
  if (inputs.length === 0) return [];
  const { uploadFiles } = await import('../../client/upload-files.ts');
  const { defaultCacheDirectory } = await import('../../client/sync/sync-state.ts');
  const cacheDirectory = join(defaultCacheDirectory(cli.env), 'inputs');
  const total = inputs.reduce((sum, { file }) => sum + file.size_bytes, 0);
  const bar = showTransfer(cli, 'uploading', total);
  try {
    return await uploadFiles(client, inputs, { cacheDirectory, onBytes: bar.add });
  } finally {
    await bar.end();
  }
}
