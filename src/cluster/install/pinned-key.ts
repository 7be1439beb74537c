/**
 * The public key with which this machine verifies upgrades. It is the key that signed the installed
 * executable, unless the owner has pinned another one in a file next to the executable. Changing the key
 * therefore requires the same permissions as replacing the executable.
 */
import { randomUUID } from 'node:crypto';
import { lstat, open, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { pinnedKeyPath } from '../../lib/executable.ts';
import { isPublicKey, type PinnedKey } from './model/signature.ts';
import { isLocalBuild, signerOf } from './signed-file.ts';

const writableByOthers = 0o022;

/** Returns null if no key is pinned. Rejects with INVALID_CONFIG if the owner's file cannot be trusted. */
export async function readPinnedKey(executable: string): Promise<PinnedKey | null> {
  const path = pinnedKeyPath(executable);
  const found = await lstat(path).catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  });
  if (found === undefined) {
    const key = await signerOf(executable);
    return key === null ? null : { key, source: executable };
  }
  // Check the file's owner. In a sticky directory, other users can create this file although they
  // cannot replace the executable.
  const owners = [0, (await stat(executable)).uid];
  if (!found.isFile() || !owners.includes(found.uid) || (found.mode & writableByOthers) !== 0) {
    throw untrustedPinError(
      path,
      'it must be a regular file that only the executable’s owner can write',
    );
  }
  const key = (await readFile(path, 'utf8')).trim();
  if (!isPublicKey(key)) throw untrustedPinError(path, 'it does not contain an Ed25519 public key');
  return { key, source: path };
}

/**
 * Returns why a lent machine accepts no remote upgrade, or null. It accepts only a publisher's key: any
 * other pinned key may be one with which the controller can sign arbitrary code.
 */
export async function lentUpgradeObstacle(executable: string): Promise<string | null> {
  const pinned = await readPinnedKey(executable);
  if (pinned?.key === (await signerOf(executable)) && !(await isLocalBuild(executable)))
    return null;
  return 'it is lent, and accepts only signed releases; its owner can run: sudo muster upgrade';
}

/** Pins a key atomically. Rejects with INVALID_ARGUMENT or PERMISSION_DENIED. */
export async function pinKey(executable: string, key: string): Promise<void> {
  if (!isPublicKey(key)) {
    // Do not include the argument in the error, because it could be a private key.
    throw new MusterError('INVALID_ARGUMENT', 'the argument is not a public signing key', {
      details: 'expected “ed25519:” followed by 43 characters',
      suggestion:
        'get the key from the publisher, or run on the controller: muster signing-key show',
    });
  }
  const path = pinnedKeyPath(executable);
  const temporary = `${path}.${randomUUID()}`;
  try {
    const { uid } = await stat(executable);
    if (![0, uid].includes(process.getuid?.() ?? 0))
      throw new Error(`uid ${uid} owns ${executable}`);
    await using file = await open(temporary, 'wx', 0o644);
    await file.chmod(0o644);
    await file.writeFile(`${key}\n`);
    await file.sync();
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => {});
    throw new MusterError('PERMISSION_DENIED', `cannot change the pinned key ${path}`, {
      details: error instanceof Error ? error.message : String(error),
      suggestion: `run this command with sudo, and check that ${dirname(path)} is writable`,
      cause: error,
    });
  }
}

function untrustedPinError(path: string, details: string): MusterError {
  return new MusterError('INVALID_CONFIG', `cannot use the pinned key ${path}`, {
    details,
    suggestion: 'pin the key again: muster signing-key pin KEY',
  });
}
