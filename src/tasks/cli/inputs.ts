import { existsSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { basename, posix, resolve } from 'node:path';
import type { Cli } from '../../cli/cli.ts';
import { showTransfer } from '../../cli/progress.ts';
import { fileError } from '../../client/errors.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { textOfName } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { FileRef } from '../model/spec.ts';

/** A local file and what it is as an input. */
export interface Input {
  readonly localPath: string | Buffer;
  readonly file: FileRef;
}

/**
 * The two halves of `LOCAL[:PATH]`. A colon that belongs to the name of an existing file is no separator;
 * without a path, the file or folder keeps its own name.
 */
export function splitInput(
  text: string,
  exists: (path: string) => boolean,
): { local: string; path: string } {
  const colon = text.lastIndexOf(':');
  if (colon <= 0 || exists(text)) return { local: text, path: basename(resolve(text)) };
  return { local: text.slice(0, colon), path: text.slice(colon + 1) };
}

/** Where it stands in the work folder; throws INVALID_ARGUMENT for a path that leads out of it. */
function insidePath(path: string): string {
  const normal = posix.normalize(path).replace(/\/$/, '');
  if (path !== '' && !normal.startsWith('/') && normal !== '..' && !normal.startsWith('../')) {
    return normal;
  }
  throw new MusterError('INVALID_ARGUMENT', '--input: the path must lie in the work folder', {
    details: `'${path}' does not`,
    suggestion: 'write --input LOCAL:PATH with a relative path, e.g. data.csv:in/data.csv',
  });
}

/**
 * Every file of the flags, with folders taken apart. Rejects with NOT_FOUND, INVALID_ARGUMENT. A guest has no
 * files here: those of this machine are not theirs.
 * @param onSkipped told of what stands in a folder and cannot be sent: links to nothing, pipes, sockets
 */
export async function collectInputs(
  { guest }: Pick<Cli, 'guest'>,
  flags: readonly string[],
  onSkipped: (localPath: string) => void = () => {},
): Promise<readonly Input[]> {
  if (guest !== null && flags.length > 0) {
    throw new MusterError('INVALID_ARGUMENT', 'there are no files of yours here', {
      details: flags.join(' ').slice(0, 200),
      suggestion: 'send them with muster run on your own machine, or with the form of the console',
    });
  }
  const found: Found = { files: new Map(), directories: 0, onSkipped };
  for (const flag of flags) {
    const { local, path } = splitInput(flag, existsSync);
    const isInto = (path.endsWith('/') || path === '.') && (await isFile(local));
    await collect(local, insidePath(isInto ? `${path}/${basename(local)}` : path), found);
  }
  const inputs: Input[] = [];
  if (found.files.size === 0) return inputs;
  const { describeFile } = await import('../../client/files.ts');
  for (const [path, localPath] of found.files) {
    inputs.push({ localPath, file: await describeFile(localPath, path) });
  }
  return inputs;
}

/** Then `in/` and `.` are the folder to put it into. */
async function isFile(localPath: string): Promise<boolean> {
  return (await stat(localPath).catch(() => undefined))?.isFile() ?? false;
}

interface Found {
  /** Local paths by their place in the work folder. */
  readonly files: Map<string, string | Buffer>;
  /** Folders walked through: bounded, because symbolic links may go round in circles. */
  directories: number;
  readonly onSkipped: (localPath: string) => void;
}

/** Adds a file, or those of a folder. */
async function collect(localPath: string | Buffer, path: string, found: Found): Promise<void> {
  const stats = await stat(localPath).catch(() => undefined);
  if (!stats?.isDirectory()) return addFile(localPath, path, found);
  if (found.directories++ === limits.filesPerTaskMax) throw tooMany('folders');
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

/** What cannot be looked at for another reason is refused with it later. */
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
    throw new MusterError('INVALID_ARGUMENT', '--input: two files have the same place', {
      details: `${earlier} and ${localPath} would both be ${path}`,
      suggestion: 'give one of them another path: --input LOCAL:PATH',
    });
  }
  if (files.size === limits.filesPerTaskMax) throw tooMany('files');
  files.set(path, localPath);
}

function tooMany(what: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `--input: there are too many ${what}`, {
    details: `a task may have ${limits.filesPerTaskMax}`,
    suggestion: 'pack them: tar cf in.tar FOLDER, then --input in.tar',
  });
}

/** Sends what the cluster does not have yet. */
export async function uploadInputs(
  cli: Cli,
  client: MusterClient,
  inputs: readonly Input[],
): Promise<void> {
  if (inputs.length === 0) return;
  const { uploadFile } = await import('../../client/files.ts');
  const total = inputs.reduce((sum, { file }) => sum + file.size_bytes, 0);
  const bar = showTransfer(cli, 'sending', total);
  try {
    for (const { localPath, file } of inputs) await uploadFile(client, localPath, file, bar.add);
  } finally {
    await bar.end();
  }
}
