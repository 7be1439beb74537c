/** Finds the completed elements of a job array whose outputs can no longer be fetched. */
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { resultsOf } from '../../../../domain/tasks/results.ts';
import { forEachConcurrently } from '../../../../lib/slots.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import type { FileOperations } from '../../controller/files.ts';
import { resultsMax } from '../limits.ts';
import { type ArrayProgress, type ArrayRecord, indexOf, positionOfIndex } from '../model/array.ts';

const concurrentLookups = 16;

interface LostOutputsDeps {
  readonly store: Store;
  readonly blobs: Pick<Blobs, 'stat'>;
  readonly files: Pick<FileOperations, 'fetchedPositions'>;
}

/**
 * Resolves with their indexes. The owner has a copy of the outputs in `evicted`, and none of those in `lost`.
 * The latter may include failed elements whose tasks have left the history.
 */
export async function findLostOutputs(
  { store, blobs, files }: LostOutputsDeps,
  array: ArrayRecord,
  { next, outputBytes }: ArrayProgress,
): Promise<Readonly<Record<'lost' | 'evicted', readonly number[]>>> {
  const lost: number[] = [];
  const evicted: number[] = [];
  if (!array.spec.outputs?.length && !outputBytes) return { lost, evicted };
  // The history never holds all tasks of a larger job array, so its owner fetches them as they end.
  const fitsInHistory = array.count <= taskLimits.finishedTasksMax;
  let position = 0;
  const addRemoved = (end: number) => {
    const last = fitsInHistory ? Math.min(end, next) : 0;
    for (; position < last; position++) lost.push(indexOf(array, position));
    position = end + 1;
  };
  const check = async ({ id, state, outcome, group }: TaskRecord) => {
    const gone: number[] = [];
    for (const { position: at, blob } of state === 'completed' ? resultsOf(outcome) : [])
      if (blob && (await blobs.stat(blob.sha256)) === undefined) gone.push(at);
    if (gone.length === 0) return;
    const fetched = await files.fetchedPositions(id);
    (gone.every((at) => fetched.has(at)) ? evicted : lost).push(group?.index ?? 0);
  };
  // An empty commit waits until every element before `next` has a stored task.
  await store.commit([]);
  for (let after: number | undefined = -1; after !== undefined;) {
    const page = await store.elements(array.id, { by: 'index', after, limit: resultsMax });
    for (const { group } of page) addRemoved(positionOfIndex(array, group?.index ?? 0));
    await forEachConcurrently(page, concurrentLookups, check);
    after = page.at(-1)?.group?.index;
  }
  addRemoved(next);
  return { lost, evicted };
}

/** Returns whether a job array has unfinished work, and the completed elements that a retry runs again. */
export function retryOf(
  { count }: ArrayRecord,
  { failed, cancelled, next, endedAt }: ArrayProgress,
  gone: Awaited<ReturnType<typeof findLostOutputs>>,
): { readonly hasWork: boolean; readonly lost: readonly number[] } {
  const hasWork = failed + cancelled + gone.lost.length > 0 || (endedAt !== null && next < count);
  // After a fetch, retrying a few failures must not repeat the items that the owner already has.
  return { hasWork, lost: hasWork ? gone.lost : gone.evicted };
}
