/** Records where an adopted node came from, for a repeated `muster setup` and for `muster uninstall`. */
import { existsSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { membershipPath } from '../../lib/data-directory.ts';

export interface Origin {
  /** The user's data directory. */
  readonly from: string;
  /** The directory of the user's systemd units. */
  readonly units: string;
  readonly uid: number;
}

export const keptPath = (from: string) => `${from}.before-setup`;
/** Holds incomplete copies, which can always be deleted. */
export const stagingPath = (home: string) => `${home}.adopting`;
/** A complete and checked copy, until it becomes the data directory. */
export const preparedPath = (home: string) => `${home}.adopted`;
const recordName = 'adopted-from';

export async function recordOrigin(copy: string, { from, units, uid }: Origin): Promise<void> {
  // The user could have made this name a hard link to a file that root trusts.
  await rm(join(copy, recordName), { force: true });
  await writeFile(join(copy, recordName), `${from}\0${units}\0${uid}`, { mode: 0o600 });
}

export async function readOrigin(copy: string): Promise<Origin | undefined> {
  const [from, units, uid] = (await readFile(join(copy, recordName), 'utf8').catch(() => '')).split(
    '\0',
  );
  return from && units && uid ? { from, units, uid: Number(uid) } : undefined;
}

/** Returns the origin of a prepared copy, unless the original is still in place and may be newer. */
export async function interruptedAdoption(home: string): Promise<Origin | undefined> {
  const origin = await readOrigin(preparedPath(home));
  if (origin === undefined) return undefined;
  const hasNode = (path: string) => existsSync(membershipPath(path));
  return hasNode(keptPath(origin.from)) || !hasNode(origin.from) ? origin : undefined;
}

/** The directories outside `home` in which an adoption has left the node's keys and data. */
export async function adoptionLeftovers(home: string): Promise<readonly string[]> {
  const origin = (await readOrigin(home)) ?? (await readOrigin(preparedPath(home)));
  return [keptPath(origin?.from ?? home), stagingPath(home), preparedPath(home)].filter(existsSync);
}
