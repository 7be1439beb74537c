/** Node module that reports the volumes which this node has created for the files of replicas. */

import type { KnownService } from '../../../domain/tasks/replica-files.ts';
import type { Housekeeping } from '../../../execution/ports.ts';
import { errorText } from '../../../lib/errors.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';

const retryMs = 2000;
/** Differs from every revision, so that the list is returned at once. */
const noRevision = -1;

export function replicaVolumesModule(
  { clock, log }: NodeContext,
  { housekeeping }: { readonly housekeeping: Housekeeping },
  { link }: { readonly link: Pick<LinkClient, 'request'> },
): NodeModule {
  /** By name, the `has_data` of each volume that the controller has confirmed. */
  const confirmed = new Map<string, boolean>();
  let services: readonly KnownService[] = [];
  let revision = noRevision;
  let interruption = new AbortController();
  let reporting: Repeater | undefined;
  let updating: Repeater | undefined;

  async function report(): Promise<number> {
    interruption = new AbortController();
    const listed = await unlessAborted(housekeeping.replicaVolumes(revision), interruption.signal);
    for (const volume of listed.volumes) {
      if (confirmed.get(volume.name) === volume.has_data) continue;
      await link.request('replica_volume', volume);
      confirmed.set(volume.name, volume.has_data);
    }
    ({ revision } = listed);
    return 0;
  }

  async function update(): Promise<number> {
    await housekeeping.setServices(services);
    // Sets that had to wait for their volume get another turn.
    return 3_600_000;
  }

  return {
    onConnected() {
      if (reporting === undefined) return;
      confirmed.clear();
      revision = noRevision;
      interruption.abort();
      reporting.wake();
    },
    async stop() {
      interruption.abort();
      await Promise.all([reporting?.stop(), updating?.stop()]);
    },
    linkHandlers: {
      known_services(data) {
        ({ services } = data);
        if (services.length === 0 && updating === undefined) return;
        reporting ??= repeat(clock, report, () => retryMs);
        updating ??= repeat(clock, update, (error) => {
          log.warn('failed to move the files of replicas to a volume', {
            problem: errorText(error),
          });
          return 30 * retryMs;
        });
        updating.wake();
      },
    },
  };
}
