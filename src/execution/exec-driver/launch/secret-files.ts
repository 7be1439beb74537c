/** Stores an attempt's secrets in private files for as long as it runs. */

import { randomUUID } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Launch } from '../../ports.ts';
import { shellQuote } from '../runner/runner.ts';

const uidOfNode = process.getuid?.();
/** Directories that are usually in memory, in order of preference. */
const memoryDirectories = ['/dev/shm', uidOfNode === 0 ? '/run' : `/run/user/${uidOfNode}`];
/** The `statfs` types of tmpfs and ramfs, from linux/magic.h. */
const memoryFileSystems = [0x0102_1994, 0x8584_58f6];
const prefix = 'muster-secrets-';

/**
 * A file in each secrets directory that holds the path of the attempt directory, so that orphans
 * can be found.
 */
const attemptFile = 'attempt';
const pathBytesMax = 4096;

/** Where programs find their secret files. */
export const secretsMountPath = '/run/secrets';

/**
 * Entries of a secrets directory: the file that sets the variables, and the directory of secret
 * files.
 */
export const secretFiles = { variables: 'variables', files: 'files' } as const;

/**
 * Who reads the secrets: the start script, bwrap, or the users of an image. For an image, the variables have
 * the shell's syntax, and the files are readable by every user.
 */
export type SecretFormat = 'shell' | 'bubblewrap' | 'image';

/**
 * Writes an attempt's secrets to a directory that only the attempt can read. For a container the
 * files are world-readable, because the image chooses the user. The private parent directory keeps
 * host users out. Rejects with UNSATISFIABLE if the node could store the secrets only on disk.
 *
 * @param uid Undefined if the attempt has no uid of its own.
 * @returns The secrets directory.
 */
export async function writeSecrets(
  { secrets = {}, directory: attempt, confinement }: Launch,
  format: SecretFormat,
  uid: number | undefined,
  candidates: readonly string[] = memoryDirectories,
): Promise<string> {
  // Confined commands share /dev/shm, where only the directory's random name would protect it.
  const memoryDirectory = (confinement ? candidates.toReversed() : candidates).find(isInMemory);
  if (memoryDirectory === undefined) {
    throw new MusterError('UNSATISFIABLE', 'this node cannot keep secrets in memory', {
      details: `mount a tmpfs at ${candidates.join(' or ')}, or use another node`,
    });
  }
  using parent = Directory.open(memoryDirectory);
  // Other users can write to the parent directory, so the name must be unpredictable.
  const name = prefix + randomUUID();
  await parent.makeDirectory(name, 0o700);
  using directory = parent.openDirectory(name);
  await directory.writeFile(attemptFile, attempt, 0o600);
  const { files } = secretFiles;
  const isContainer = format === 'image';
  await directory.makeDirectory(files, 0o750);
  const write = async (path: string, text: string) => {
    await directory.writeFile(path, text, isContainer ? 0o444 : 0o400);
    if (uid !== undefined) await directory.chown(path, uid, uid);
  };
  const entries = Object.entries(secrets);
  const variables = entries.filter(([target]) => !target.startsWith('/'));
  await write(
    secretFiles.variables,
    format === 'bubblewrap' ? optionsOf(variables) : exportsOf(variables),
  );
  for (const [target, value] of entries) {
    if (target.startsWith('/')) await write(files + target.slice(secretsMountPath.length), value);
  }
  if (isContainer) await directory.chmod(files, 0o755);
  if (uid !== undefined) {
    for (const path of [files, '']) {
      await directory.chown(path, 0, uid);
      await directory.chmod(path, 0o750);
    }
  }
  return join(memoryDirectory, name);
}

function isInMemory(path: string): boolean {
  using directory = Directory.find(path);
  // Some runtimes report the type as a signed number.
  return directory !== undefined && memoryFileSystems.includes(directory.statfs().type >>> 0);
}

/**
 * Removes the secrets of attempts whose directory no longer exists, as when a data directory was
 * deleted.
 */
export async function removeOrphanedSecrets(): Promise<void> {
  for (const directory of memoryDirectories) await removeOrphansIn(directory);
}

async function removeOrphansIn(memoryDirectory: string): Promise<void> {
  using memory = Directory.find(memoryDirectory);
  for (const name of (await memory?.list().catch(() => undefined)) ?? []) {
    const found = name.startsWith(prefix) ? memory?.stat(name) : undefined;
    // Check the owner, because any user can create an entry with this prefix.
    if (!found?.isDirectory() || found.uid !== uidOfNode) continue;
    const path = String((await memory?.read(`${name}/${attemptFile}`, pathBytesMax))?.bytes ?? '');
    if (path !== '' && !Directory.exists(path)) await removeSecrets(join(memoryDirectory, name));
  }
}

/** Deletes a directory that `writeSecrets` created. Idempotent. */
export async function removeSecrets(path: string | undefined): Promise<void> {
  const name = basename(path ?? '');
  if (path === undefined || !name.startsWith(prefix)) return;
  using parent = Directory.find(dirname(path));
  if (!parent?.stat(name)) return;
  try {
    // Delete the known entries directly, which works even if no subprocess can be started.
    const { files, variables } = secretFiles;
    const secrets = (await parent.list(`${name}/${files}`)).map((file) => `${files}/${file}`);
    for (const entry of [...secrets, files, variables, attemptFile, ''])
      await parent.remove(`${name}/${entry}`);
  } catch {
    await parent.removeTree(name);
  }
}

/** Formats variables for `bwrap --args`. */
const optionsOf = (variables: readonly (readonly [string, string])[]) =>
  variables.map(([name, value]) => `--setenv\0${name}\0${value}\0`).join('');

/** Formats variables for the shell that executes the command. */
const exportsOf = (variables: readonly (readonly [string, string])[]) =>
  variables.map(([name, value]) => `export ${name}=${shellQuote(value)}\n`).join('');
