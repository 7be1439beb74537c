/** Records the access that an upgrade has taken away, for the log and for `muster doctor`. */
import { errorText } from '../../lib/errors.ts';
import type { ControllerContext } from './module.ts';

/** Something that worked before an upgrade and now needs a permission. */
export interface Restriction {
  readonly summary: string;
  /** Names the command that grants the permission. */
  readonly suggestion: string;
}

/** A stored document of the collection, keyed by the name of the change. */
interface RestrictionsRecord {
  /** Wall-clock ms. */
  readonly at: number;
  readonly restrictions: readonly Restriction[];
}

const collection = 'restrictions';

/** How long after an upgrade its restrictions are listed. */
const listedMs = 30 * 24 * 3600_000;

/**
 * Logs and stores the restrictions of one change in behaviour, at the first start of a release that has the
 * change. A new cluster has nothing to restrict, and stores an empty list.
 *
 * Never rejects, so that a controller with a full disk can start. It tries again at its next start.
 * @param change A unique name, such as `key-principals`.
 */
export async function recordRestrictions(
  { store, clock, log }: Pick<ControllerContext, 'store' | 'clock' | 'log'>,
  change: string,
  find: () => readonly Restriction[],
): Promise<void> {
  try {
    if ((await store.document(collection, change)) !== undefined) return;
    const body: RestrictionsRecord = { at: clock.wallNow(), restrictions: find() };
    for (const { summary, suggestion } of body.restrictions)
      log.warn('the upgrade has restricted access', { restriction: summary, suggestion });
    await store.commit([{ kind: 'document.put', collection, id: change, body }]);
  } catch (error) {
    log.warn('cannot store the restrictions of the upgrade', { change, problem: errorText(error) });
  }
}

/** Returns the restrictions of the upgrades of the last 30 days. */
export async function recentRestrictions({
  store,
  clock,
}: Pick<ControllerContext, 'store' | 'clock'>): Promise<readonly Restriction[]> {
  // Only `recordRestrictions` writes to this collection.
  const records = (await store.documents(collection)).map(({ body }) => body as RestrictionsRecord);
  return records
    .filter(({ at }) => clock.wallNow() < at + listedMs)
    .flatMap(({ restrictions }) => restrictions);
}
