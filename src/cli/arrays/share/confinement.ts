/** Keeps the coordinator of a batch from sending any file that is outside its directory in the share. */
import { realpathSync } from 'node:fs';
import { scanInputDirectory, textOf } from '../../../client/sync/scan.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isWithin, statOf } from '../../tasks/implied-inputs.ts';
import type { ItemSource } from '../item-files.ts';

/**
 * A writer of the share could otherwise send the coordinator's own files to a task. That writer also controls
 * any `.musterignore`, so such a file gives no consent here. Throws PERMISSION_DENIED.
 */
export function assertInside(sources: readonly Pick<ItemSource, 'local' | 'isDirectory'>[]): void {
  const check = (path: string, real: string) => {
    if (!isWithin(real, process.cwd()))
      throw new MusterError('PERMISSION_DENIED', `${path} leads out of the directory of the batch`);
  };
  for (const { local, isDirectory } of sources) {
    if (statOf(local) === undefined) continue;
    check(local, realpathSync(local));
    for (const { path, realPath } of isDirectory ? scanInputDirectory(local, true).entries : [])
      if (realPath !== undefined) check(`${local}/${textOf(path)}`, textOf(realPath));
  }
}
