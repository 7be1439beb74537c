/** Sets aside a damaged replica of the store, so that the controller copies the leader's again. */
import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { syncPath } from '../../lib/system/private-files.ts';
import { etcdDirectory, recordName } from './etcd-program.ts';

/** Whether the other controllers have every commit. The standby of two controllers may lack some. */
export function isReplaceable(home: string, controllerCount: number): boolean {
  return controllerCount > (existsSync(join(home, etcdDirectory, recordName)) ? 2 : 1);
}

/** Renames a closed store, and returns its new path. It replaces a store that was set aside earlier. */
export async function setAside(path: string): Promise<string> {
  const aside = `${path}-damaged`;
  await rm(`${aside}-wal`, { force: true });
  // Move the database first. After a crash, SQLite discards a log that has no database.
  await rename(path, aside);
  if (existsSync(`${path}-wal`)) await rename(`${path}-wal`, `${aside}-wal`);
  await syncPath(dirname(path));
  return aside;
}

export function damagedVoterError({ code, message, details }: MusterError): MusterError {
  return new MusterError(code, message, {
    details,
    suggestion: 'the standby has a copy of the state; run this on the standby: muster promote',
  });
}
