/** The confined process for one attempt's working directory. work-processes.ts starts it. */

import { Directory } from '../../lib/linux/directory.ts';
import { confinement, serveConfined } from '../../lib/system/confine.ts';
import { loadTarParser } from '../../lib/tar-reader.ts';
import { workOperations } from './operations.ts';

/**
 * Gives the task's files to the user that this process is about to become. Files of other users, which
 * a task can add as hard links, keep their owner and are never collected. This runs here instead of in
 * the parent, so that a huge tree can exhaust only this process.
 */
async function takeOwnership({ directoryFd, uid }: typeof confinement): Promise<void> {
  if (uid === undefined) return;
  using work = Directory.open(`/proc/self/fd/${directoryFd}`);
  const owner = work.stat()?.uid;
  if (owner !== undefined && owner !== uid) await work.chownTree('', uid, owner);
}

await Promise.all([takeOwnership(confinement), loadTarParser()]);
serveConfined(workOperations);
