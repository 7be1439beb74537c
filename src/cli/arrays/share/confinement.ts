/** Finds the links that lead out of a batch's directory in a share, before their items are submitted. */
import { realpathSync } from 'node:fs';
import { leadsOutside } from '../../../client/confined-reads.ts';
import { scanInputDirectory, textOf } from '../../../client/sync/scan.ts';
import { isWithin, statOf } from '../../tasks/implied-inputs.ts';
import type { ItemSource } from '../item-files.ts';

/**
 * A writer of the share controls any `.musterignore`, so such a file gives no consent here. `confineReads`
 * covers a link that appears later. Throws PERMISSION_DENIED.
 */
export function assertInside(sources: readonly Pick<ItemSource, 'local' | 'isDirectory'>[]): void {
  const check = (path: string, real: string) => {
    if (!isWithin(real, process.cwd())) throw leadsOutside(path);
  };
  for (const { local, isDirectory } of sources) {
    if (statOf(local) === undefined) continue;
    check(local, realpathSync(local));
    for (const { path, realPath } of isDirectory ? scanInputDirectory(local, true).entries : [])
      if (realPath !== undefined) check(`${local}/${textOf(path)}`, textOf(realPath));
  }
}
