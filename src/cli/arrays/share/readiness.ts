/** Holds back the items whose files are still being written, and those whose files cannot be sent. */
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { Cli } from '../../cli.ts';
import { statOf } from '../../tasks/implied-inputs.ts';
import { type ItemSource, localFilesOf } from '../item-files.ts';
import { DueItems } from '../stream/due-items.ts';
import { assertInside } from './confinement.ts';

/** An item whose files have changed recently. */
export interface Unsettled {
  readonly element: Element;
  readonly sourceCount: number;
  readonly changedAtMs: number;
  /** Since when the files have been unchanged. The file system's clock may be ahead of this machine's. */
  readonly quietSinceMs: number;
}

export interface Readiness {
  readonly ready: Element[];
  readonly unsettled: Unsettled[];
  /** The items whose file has disappeared while they were unsettled, like the temporary name of a copy. */
  readonly gone: Element[];
  readonly refused: { readonly element: Element; readonly reason: string }[];
}

export async function examineItems(
  cli: Cli,
  items: readonly (Pick<Unsettled, 'element'> & Partial<Unsettled>)[],
  sourcesOf: (element: Element) => readonly ItemSource[],
  now: () => number,
): Promise<Readiness> {
  const found: Readiness = { ready: [], unsettled: [], gone: [], refused: [] };
  for (const { element, ...before } of items) {
    const sources = sourcesOf(element);
    if (sources.length < (before.sourceCount ?? 0)) {
      found.gone.push(element);
      continue;
    }
    try {
      assertInside(sources);
      const changedAtMs = lastChangeOf(sources);
      const known = changedAtMs === before.changedAtMs ? before.quietSinceMs : undefined;
      const quietSinceMs = known ?? Math.min(changedAtMs, now());
      if (now() - quietSinceMs < taskLimits.batchQuietMs) {
        found.unsettled.push({ element, sourceCount: sources.length, changedAtMs, quietSinceMs });
        continue;
      }
      // In the survey of all items, one such error would stop the whole batch.
      await DueItems.survey(cli, [], 1, [{ ...element, sources, directories: [] }]);
      found.ready.push(element);
    } catch (error) {
      const suggestion = error instanceof MusterError ? error.suggestion : undefined;
      const reason = [errorText(error), suggestion].filter(Boolean).join('; ');
      found.refused.push({ element, reason });
    }
  }
  return found;
}

/** A copy can preserve the modification time, but not the time of the last change to the inode. */
function lastChangeOf(sources: readonly ItemSource[]): number {
  const paths = sources.some(({ isDirectory }) => isDirectory) ? localFilesOf(sources) : [];
  return [...sources.map(({ local }) => local), ...paths].reduce(
    (latest, path) => Math.max(latest, statOf(path)?.ctimeMs ?? 0),
    0,
  );
}
