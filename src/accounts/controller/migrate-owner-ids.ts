/** Adds the owner's principal id to the documents that an earlier release stored with only a name. */
import { errorText } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Owned } from '../../lib/principals.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Identities } from './identities.ts';

/** The collections whose documents had owners before principals had ids. */
const collections = [
  'caches',
  'checkpoints',
  'groups',
  'projects',
  'schedules',
  'secrets',
  'services',
  'volume_backups',
  'volumes',
];

/** This document exists once the migration is complete. */
const marker = { collection: 'migrations', id: 'owner-ids' } as const;

/**
 * Runs once per cluster, with ordinary commits, so it works on every kind of store and is replicated. The
 * previous release ignores the new field. Tasks are not rewritten, because their owner cannot be updated.
 *
 * Never rejects. `Identities.ownerIdOf` infers the same id for a record that has none, so a controller with
 * a full disk can start, and continues the migration at its next start.
 */
export async function migrateOwnerIds(
  { store, log }: { readonly store: Store; readonly log: Log },
  identities: Pick<Identities, 'ownerIdOf'>,
): Promise<void> {
  try {
    if ((await store.document(marker.collection, marker.id)) !== undefined) return;
    for (const collection of collections) {
      // One commit per document keeps commits small. The store writes concurrent commits together.
      const commits = (await store.documents(collection)).map(async ({ id, body }) => {
        // Every document in these collections has an owner.
        const record = body as Owned;
        if (record.ownerId !== undefined) return;
        const migrated = { ...record, ownerId: identities.ownerIdOf(record) };
        await store.commit([{ kind: 'document.put', collection, id, body: migrated }]);
      });
      // Wait for all commits even if one fails, so that none overwrites a later change.
      await Promise.allSettled(commits);
      await Promise.all(commits);
    }
    await store.commit([{ kind: 'document.put', ...marker, body: {} }]);
  } catch (error) {
    log.warn('cannot add owner ids to stored records', { problem: errorText(error) });
  }
}
