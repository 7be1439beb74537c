/** Node module that keeps the controller's encrypted backups on a worker. */

import { toMusterError } from '../../../lib/errors.ts';
import type { ControllerClient } from '../../../platform/link/ports.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { Archive } from './model/archives.ts';
import type { ArchiveStore } from './ports.ts';

export interface ArchiveAdapters {
  readonly archives: ArchiveStore;
}

/** How long an offer waits for its download. It is well below the timeout of a link request. */
const offerWaitMs = 3000;

interface Download {
  readonly name: string;
  readonly abort: AbortController;
  readonly done: Promise<void>;
}

export function backupsModule(
  { clock, log }: NodeContext,
  { archives }: ArchiveAdapters,
  { client }: { readonly client: Pick<ControllerClient, 'openBackup'> },
): NodeModule {
  let download: Download | null = null;

  async function cancelDownload(): Promise<void> {
    download?.abort.abort();
    await download?.done.catch(() => {});
  }

  function startDownload(archive: Archive): Download {
    const abort = new AbortController();
    const open = () => client.openBackup(archive.name);
    const done = cancelDownload().then(() => archives.add(archive, open, abort.signal));
    return { name: archive.name, abort, done };
  }

  return {
    stop: () => download?.abort.abort(),
    linkHandlers: {
      async backup_offer(archive) {
        if (download?.name !== archive.name) download = startDownload(archive);
        const timeout = Promise.withResolvers<boolean>();
        const cancel = clock.after(offerWaitMs, () => timeout.resolve(false));
        const isStored = Promise.race([download.done.then(() => true), timeout.promise]);
        return { is_stored: await isStored.finally(cancel) };
      },
      backup_check: async (archive) => ({ is_stored: await archives.has(archive) }),
      backup_location(location) {
        archives.saveLocation(location).catch((error: unknown) => {
          const problem = toMusterError(error).message;
          log.warn('cannot record the location of the newest backup', { problem });
        });
      },
    },
  };
}
