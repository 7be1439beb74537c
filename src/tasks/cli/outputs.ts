import { existsSync } from 'node:fs';
import { access, constants, mkdir, stat } from 'node:fs/promises';
import { dirname, posix } from 'node:path';
import { type Cli, commandName } from '../../cli/cli.ts';
import { cleaningUp } from '../../cli/environment.ts';
import { showTransfer } from '../../cli/progress.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { localPath } from '../../lib/byte-names.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { matchesPatterns } from '../../lib/glob.ts';
import type { OutputFile } from '../model/spec.ts';

/** Files that a note names. */
const namesTold = 5;

/** As the names of outputs are written: `./out/` as people and their shells write it is `out`. */
export function plainGlob(glob: string): string {
  return posix.normalize(glob).replace(/\/$/, '');
}

/**
 * The files that were asked for: they match a glob, or lie in a folder that does. What a node sends beyond
 * that is not written here. Also the globs that nothing matches.
 */
export function selectOutputs(
  outputs: readonly OutputFile[],
  globs: readonly string[],
): { readonly files: readonly OutputFile[]; readonly unmatched: readonly string[] } {
  // What is in an archive is seen when it is taken apart.
  const mayHave = (patterns: readonly string[]) => (file: OutputFile) =>
    matchesPatterns(patterns, file.path) || (file.packed_files !== undefined && globs.length > 0);
  return {
    files: outputs.filter(mayHave(globs)),
    unmatched: globs.filter((glob) => !outputs.some(mayHave([glob]))),
  };
}

/** Makes it where it is missing. Rejects with INVALID_ARGUMENT when no output can be written there. */
export async function prepareDirectory(directory: string): Promise<void> {
  try {
    await makeDirectory(directory);
    await access(directory, constants.W_OK | constants.X_OK);
  } catch (error) {
    throw new MusterError('INVALID_ARGUMENT', 'output files cannot be written to that folder', {
      details: error instanceof Error ? error.message : directory,
      suggestion: 'name another: --output-dir FOLDER',
      cause: error,
    });
  }
}

/** `mkdir` with `recursive` never ends where a folder can have no new ones, as in /proc. */
async function makeDirectory(directory: string): Promise<void> {
  const isDirectory = async () =>
    (await stat(directory).catch(() => undefined))?.isDirectory() ?? false;
  if (await isDirectory()) return;
  const parent = dirname(directory);
  if (parent !== directory) await makeDirectory(parent);
  await mkdir(directory).catch(async (error: unknown) => {
    // Somebody else may have made it meanwhile.
    if (!(await isDirectory())) throw error;
  });
}

/** Writes outputs of an ended task below the folder, never outside it. */
export async function fetchOutputs(
  cli: Cli,
  client: MusterClient,
  taskId: string,
  {
    files,
    directory,
    globs,
  }: {
    readonly files: readonly OutputFile[];
    readonly directory: string;
    /** Of an archive only these are written; none: all. */
    readonly globs: readonly string[];
  },
): Promise<void> {
  if (files.length === 0) return;
  const { saveOutput, saveOutputs } = await import('../../client/files.ts');
  const total = files.reduce((sum, file) => sum + file.size_bytes, 0);
  const bar = showTransfer(cli, 'fetching', total);
  try {
    for (const file of files) {
      const open = () => client.readOutput(taskId, file.path);
      const isWanted = (path: string) => globs.length === 0 || matchesPatterns(globs, path);
      const options = { onBytes: bar.add, isWanted };
      await cleaningUp<unknown>(cli.guest, (signal) =>
        file.packed_files === undefined
          ? saveOutput(open, file, directory, { ...options, signal })
          : saveOutputs(open, file, directory, { ...options, signal }),
      );
    }
  } catch (error) {
    throw withFetchHint(error, taskId);
  } finally {
    await bar.end();
  }
}

/**
 * The same of what the task left on its node and matches the glob; null: all of it. That may be anything, so
 * that it takes the place of no file which is there.
 */
export async function fetchKept(
  cli: Cli,
  client: MusterClient,
  taskId: string,
  { glob: named, directory }: { readonly glob: string | null; readonly directory: string },
): Promise<void> {
  const glob = named ?? '*';
  const { saveOutputs } = await import('../../client/files.ts');
  const archive = await client.readRetainedFiles(taskId, glob);
  const sizeBytes = Number(archive.headers['content-length']);
  const bar = showTransfer(cli, 'fetching', sizeBytes);
  const spared: string[] = [];
  const isWanted = (path: string) => {
    const isThere = named === null && existsSync(localPath(directory, path));
    if (isThere) spared.push(path);
    return !isThere && matchesPatterns([glob], path);
  };
  try {
    await cleaningUp(cli.guest, (signal) =>
      saveOutputs(async () => archive, { path: glob, size_bytes: sizeBytes }, directory, {
        isWanted,
        signal,
        onBytes: bar.add,
      }),
    );
  } finally {
    await bar.end();
  }
  if (spared.length === 0) return;
  const names = spared.slice(0, namesTold).join(', ') + (spared.length > namesTold ? ' …' : '');
  await cli.note(`muster: not fetched, for it is here already (name it to replace it): ${names}`);
}

/** How the files of a task are fetched later. */
export function fetchHint(taskId: string): string {
  return `${commandName()} fetch ${taskId}`;
}

function withFetchHint(error: unknown, taskId: string): MusterError {
  const { code, suggestion } = toMusterError(error);
  const hint =
    code === 'NOT_FOUND'
      ? `files are not kept for ever; make them anew: ${commandName()} tasks retry ${taskId}`
      : `the cluster keeps the files: ${fetchHint(taskId)}`;
  return reworded(error, {
    suggestion: suggestion === undefined ? hint : `${suggestion}; ${hint}`,
  });
}

/** Says under which handles a task has left its files. */
export async function tellRegions(cli: Cli, client: MusterClient, taskId: string): Promise<void> {
  const regions = (await client.request('GET /memory')).flatMap((node) => node.regions);
  for (const { handle, label } of regions) {
    if (handle === null || !label.startsWith(`${taskId} `)) continue;
    const path = label.slice(taskId.length + 1);
    await cli.note(`muster: ${path} is in memory for a day: ${commandName()} mem read ${handle}`);
  }
}
