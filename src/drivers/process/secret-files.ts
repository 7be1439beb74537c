/** Stores an attempt's secrets in private files for as long as it runs. */
import { existsSync } from 'node:fs';
import {
  chmod,
  chown,
  lchown,
  lstat,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readFile,
  rm,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import type { Launch } from '../ports.ts';
import { shellQuote } from './runner.ts';

/**
 * A tmpfs on standard Linux systems. If it is missing, secrets are stored in the attempt directory.
 */
const memoryDirectory = '/dev/shm';
const prefix = 'muster-secrets-';

/** A file that holds the path of the attempt directory. */
const attemptFile = 'attempt';

/** Where programs find their secret files. */
export const secretsMountPath = '/run/secrets';

/**
 * Entries of a secrets directory: the file that sets the variables, and the directory of secret
 * files.
 */
export const secretFiles = { variables: 'variables', files: 'files' } as const;

/**
 * Writes an attempt's secrets to a directory that only the attempt can read. For a container the
 * files are world-readable, because the image chooses the user. The private parent directory keeps
 * host users out.
 *
 * @param uid Undefined if the attempt has no uid of its own.
 * @returns The secrets directory.
 */
export async function writeSecrets(
  { secrets = {}, directory: attempt, isolationLevel }: Launch,
  uid: number | undefined,
): Promise<string> {
  const directory = await mkdtemp(
    join(existsSync(memoryDirectory) ? memoryDirectory : attempt, prefix),
  );
  await writeFile(join(directory, attemptFile), attempt, { mode: 0o600 });
  const files = join(directory, secretFiles.files);
  const isContainer = isolationLevel > 2;
  await mkdir(files, { mode: 0o750 });
  const entries = Object.entries(secrets);
  const variables = entries.filter(([target]) => !target.startsWith('/'));
  await writeOnce(
    join(directory, secretFiles.variables),
    isolationLevel === 2 ? optionsOf(variables) : exportsOf(variables),
    uid,
  );
  for (const [target, value] of entries) {
    if (target.startsWith('/'))
      await writeOnce(join(files, target.slice(secretsMountPath.length)), value, uid);
  }
  if (isContainer) {
    await chmod(files, 0o755);
    for (const name of await readdir(files)) await chmod(join(files, name), 0o444);
    await chmod(join(directory, secretFiles.variables), 0o444);
  }
  if (uid === undefined) return directory;
  for (const path of [files, directory]) {
    await chown(path, 0, uid);
    await chmod(path, 0o750);
  }
  return directory;
}

/**
 * Removes the secrets of attempts whose directory no longer exists, as when a data directory was
 * deleted.
 */
export async function removeOrphanedSecrets(): Promise<void> {
  for (const name of await readdir(memoryDirectory).catch(() => [])) {
    const directory = join(memoryDirectory, name);
    if (!name.startsWith(prefix)) continue;
    const found = await lstat(directory).catch(() => undefined);
    // Any user can create an entry with this prefix.
    if (!found?.isDirectory() || found.uid !== process.getuid?.()) continue;
    const attempt = await readFile(join(directory, attemptFile), 'utf8').catch(() => undefined);
    if (attempt && !existsSync(attempt)) await removeSecrets(directory);
  }
}

/** Idempotent. */
export async function removeSecrets(directory: string | undefined): Promise<void> {
  if (directory?.includes(`/${prefix}`)) await rm(directory, { recursive: true, force: true });
}

/** Formats variables for `bwrap --args`. */
const optionsOf = (variables: readonly (readonly [string, string])[]) =>
  variables.map(([name, value]) => `--setenv\0${name}\0${value}\0`).join('');

/** Formats variables for the shell that executes the command. */
const exportsOf = (variables: readonly (readonly [string, string])[]) =>
  variables.map(([name, value]) => `export ${name}=${shellQuote(value)}\n`).join('');

async function writeOnce(path: string, text: string, uid: number | undefined): Promise<void> {
  const file = await open(path, 'wx', 0o400);
  try {
    await file.writeFile(text);
  } finally {
    await file.close();
  }
  if (uid !== undefined) await lchown(path, uid, uid);
}
