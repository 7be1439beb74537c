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

/** In memory, on every Linux. Elsewhere secrets lie in the attempt's folder while it runs. */
const memoryDirectory = '/dev/shm';
const prefix = 'muster-secrets-';

/** Names the folder of the attempt. */
const attemptFile = 'attempt';

/** Where programs find those of their secrets that are files. */
export const secretsPlace = '/run/secrets';

/** Names in the folder: what sets the variables, and the files. */
export const secretFiles = { variables: 'variables', files: 'files' } as const;

/**
 * Writes what an attempt is told in secret where only it can read it. In a container anybody may: who they
 * are, its image says, and nobody else gets through the folder.
 *
 * @param uid undefined: it has none of its own
 * @returns the folder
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
  const places = Object.entries(secrets);
  const variables = places.filter(([place]) => !place.startsWith('/'));
  await writeOnce(
    join(directory, secretFiles.variables),
    isolationLevel === 2 ? optionsOf(variables) : exportsOf(variables),
    uid,
  );
  for (const [place, value] of places) {
    if (place.startsWith('/'))
      await writeOnce(join(files, place.slice(secretsPlace.length)), value, uid);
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

/** Removes what is left of attempts whose daemon is gone for good, with its data folder. */
export async function removeForgottenSecrets(): Promise<void> {
  for (const name of await readdir(memoryDirectory).catch(() => [])) {
    const directory = join(memoryDirectory, name);
    if (!name.startsWith(prefix)) continue;
    const found = await lstat(directory).catch(() => undefined);
    // Anybody may put something there under such a name.
    if (!found?.isDirectory() || found.uid !== process.getuid?.()) continue;
    const attempt = await readFile(join(directory, attemptFile), 'utf8').catch(() => undefined);
    if (attempt && !existsSync(attempt)) await removeSecrets(directory);
  }
}

/** Idempotent. */
export async function removeSecrets(directory: string | undefined): Promise<void> {
  if (directory?.includes(`/${prefix}`)) await rm(directory, { recursive: true, force: true });
}

/** For `bwrap --args`. */
const optionsOf = (variables: readonly (readonly [string, string])[]) =>
  variables.map(([name, value]) => `--setenv\0${name}\0${value}\0`).join('');

/** For the shell that becomes the command. */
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
