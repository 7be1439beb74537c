/**
 * A machine's own record of whether it is managed or lent. Only `muster leave` deletes the record.
 *
 * On a node that was started as root, the data directory is sticky. The daemon of a lent machine can
 * therefore replace neither this record nor the lending rules, which both belong to root.
 */
import { randomUUID } from 'node:crypto';
import { lstatSync } from 'node:fs';
import { mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { lentMarkerPath } from '../data-directory.ts';
import { syncPath, writePrivateFile } from './private-files.ts';
import { isDivided, serviceUids } from './service-users.ts';

export const lendingFileName = 'lending.json';
export const lendingFileBytesMax = 16 << 20;

const entryOf = (path: string) => lstatSync(path, { throwIfNoEntry: false });

export function isLentMachine(home: string): boolean {
  return entryOf(lentMarkerPath(home)) !== undefined;
}

export function rootOwnsLendingRules(home: string): boolean {
  return entryOf(join(home, lendingFileName))?.uid === 0;
}

/** Makes the machine lent. Idempotent. Call it as the user who starts the node. */
export async function markLent(home: string): Promise<void> {
  if (isLentMachine(home)) return;
  await mkdir(home, { recursive: true, mode: 0o700 });
  if (process.getuid?.() === 0 && (await isDivided(home))) await takeLendingRules(home);
  await writePrivateFile(lentMarkerPath(home), '');
}

/** Gives the rules to root. It writes a new file, because the daemon may have the old one open. */
export async function takeLendingRules(home: string): Promise<void> {
  const { Directory } = await import('../linux/directory.ts');
  using data = Directory.open(home);
  const file = await data.read(lendingFileName, lendingFileBytesMax);
  await writeRootsLendingRules(home, String(file?.bytes ?? '{}'));
}

/** Replaces the rules atomically with a file that the daemon can only read. */
export async function writeRootsLendingRules(home: string, text: string): Promise<void> {
  const temporary = join(home, `${lendingFileName}.${randomUUID()}.new`);
  try {
    await using file = await open(temporary, 'wx', 0o600);
    await file.chown(0, serviceUids.daemon);
    await file.chmod(0o640);
    await file.writeFile(text);
    await file.sync();
    await rename(temporary, join(home, lendingFileName));
  } finally {
    await rm(temporary, { force: true });
  }
  await syncPath(home);
}
