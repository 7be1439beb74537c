/**
 * The subprocess that copies a store, or tries its migrations, as the daemon's user. It exits as soon as its
 * parent closes the channel, so that it does not outlive an interrupted command.
 */
import { type ProtocolOf, serveParent } from '../../../lib/rpc/subprocess.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { bundledMigrations } from '../../../platform/store/sqlite/migrate.ts';
import { tryMigrations } from '../../../platform/store/sqlite/upgrade.ts';
import { type CopyJob, copyStore } from './copy.ts';

const handlers = {
  copy: (job: CopyJob) => copyStore(job, createSystemClock()),
  tryMigrations: ({ path }: { readonly path: string }) => tryMigrations(path, bundledMigrations()),
};
export type StoreCopyProtocol = ProtocolOf<typeof handlers>;

export async function main(): Promise<number> {
  await serveParent(handlers);
  return 0;
}
