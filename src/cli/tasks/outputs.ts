/** Selects and downloads the output files of a task. */

import { existsSync } from 'node:fs';
import { access, constants, mkdir, stat } from 'node:fs/promises';
import { dirname, posix } from 'node:path';
import type { Readable } from 'node:stream';
import type { BeforeSave } from '../../client/files.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { handoverBytesMin } from '../../core/task-files/model/handover.ts';
import type { FetchedFiles } from '../../core/tasks/api/files.ts';
import { type TaskView } from '../../core/tasks/api/tasks.ts';
import {
  destinationOf,
  entriesOf,
  isRegularFile,
  resolveLinks,
  type StoredEntry,
} from '../../domain/tasks/file-tree.ts';
import { localPath } from '../../lib/byte-names.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { matchesPatterns } from '../../lib/glob.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';
import { withInterruptCleanup } from '../environment.ts';
import { OutputClosed } from '../output.ts';
import { showTransfer } from '../progress.ts';

/** Maximum number of file names in a message. */
const namesShownMax = 5;

/** Normalises a glob to the form of output paths: `./out/` becomes `out`. */
export function normalizeGlob(glob: string): string {
  return posix.normalize(glob).replace(/\/$/, '');
}

/**
 * Returns the outputs that match a glob or are in a matching directory, and the globs without a
 * match. Only these outputs are downloaded, so a node cannot make the CLI write other files.
 */
export function selectOutputs(
  outputs: readonly StoredEntry[],
  globs: readonly string[],
): { readonly files: readonly StoredEntry[]; readonly unmatched: readonly string[] } {
  // An archive of outputs may match any glob, because its contents are not known until it is
  // extracted.
  const mayMatch = (patterns: readonly string[]) => (file: StoredEntry) =>
    matchesPatterns(patterns, file.path) || (file.packed_files !== undefined && globs.length > 0);
  const entries = outputs.flatMap((entry) => withTargetSelected(entry, outputs, globs));
  return {
    files: entries.filter(mayMatch(globs)),
    unmatched: globs.filter((glob) => !entries.some(mayMatch([glob]))),
  };
}

/** Replaces a link to an unselected target with the target's files, which the API serves at both paths. */
function withTargetSelected(
  entry: StoredEntry,
  all: readonly StoredEntry[],
  globs: readonly string[],
): readonly StoredEntry[] {
  const { path, link: target } = entry;
  if (target === undefined || matchesPatterns(globs, destinationOf({ path, target })))
    return [entry];
  if (!matchesPatterns(globs, path) && !globs.some((glob) => glob.startsWith(`${path}/`)))
    return [];
  const links = all.flatMap((one) => (one.link ? { path: one.path, target: one.link } : []));
  const source = resolveLinks(links, path);
  const copies = all
    .filter((one) => `${one.path}/`.startsWith(`${source}/`))
    .map((one) => ({ ...one, path: path + one.path.slice(source.length) }));
  return copies.length > 0 ? copies : [entry];
}

/** Returns the files, directories and links that a task has stored, and prints which it has omitted. */
export async function storedOutputs(
  cli: Cli,
  { outputs, output_metadata: metadata }: Pick<TaskView, 'outputs' | 'output_metadata'>,
): Promise<readonly StoredEntry[]> {
  if (metadata?.omitted)
    await cli.note(`muster: omitted from the outputs: ${printable(metadata.omitted)}`);
  return entriesOf(outputs, metadata);
}

/** Creates the directory if needed. Rejects with INVALID_ARGUMENT if it is not writable. */
export async function prepareDirectory(directory: string, flag = '--output-dir'): Promise<void> {
  try {
    await makeDirectory(directory);
    await access(directory, constants.W_OK | constants.X_OK);
  } catch (error) {
    throw new MusterError('INVALID_ARGUMENT', 'cannot write to the output directory', {
      details: error instanceof Error ? error.message : directory,
      suggestion: `choose another with ${flag} DIRECTORY`,
      cause: error,
    });
  }
}

/**
 * Like `mkdir -p`. The runtime's recursive `mkdir` hangs where directories cannot be created, as in
 * /proc.
 */
async function makeDirectory(directory: string): Promise<void> {
  const isDirectory = async () =>
    (await stat(directory).catch(() => undefined))?.isDirectory() ?? false;
  if (await isDirectory()) return;
  const parent = dirname(directory);
  if (parent !== directory) await makeDirectory(parent);
  await mkdir(directory).catch(async (error: unknown) => {
    // Another process may have created it concurrently.
    if (!(await isDirectory())) throw error;
  });
}

/**
 * Returns which of a task's outputs are among the saved files.
 * @param isSelection Whether the user has chosen patterns, which may have matched only a part of an archive.
 */
export function fetchedFilesOf(
  { id, outputs }: Pick<TaskView, 'id' | 'outputs'>,
  saved: readonly StoredEntry[],
  isSelection = false,
): FetchedFiles {
  const whole = saved.filter((file) => !isSelection || file.packed_files === undefined);
  const hashes = new Set(whole.map(({ sha256 }) => sha256));
  return { id, outputs: outputs.flatMap(({ sha256 }, at) => (hashes.has(sha256) ? at : [])) };
}

/** Never rejects. If the report is lost, or the controller is older, the outputs only stay longer. */
export async function confirmFetched(
  client: MusterClient,
  all: readonly FetchedFiles[],
): Promise<void> {
  const tasks = all.filter((task) => task.outputs.length > 0 || task.is_missing);
  if (tasks.length > 0) await client.confirmFetched(tasks).catch(() => {});
}

/**
 * Downloads outputs of a finished task into `directory`, never outside it. If one is no longer stored, this
 * function saves the others and then rejects with NOT_FOUND.
 */
export async function fetchOutputs(
  cli: Cli,
  client: MusterClient,
  taskId: string,
  {
    files,
    directory,
    globs,
    beforeSave,
    array,
    signal,
    read = (path) =>
      client.readOutput(
        taskId,
        path,
        files.some((file) => file.size_bytes >= handoverBytesMin) ? cli.openHandover : undefined,
        { willConfirm: true },
      ),
  }: {
    readonly beforeSave?: BeforeSave | undefined;
    /** The task's job array, which the hints then name. */
    readonly array?: string;
    /** Stops the download. With it, the caller handles Ctrl-C itself. */
    readonly signal?: AbortSignal | undefined;
    readonly read?: (path: string) => Promise<Readable>;
    readonly files: readonly StoredEntry[];
    readonly directory: string;
    /** Archive entries to extract. If empty, all of them. */
    readonly globs: readonly string[];
  },
): Promise<void> {
  if (files.length === 0) return;
  const { hashFile, LayoutWriter, saveOutput, saveOutputs } = await import('../../client/files.ts');
  const total = files.reduce((sum, file) => sum + file.size_bytes, 0);
  const bar = showTransfer(cli, 'downloading', total);
  const isWanted = (path: string) => globs.length === 0 || matchesPatterns(globs, path);
  const layout = new LayoutWriter(directory, isWanted);
  const missing: unknown[] = [];
  try {
    for (const entry of files) if (!isRegularFile(entry)) await layout.add(entry);
    for (const file of files.filter(isRegularFile)) {
      const open = () => read(file.path);
      const save = file.packed_files === undefined ? saveOutput : saveOutputs;
      const options = { onBytes: bar.add, isWanted, layout, beforeSave };
      const download = async (stop: AbortSignal) =>
        void (await save(open, file, directory, { ...options, signal: stop }));
      await (signal ? download(signal) : withInterruptCleanup(cli.remoteCaller, download)).catch(
        async (error: unknown) => {
          if (toMusterError(error).code !== 'NOT_FOUND') throw error;
          // An earlier download may have let the cluster evict the file.
          const local = await hashFile(localPath(directory, file.path)).catch(() => undefined);
          if (local?.sha256 !== file.sha256) missing.push(error);
        },
      );
    }
    await noteSkippedLinks(cli, await layout.finish());
    if (missing.length > 0) throw missing[0];
  } catch (error) {
    if (error instanceof OutputClosed) throw error;
    throw withFetchHint(error, array ?? taskId);
  } finally {
    await bar.end();
  }
}

/**
 * Downloads the files retained on the task's node that match the glob. A null glob selects all of
 * them; because these can have any name, existing local files are then not overwritten.
 */
export async function fetchRetainedFiles(
  cli: Cli,
  client: MusterClient,
  taskId: string,
  {
    glob: named,
    directory,
    except,
  }: {
    readonly glob: string | null;
    readonly directory: string;
    readonly except?: (path: string) => boolean;
  },
): Promise<void> {
  const glob = named ?? '*';
  const { LayoutWriter, saveOutputs } = await import('../../client/files.ts');
  const archive = await client.readRetainedFiles(taskId, glob);
  const sizeBytes = Number(archive.headers['content-length']);
  const bar = showTransfer(cli, 'downloading', sizeBytes);
  const layout = new LayoutWriter(directory, (path) => matchesPatterns([glob], path));
  const skipped: string[] = [];
  const isWanted = (path: string, isDirectory: boolean) => {
    if (except?.(path)) return false;
    const exists = named === null && existsSync(localPath(directory, path));
    if (exists && !isDirectory) skipped.push(path);
    return !exists && matchesPatterns([glob], path);
  };
  try {
    await withInterruptCleanup(cli.remoteCaller, (signal) =>
      saveOutputs(async () => archive, { path: glob, size_bytes: sizeBytes }, directory, {
        isWanted,
        layout,
        signal,
        onBytes: bar.add,
      }),
    );
  } finally {
    await bar.end();
  }
  await noteSkippedLinks(cli, await layout.finish());
  const { 'muster-omitted': omitted, 'muster-unreadable': unreadable } = archive.headers;
  if (omitted) await cli.note(`muster: omitted from the download: ${printable(String(omitted))}`);
  if (unreadable)
    throw new MusterError('CONFLICT', 'some of the task’s files could not be downloaded', {
      details: printable(String(unreadable)),
    });
  if (skipped.length === 0) return;
  const names =
    skipped.slice(0, namesShownMax).join(', ') + (skipped.length > namesShownMax ? ' …' : '');
  throw new MusterError('CONFLICT', 'skipped files that already exist', {
    details: printable(names),
    suggestion: 'name them to overwrite them, or choose another directory with --into',
  });
}

async function noteSkippedLinks(cli: Cli, links: readonly string[]): Promise<void> {
  for (const link of links) await cli.note(`muster: skipped the symbolic link ${printable(link)}`);
}

/** Returns the command that fetches a task's files. */
export function fetchHint(taskId: string): string {
  return `${commandName()} fetch ${taskId}`;
}

function withFetchHint(error: unknown, id: string): MusterError {
  const { code, suggestion } = toMusterError(error);
  const hints =
    code === 'NOT_FOUND'
      ? [`the files have expired; recreate them with: ${commandName()} tasks retry ${id}`]
      : [suggestion, `the files are still stored in the cluster: ${fetchHint(id)}`];
  return reworded(error, { suggestion: hints.filter(Boolean).join('; ') });
}

/** Prints the handles of the memory regions that hold a task's `mem:` outputs. */
export async function printOutputRegions(
  cli: Cli,
  client: MusterClient,
  taskId: string,
): Promise<void> {
  const regions = (await client.request('GET /memory')).flatMap((node) => node.regions);
  for (const { handle, label } of regions) {
    if (handle === null || !label.startsWith(`${taskId} `)) continue;
    const path = label.slice(taskId.length + 1);
    await cli.note(
      `muster: ${path} is kept in remote memory for one day: ${commandName()} mem read ${handle}`,
    );
  }
}
