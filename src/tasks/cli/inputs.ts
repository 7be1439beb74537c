/** Collects and uploads the files named with `--input`. */

import { existsSync } from 'node:fs';
import { readdir, readlink, stat } from 'node:fs/promises';
import { basename, join, posix, resolve } from 'node:path';
import type { Cli } from '../../cli/cli.ts';
import { showTransfer } from '../../cli/progress.ts';
import { fileError } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { Input } from '../../client/upload-files.ts';
import { isInnerLink, wholeMs } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TreeEntry } from '../../domain/tasks/spec.ts';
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
  const found: Found = {
    files: new Map(),
    layout: new Map(),
    directories: 0,
    onSkipped,
  };
  for (const flag of flags) {
    const { local, path } = splitInput(flag, existsSync);
    const isInto = (path.endsWith('/') || path === '.') && (await isFile(local));
    await collect(local, insidePath(isInto ? `${path}/${basename(local)}` : path), found);
  }
  const inputs: Input[] = [];
  if (flags.length === 0) return inputs;
  const { inspectFile } = await import('../../client/files.ts');
  for (const [path, localPath] of found.files) {
    inputs.push({ localPath, file: await inspectFile(localPath, path) });
  }
  const all = [...inputs, ...found.layout.values()];
  if (all.length <= taskLimits.filesPerTaskMax) return all;
  // At the limit, list only the directories that no other entry implies.
  const parents = new Set(all.map(({ file }) => posix.dirname(file.path)));
  const needed = all.filter(({ file }) => !(file.directory && parents.has(file.path)));
  if (needed.length > taskLimits.filesPerTaskMax) throw tooMany('files');
  return needed;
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
  /** Directories and symlinks, keyed in the same way. */
  readonly layout: Map<string, Input>;
  /** Number of directories visited. Limited, because symlinks can form cycles. */
  directories: number;
  readonly onSkipped: (localPath: string) => void;
}

/**
 * Adds a file, or a directory recursively. A symlink stays a link if its target is inside `top`, and is
 * otherwise followed.
 */
async function collect(
  localPath: string | Buffer,
  path: string,
  found: Found,
  top = { localPath, path },
): Promise<void> {
  const stats = await stat(localPath).catch(() => undefined);
  if (!stats?.isDirectory()) return addFile(localPath, path, found);
  if (found.directories++ === taskLimits.filesPerTaskMax) throw tooMany('directories');
  const names = await readdir(localPath, { encoding: 'buffer' }).catch((error: unknown) => {
    throw fileError(error, localPath);
  });
  if (path !== '.') {
    const file = { path, size_bytes: 0, directory: true, modified_at_ms: wholeMs(stats.mtimeMs) };
    found.layout.set(path, { localPath, file });
  }
  for (const name of names.toSorted(Buffer.compare)) {
    const entry = Buffer.concat([Buffer.from(localPath), Buffer.from('/'), name]);
    const inner = posix.join(path, textOfName(name));
    const target = await linkTarget(entry, top.localPath);
    if (
      target !== undefined &&
      isInnerLink({ path: posix.relative(`/${top.path}`, `/${inner}`), target })
    ) {
      if (found.layout.has(inner)) throw sameDestination(`two entries would both be ${inner}`);
      found.layout.set(inner, {
        localPath: entry,
        file: { path: inner, size_bytes: 0, link: target },
      });
    } else if (await isSendable(entry))
      await collect(entry, inner, found, target === undefined ? top : undefined);
    else found.onSkipped(String(entry));
  }
}

/** Returns the target of a symlink, or undefined for another entry. A target below `top` is made relative. */
async function linkTarget(localPath: Buffer, top: string | Buffer): Promise<string | undefined> {
  const bytes = await readlink(localPath, 'buffer').catch(() => undefined);
  const target = bytes && textOfName(bytes).replace(/(?<=.)\/$/, '');
  if (!target?.startsWith(`${resolve(String(top))}/`)) return target;
  return posix.relative(posix.dirname(textOfName(localPath)), target) || '.';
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
  if (earlier !== undefined)
    throw sameDestination(`${earlier} and ${localPath} would both be ${path}`);
  if (files.size === taskLimits.filesPerTaskMax) throw tooMany('files');
  files.set(path, localPath);
}

function sameDestination(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', '--input: two files have the same destination', {
    details,
    suggestion: 'give one of the files another path: --input LOCAL:PATH',
  });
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
): Promise<TreeEntry[]> {
  if (inputs.length === 0) return [];
  const { uploadFiles } = await import('../../client/upload-files.ts');
  const { defaultCacheDirectory } = await import('../../client/sync/sync-state.ts');
  const cacheDirectory = join(defaultCacheDirectory(cli.env), 'inputs');
  const total = inputs.reduce((sum, { file }) => sum + file.size_bytes, 0);
  const bar = showTransfer(cli, 'uploading', total);
  try {
    return await uploadFiles(client, inputs, {
      cacheDirectory,
      onBytes: bar.add,
      openHandover: cli.openHandover,
    });
  } finally {
    await bar.end();
  }
}
