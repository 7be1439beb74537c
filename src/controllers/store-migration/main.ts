/**
 * The subprocess that copies a store as the daemon's user. It exits as soon as its parent closes the
 * channel, so that it does not outlive an interrupted command.
 */
import { type ProtocolOf, serveParent } from '../../lib/rpc/subprocess.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { type CopyJob, copyStore } from './copy.ts';

const handlers = { copy: (job: CopyJob) => copyStore(job, createSystemClock()) };
export type StoreCopyProtocol = ProtocolOf<typeof handlers>;

export async function runStoreCopy(): Promise<void> {
  await serveParent(handlers);
  // oxlint-disable-next-line eslint/no-restricted-properties -- the entry point of a subprocess
  process.exit(0);
}
