/** Node module that runs the controller's jobs on this node's volumes. */

import { Readable } from 'node:stream';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { VolumeJobs } from '../../drivers/ports.ts';
import {
  encodeFailure,
  hasInput,
  withResolvedRepository,
} from '../../drivers/volumes/model/jobs.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { SharedDirectories } from '../../nodes/inventory/ports.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { ControllerClient } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';

export interface VolumeAdapters {
  readonly volumeJobs: VolumeJobs;
  readonly sharedDirectories: SharedDirectories;
}

export function volumeJobsModule(
  { log }: NodeContext,
  { volumeJobs, sharedDirectories }: VolumeAdapters,
  { client, shares }: { readonly client: ControllerClient; readonly shares: () => Shares },
): NodeModule {
  async function start({ job, stream_id: streamId }: DataOf<'volume_job'>): Promise<Readable> {
    const resolved = await withResolvedRepository(job, (mount) =>
      sharedDirectories.find(mount, shares(), false),
    );
    const input = hasInput(job) ? await client.openVolumeInput(streamId) : Readable.from([]);
    return await volumeJobs.run(resolved.job, input, resolved.share);
  }

  /** Never rejects: on failure, the controller sees the stream end early. */
  async function run(request: DataOf<'volume_job'>): Promise<void> {
    const output = await start(request).catch((error: unknown) =>
      Readable.from([encodeFailure(toMusterError(error))]),
    );
    try {
      await client.sendOutput(request.stream_id, output, 0);
    } catch (error) {
      const problem = toMusterError(error).message;
      log.debug('a volume job ended early', { action: request.job.action, problem });
    } finally {
      output.destroy();
    }
  }

  return { linkHandlers: { volume_job: (request) => void run(request) } };
}
