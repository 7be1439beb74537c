/**
 * Handler for `muster projects files`, which writes the files of a project's last deployment. Their names
 * may come from a forged backup, and the project's containers may be changing the directory meanwhile.
 */
import { existsSync } from 'node:fs';
import {
  constants,
  type FileHandle,
  lstat,
  mkdir,
  open,
  realpath,
  writeFile,
} from 'node:fs/promises';
import { basename, dirname, resolve } from 'node:path';
import { shellWords } from '../../lib/command-text.ts';
import { errorText, MusterError, succeeds } from '../../lib/errors.ts';
import { needsLinux, portableSystem } from '../../lib/operating-system.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';

/** Matches paths outside the directory, and hidden ones such as `.profile`, which other programs execute. */
const unsafePath = /^\/|(^|\/)\.(?!([\w-]+\.)?env(\.[\w.-]+)?$)|\p{Cc}/u;

/** Returns 1 if a file could not be written. */
export async function writeProjectFiles(
  cli: Cli,
  [id = '']: readonly string[],
  { into }: { readonly into: string },
): Promise<number> {
  if (portableSystem !== null) throw needsLinux('muster projects files');
  const source = await cli.request('GET /projects/:id/source', { id, show_values: true });
  const failures: string[] = [];
  for (const [name, text] of Object.entries(source.files)) {
    if (unsafePath.test(name)) {
      failures.push(`${name} is not written, because it is hidden or outside the directory`);
      continue;
    }
    const path = resolve(into, name);
    try {
      const isNew = await createIfMissing(path, text);
      await cli.note(`${isNew ? 'wrote' : 'kept the existing'} ${printable(path)}`);
    } catch (error) {
      failures.push(`cannot write ${path}: ${errorText(error)}`);
    }
  }
  const { withheld, environment = {}, paths = {}, build_contexts: builds = {} } = source;
  const isMissing = (name: string) => !existsSync(resolve(into, name));
  const lacking = {
    'secrets (read them with muster exec, in /run/secrets)': withheld?.secrets ?? [],
    'files with secret values': withheld?.files?.filter(isMissing) ?? [],
    'shell variables': [...Object.keys(environment), ...(withheld?.variables ?? [])],
    'mounted paths': Object.keys(paths).filter(isMissing),
    'build contexts': Object.keys(builds),
  };
  for (const [kind, names] of Object.entries(lacking))
    if (names.length > 0)
      await cli.note(
        `muster: a deployment also needs these ${kind}: ${printable(names.join(', '))}`,
      );
  for (const failure of failures) await cli.err.write(`muster: ${printable(failure)}\n`);
  return failures.length > 0 ? 1 : 0;
}

/** Creates a private file and its parents, and follows no link. Resolves with false if the name exists. */
async function createIfMissing(path: string, text: string): Promise<boolean> {
  await using parent = await openDirectory(dirname(path));
  const entry = entryIn(parent, path);
  if (await succeeds(lstat(entry))) return false;
  await writeFile(entry, text, { flag: 'wx', mode: 0o600 });
  return true;
}

/** O_PATH of open(2), which needs no permission to list the directory. */
const pathOnly = 0o10000000;

const entryIn = ({ fd }: FileHandle, path: string) => `/proc/self/fd/${fd}/${basename(path)}`;

/** Opens or creates each component through its parent's descriptor, so that none can become a link. */
async function openDirectory(path: string): Promise<FileHandle> {
  const flags = pathOnly | constants.O_DIRECTORY | constants.O_NOFOLLOW;
  if (path === '/') return await open(path, flags);
  await using parent = await openDirectory(dirname(path));
  const entry = entryIn(parent, path);
  const found = await lstat(entry).catch(() => undefined);
  if (found?.isSymbolicLink())
    throw new MusterError('INVALID_ARGUMENT', `${path} is a symbolic link`);
  if (!found) await mkdir(entry);
  return await open(entry, flags);
}

/**
 * Prints the command that recovers a restored project's files, if this machine lacks them. A restore does
 * not write them itself, because only the backup names the directory.
 */
export async function suggestProjectFiles(cli: Cli, id: string): Promise<void> {
  if (cli.remoteCaller !== null) return;
  // The name may be that of a service or a volume.
  const source = await cli.request('GET /projects/:id/source', { id }).catch(() => undefined);
  if (source === undefined) return;
  const { directory = id, compose_files: files = [] } = source;
  if (files.every((name) => existsSync(resolve(directory, name)))) return;
  const into = await realpath(directory).catch(() => directory);
  const command = shellWords(['muster', 'projects', 'files', id, '--into', into]);
  await cli.note(
    `muster: to recover the Compose files and .env, run on the machine that you deploy from: ${printable(command)}`,
  );
}
